"""Makes a failing scenario smaller, by leaving out steps, faults and edits while the failure stays."""

from __future__ import annotations

from dataclasses import replace

from tests.combinations.model import Cluster
from tests.combinations.steps import Put, clusters_of


async def reduce(steps, still_fails, has_time=lambda: True):
    """Return the smallest failing scenario that was found. `still_fails` is a coroutine function that runs one."""
    tried = {steps}
    while True:
        for candidate in map(_without_idle_parts, _smaller_scenarios(steps)):
            if not has_time():
                return steps
            if candidate in tried or not candidate:
                continue
            tried.add(candidate)
            if await still_fails(candidate):
                steps = candidate
                break
        else:
            return steps


def _smaller_scenarios(steps):
    """Yield candidates, those that leave out most first."""
    if len(steps) > 1:
        # Many failures need only the last cluster, or that and the last step.
        yield (_merged(steps),)
        yield (_merged(steps[:-1]), steps[-1])
    yield from _with_smaller_trials(steps)
    names = list(dict.fromkeys(edit.item.name for step in steps for edit in step.edits if isinstance(edit, Put)))
    size = len(names) // 2
    while size:
        # Later items need earlier ones, so leaving them out first keeps more of the scenario valid.
        for end in range(len(names), 0, -size):
            yield _without_items(steps, names[max(end - size, 0) : end])
        size //= 2
    for index, step in enumerate(steps):
        before, after = steps[:index], steps[index + 1 :]
        yield (*before, *after)
        yield (*before, replace(step, fault=None), *after)
        yield (*before, replace(step, tenant_pod=None), *after)
        if after:
            yield (*before, replace(after[0], edits=step.edits + after[0].edits), *after[1:])


def _with_smaller_trials(steps):
    for index, step in enumerate(steps):
        for trials in _smaller_trials(step.trials):
            yield (*steps[:index], replace(step, trials=trials), *steps[index + 1 :])


def _smaller_trials(trials):
    if len(trials) > 1:
        yield from ((trial,) for trial in trials)
    elif trials:
        yield ()
        parts = trials[0].parts
        size = len(parts) // 2
        while size:
            for start in range(0, len(parts), size):
                yield (replace(trials[0], parts=parts[:start] + parts[start + size :]),)
            size //= 2


def _merged(steps):
    """Return one step that creates the cluster which these steps leave."""
    *_, cluster = clusters_of(steps)
    return replace(steps[-1], edits=tuple(map(Put, _in_order_of_needs(cluster))), fault=None)


def _in_order_of_needs(cluster):
    """Yield the items by age, but each after those that it needs: an edit can make an old item need a newer one."""
    placed = set()

    def place(item):
        if item.name not in placed:
            placed.add(item.name)
            for name in item.needs():
                if name in cluster:
                    yield from place(cluster[name])
            yield item

    for item in cluster:
        yield from place(item)


def _without_items(steps, names):
    def is_kept(edit):
        return not isinstance(edit, Put) or edit.item.name not in names

    return tuple(replace(step, edits=tuple(filter(is_kept, step.edits))) for step in steps)


def _without_idle_parts(steps):
    """Drop the edits that change nothing, and the steps that are then empty."""
    cluster, kept_steps = Cluster(), []
    for step in steps:
        edits = []
        for edit in step.edits:
            changed = edit.apply(cluster)
            if list(changed) != list(cluster):
                edits.append(edit)
            cluster = changed
        if edits or step.fault or step.tenant_pod or step.trials:
            kept_steps.append(replace(step, edits=tuple(edits)))
    return tuple(kept_steps)
