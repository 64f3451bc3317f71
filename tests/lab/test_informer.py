"""The lab's cache of objects, on the embedded API."""

from ovnbridge_lab.informer import Informer

from ovnbridge.model.resource import POD
from tests.support.labs import chart_lab

from .support import pod


async def test_a_refresh_needs_no_watch_and_keeps_the_cache_while_the_server_is_down():
    async with chart_lab(controller=False, cni=False) as lab:
        pods = Informer(await lab.client(), POD)
        await lab.apply(pod("first") + pod("second"))
        await pods.refresh()
        assert pods.objects.keys() == {"default/first", "default/second"}

        await lab.kubectl("delete", "pod", "first", "--force")
        await pods.refresh()
        assert pods.objects.keys() == {"default/second"}

        await lab.component("api").kill()
        await pods.refresh()
        assert pods.objects.keys() == {"default/second"}
