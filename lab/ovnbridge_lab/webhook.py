"""Registers the webhook role of a lab with the chart's rules, and tells when the API server calls it."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Final

import yaml

from ovnbridge.model.resource import SERVICE, Resource
from ovnbridge_lab.client import ApiError, Client, Object
from ovnbridge_lab.objects import crd_directory

_CONFIGURATION: Final = Resource(
    "admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations", "ValidatingWebhookConfiguration", False
)
_ONLY_WITH_STRICT_TENANCY: Final = "service-validating.kube-ovn.io"
# The role runs beside the API server, which has no route to cluster IPs.
_SERVICE: Final = {
    "metadata": {"name": "kube-ovn-webhook", "namespace": "kube-system"},
    "spec": {"type": "ExternalName", "externalName": "127.0.0.1"},
}


def configuration(controller_flags: Sequence[str]) -> Object:
    """Return the ValidatingWebhookConfiguration that the chart renders for a controller with these flags."""
    documents = yaml.safe_load_all((crd_directory().parent / "webhook.yaml").read_text())
    rendered: Object = next(document for document in documents if document["kind"] == _CONFIGURATION.kind)
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--tenancy")
    if parser.parse_known_args(controller_flags)[0].tenancy != "strict":
        rendered["webhooks"] = [hook for hook in rendered["webhooks"] if hook["name"] != _ONLY_WITH_STRICT_TENANCY]
    return rendered


async def register(client: Client, controller_flags: Sequence[str]) -> None:
    """Create the Service and the configuration. The role adds the caBundle."""
    await client.create_once(SERVICE, _SERVICE)
    await client.create_once(_CONFIGURATION, configuration(controller_flags))


async def is_called(client: Client) -> bool:
    """Return whether the webhook denies an invalid Job. Under failurePolicy Ignore, nothing else proves a call."""
    template = {
        "metadata": {"annotations": {"ovn.kubernetes.io/ip_address": "invalid"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "probe", "image": "none"}]},
    }
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "probe"}, "spec": {"template": template}}
    try:
        await client.request("POST", "/apis/batch/v1/namespaces/kube-system/jobs", job, parameters={"dryRun": "All"})
    except ApiError as error:
        if "admission webhook" not in str(error):
            raise
        return True
    return False
