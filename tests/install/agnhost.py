"""Pods of Kubernetes' test program agnhost."""

from __future__ import annotations

import base64

from tests.support.manifests import pod
from tests.support.tls import key_pair

AGNHOST = "registry.k8s.io/e2e-test-images/agnhost:2.63.0"


def agnhost(key, node, *arguments, **container):
    space, _, name = key.partition("/")
    container |= {"image": AGNHOST, "args": list(arguments)}
    return pod(name, node, namespace=space, labels={"app": name}, container=container, terminationGracePeriodSeconds=1)


def service(key, port, target):
    space, _, name = key.partition("/")
    spec = {"selector": {"app": name}, "ports": [{"port": port, "targetPort": target}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": space}, "spec": spec}


def denying_webhook(space, node):
    """agnhost's webhook denies every request at this path, with a message of its own."""
    pair = key_pair(f"validator.{space}.svc")
    certificate, key = (base64.b64encode(part).decode() for part in (pair.certificate, pair.key))
    metadata = {"name": "validator", "namespace": space}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"crt": certificate, "key": key}}
    validator = agnhost(
        *(
            f"{space}/validator",
            node,
            "webhook",
            "--port=8443",
            "--tls-cert-file=/tls/crt",
            "--tls-private-key-file=/tls/key",
        ),
        volumeMounts=[{"name": "tls", "mountPath": "/tls"}],
        readinessProbe={"httpGet": {"port": 8443, "scheme": "HTTPS", "path": "/readyz"}, "periodSeconds": 2},
    )
    validator["spec"]["volumes"] = [{"name": "tls", "secret": {"secretName": "validator"}}]
    hook = {
        "name": "validator.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"caBundle": certificate, "service": {**metadata, "path": "/always-deny"}},
        "objectSelector": {"matchLabels": {"judged": space}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["namespaces"]}],
    }
    configuration = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    configuration |= {"metadata": {"name": space}, "webhooks": [hook]}
    return secret, validator, service(f"{space}/validator", 443, 8443), configuration
