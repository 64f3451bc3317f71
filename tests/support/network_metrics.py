"""Reads what the agents report about tenants' networks, in a lab that `ovnbridge_lab.dataplane.site` has filled."""

from __future__ import annotations

import json
import re


async def page(site, node):
    return (await site.lab.node_exec(node, "curl", "-sS", "--noproxy", "*", "127.0.0.1:10665/metrics")).stdout


async def metric(site, node, name, **labels):
    """Return the sum of a node's series `ovnbridge_network_NAME` that have these labels."""
    found = re.findall(rf"^ovnbridge_network_{name}{{(.*)}} (\S+)$", await page(site, node), re.MULTILINE)
    wanted = {f'{label}="{value}"' for label, value in labels.items()}
    return sum(float(value) for present, value in found if wanted <= set(present.split(",")))


async def limit_events(site, namespace, limit=""):
    """Return the messages that `kubectl describe` shows for a tenant's network."""
    uid = await site.lab.kubectl("get", "-n", namespace, "tenantnetwork/main", "-o=jsonpath={.metadata.uid}")
    events = json.loads(await site.lab.kubectl("get", "events", "-n", namespace, "-o=json"))["items"]
    own = (event for event in events if event["involvedObject"].get("uid") == uid)
    return [event["message"] for event in own if event["reason"] == "LimitReached" and limit in event["message"]]
