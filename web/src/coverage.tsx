// Says which period the flow records behind a view cover, and which nodes they lack.
import { counted, dateAndTime, Notice } from "./parts";
import { spanText } from "./period";
import type { Recorded } from "./types";

const MAX_REASONS = 3;
const MAX_NAMES = 4;

/** Names the nodes without records, once for each reason. */
export function MissingNodes({ of }: { of: Recorded }) {
  const reasons = new Map<string, string[]>();
  for (const { node, state, reason } of of.nodes) {
    if (state !== "recording") reasons.set(reason || state, [...(reasons.get(reason || state) ?? []), node]);
  }
  const groups = [...reasons];
  const others = groups.slice(MAX_REASONS).flatMap(([, names]) => names);
  return (
    <>
      {groups.slice(0, MAX_REASONS).map(([reason, names]) => (
        <Notice tone="warning">
          No records from {nodeNames(names)}: {reason}
        </Notice>
      ))}
      {others.length > 0 && <Notice tone="warning">No records from {nodeNames(others)} either.</Notice>}
    </>
  );
}

/** A tenant gets no names. */
function nodeNames(names: string[]): string {
  return names.length <= MAX_NAMES && names.every(Boolean) ? names.join(", ") : counted(names.length, "node");
}

/** Returns the sentences about the period, and about what is missing from it. */
export function period({ covered, nodes }: Recorded): string {
  if (!covered.nodes) return "No node has records.";
  const all = covered.nodes === 1 ? "the only node" : `all ${covered.nodes} nodes`;
  const who = covered.missing.length ? `${covered.nodes} of ${nodes.length} nodes` : all;
  const { since, until, drops_since: dropsSince } = covered;
  const sentences = [
    since
      ? `The records of ${who} cover the time from ${until ? spanText(since, until) : dateAndTime(since)}.`
      : `The records of ${who} have no period in common.`,
  ];
  if (dropsSince && dropsSince !== since) sentences.push(`Drops reach back to ${dateAndTime(dropsSince)}.`);
  const lost = nodes.reduce((sum, node) => sum + node.lost, 0);
  if (lost) sentences.push(`The agents lost ${counted(lost, "record")}.`);
  const gaps = nodes.flatMap(({ node, gaps }) => gaps.map((gap) => ({ node, ...gap })));
  const latest = gaps.toSorted((a, b) => Date.parse(a.start) - Date.parse(b.start)).at(-1);
  if (latest) {
    const gap = latest.end ? spanText(latest.start, latest.end) : `${dateAndTime(latest.start)} on`;
    sentences.push(`${latest.node || "A node"} has none from ${gap}: ${latest.reason}.`);
  }
  const more = nodes.reduce((sum, node) => sum + node.more_gaps, gaps.length - 1);
  if (more > 0) sentences.push(`There ${more === 1 ? "is" : "are"} ${counted(more, "other gap")}.`);
  return sentences.join(" ");
}
