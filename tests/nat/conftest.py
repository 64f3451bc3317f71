"""One NAT lab for each module. `make test-kernel-nat` selects the kernel datapath."""

from __future__ import annotations

import nat_lab
import pytest
import pytest_asyncio
from ovnbridge_lab.emulation import kernel_datapath


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=["userspace", pytest.param("kernel", marks=pytest.mark.kernel)]
)
async def lab(request):
    if request.param == "kernel" and not kernel_datapath():
        pytest.skip("this kernel has no module openvswitch: use `make test-kernel-nat`")
    async with nat_lab.started(request.param) as lab:
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def edits(lab):
    edits = nat_lab.Edits(lab)
    yield edits
    await edits.revert()
