// What the table of flows and the details of a row both say about it.
import { href } from "./route";
import type { Endpoint, Flow, Policy, Row } from "./types";

const TRACEABLE = ["tcp", "udp", "sctp", "icmp"];

export const HANDSHAKES: Record<string, { label: string; meaning: string } | undefined> = {
  unanswered: { label: "no answer", meaning: "The client repeated its SYN." },
  midstream: {
    label: "midstream",
    meaning: "The connection was open before OVN tracked it. The ends may be exchanged.",
  },
};

/** Returns a text that only this row has, and that stays the same while flows are added to it. */
export function identity({ flow, group }: Row): string {
  const end = (side: "source" | "destination") =>
    group?.side === side ? "outside" : `${flow[side].pod}@${flow[side].address}`;
  const ofGroup = group ? [flow.handshake, ...flow.policies.map((policy) => policy.name + policy.rule)] : [];
  const decision = [flow.direction, flow.verdict, flow.traffic, ...ofGroup];
  return [flow.vpc, end("source"), end("destination"), portText(flow), ...decision].join(" ");
}

export function policyName({ kind, namespace, name }: Policy, omitted: string): string {
  return namespace ? shortName(`${namespace}/${name}`, omitted) : `${kind} ${name}`;
}

export function shortName(key: string, omitted: string): string {
  return key.startsWith(`${omitted}/`) ? key.slice(omitted.length + 1) : key;
}

export function portText(flow: Flow): string {
  return flow.destination.port ? `${flow.protocol}/${flow.destination.port}` : flow.protocol;
}

/** Returns "" if a trace cannot repeat the flow: a hairpin's source is the Service, and midstream ends are unsure. */
export function traceLink(flow: Flow): string {
  const { source, destination } = flow;
  const isHairpin = !source.pod && source.services.length > 0;
  if (isHairpin || flow.handshake === "midstream" || !TRACEABLE.includes(flow.protocol)) return "";
  const name = (end: Endpoint) => (end.pod ? `${end.namespace}/${end.pod}` : end.address);
  return href("topology", {
    from: name(source),
    to: name(destination),
    port: portText(flow),
    vpc: source.pod ? "" : flow.vpc,
    family: source.address.includes(":") ? "6" : "4",
    "from-workload": source.pod && source.workload,
    "to-workload": destination.pod && destination.workload,
    recorded: flow.verdict,
  });
}
