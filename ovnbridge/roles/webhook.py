"""The webhook role: serves the admission webhook `kube-ovn-webhook`.

It watches the same kinds as the controller and validates against that World (see `validation/`).
"""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterable
from typing import Final

from ovnbridge.activity import Wakeup
from ovnbridge.features import FEATURES
from ovnbridge.kube.cache import Cache
from ovnbridge.observe.log import logger
from ovnbridge.reactor import KubeSource
from ovnbridge.roles.controller_flags import FLAGS as CONTROLLER_FLAGS
from ovnbridge.roles.controller_flags import compile_options, flag_problems
from ovnbridge.roles.serving import problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, boolean
from ovnbridge.validation import MalformedReview, Validator, answer
from ovnbridge.validation.review import may_be_stale
from ovnbridge.webhook import restriction
from ovnbridge.webhook.certificate import serve_with_certificate
from ovnbridge.webhook.server import AdmissionServer

log = logger(__name__)  # a public name of 0.1.0

_OWN: Final = (
    Flag("port", 8443, "port of the webhook (HTTPS)", int),
    Flag("health-probe-port", 8080, "port of /healthz, /readyz and /metrics; 0 for none", int),
    Flag("cert-dir", "/tmp/k8s-webhook-server/serving-certs", "directory of tls.crt and tls.key, if they exist"),
    Flag("webhook-service", "kube-ovn-webhook", "Service in front of the webhook"),
    Flag("webhook-configuration", "kube-ovn-webhook", "ValidatingWebhookConfiguration that gets the caBundle"),
    Flag("webhook-secret", "kube-ovn-webhook-serving-cert", "Secret that stores the self-signed certificate"),
    Flag("inject-ca", True, "self-sign a certificate and inject its caBundle if --cert-dir has none", boolean),
)
_SHARED: Final = frozenset(flag.name for flag in _OWN)
FLAGS: Final = (*(flag for flag in CONTROLLER_FLAGS if flag.name not in _SHARED), *_OWN)
"""The webhook accepts the controller's flags too, because they define which CIDRs and names are valid."""


class Webhook:
    """Connects the cache, the validator and the HTTPS server."""

    def __init__(self, settings: argparse.Namespace, shared: Shared) -> None:
        self._settings = settings
        self._shared = shared
        self.validator = Validator(compile_options(settings))
        self._kinds = {kind.resource.kind for kind in FEATURES.kinds}
        self._cache: Cache | None = None
        self._changed = Wakeup("validator")
        self.server = AdmissionServer(
            lambda body: answer(self.validator, body),
            malformed=MalformedReview,
            unready=self.not_ready,
            may_be_stale=may_be_stale,
            restrict=self._restrict,
        )

    @property
    def judge(self) -> Validator:
        """The name of `validator` up to 0.3.0."""
        return self.validator

    @judge.setter
    def judge(self, validator: Validator) -> None:
        self.validator = validator

    async def run(self) -> None:
        """Watch the cluster and answer reviews until cancelled."""
        settings, shared = self._settings, self._shared
        shared.health.ready("webhook", self.not_ready)
        if settings.health_probe_port:
            await serve(settings, shared, settings.health_probe_port)
        shared.failures.watch(self.validator.world.failures)
        shared.objects.subscribe(KubeSource(self.validator.world, self._changed.set))
        self._cache = await shared.cache()
        for kind in FEATURES.asked:
            self._cache.want(
                kind.resource,
                kind.type,
                optional=kind.optional,
                field_selector=kind.fields,
                label_selector=kind.labels,
            )
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._keep_up(), name="webhook world")
                connection = await shared.connection()
                tasks.create_task(serve_with_certificate(self.server, settings, connection), name="webhook certificate")
        finally:
            await self.server.close()

    def not_ready(self) -> str | None:
        """Return why reviews cannot be answered yet, or None."""
        missing = ["cache"]
        if self._cache is not None:
            missing = sorted(set(self._cache.unsynced()) & self._kinds)
        return f"not listed yet: {', '.join(missing)}" if missing else None

    async def _restrict(self, body: bytes) -> bytes:
        return await restriction.answer(await self._shared.connection(), self._settings.pod_namespace, body)

    async def _keep_up(self) -> None:
        """Process changes as they arrive, so that a review does not have to wait for them."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            self.validator.settle()
            await asyncio.sleep(0)


class _Role:
    name = "webhook"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the controller's flags and the serving flags."""
        yield from flag_problems(settings)
        yield from problems(settings)

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Run the webhook until cancelled."""
        await Webhook(settings, shared).run()


role = _Role()
