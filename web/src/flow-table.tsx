// The table of flows. Each row has two lines, and a cell's tooltip has the text that does not fit.
import { useRef } from "preact/hooks";
import { Badge, clock, dateAndTime, VERDICT_TONES } from "./parts";
import { href } from "./route";
import type { Endpoint, Flow, Policy, Row } from "./types";

const TRACEABLE = ["tcp", "udp", "sctp", "icmp"];
const HANDSHAKES = {
  new: undefined,
  unanswered: { label: "no answer", meaning: "The client repeated its SYN." },
  midstream: {
    label: "midstream",
    meaning: "The connection was open before OVN tracked it. The ends may be exchanged.",
  },
};

/** `namespace` is left out of names, because the filter already shows it. */
export function FlowTable({ rows, namespace }: { rows: Row[]; namespace: string }) {
  const body = useRef<HTMLTableSectionElement>(null);
  const move = (event: KeyboardEvent) => {
    const links = [...(body.current?.querySelectorAll("a") ?? [])];
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    links[links.indexOf(event.target as HTMLAnchorElement) + step]?.focus();
  };
  return (
    <div class="card scrolls">
      <table class="flows">
        <thead>
          <tr>
            <th class="verdict">Verdict</th>
            <th>Source</th>
            <th>Destination</th>
            <th class="port">Port</th>
            <th class="reason">Decided by</th>
            <th class="number count wide-only">Count</th>
            <th class="seen">Last seen</th>
            <th class="action">
              <span class="hidden">Trace</span>
            </th>
          </tr>
        </thead>
        <tbody ref={body} onKeyDown={move}>
          {rows.map((row) => (
            <FlowRow key={identity(row)} row={row} namespace={namespace} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function identity({ flow, first }: Row): string {
  const { vpc, source, destination, direction, verdict } = flow;
  return [first, vpc, source.address, destination.address, portText(flow), direction, verdict].join();
}

function FlowRow({ row, namespace }: { row: Row; namespace: string }) {
  const { flow } = row;
  const link = traceLink(flow);
  const handshake = HANDSHAKES[flow.handshake];
  const isToday = new Date(flow.time).toDateString() === new Date().toDateString();
  return (
    <tr class={link && "traceable"} onClick={() => link && getSelection()?.isCollapsed && (location.hash = link)}>
      <td>
        <Badge tone={VERDICT_TONES[flow.verdict]}>{flow.verdict}</Badge>
        {handshake ? (
          <small class="warning" title={handshake.meaning}>
            {handshake.label}
          </small>
        ) : (
          <small>{flow.traffic === "application" ? flow.direction : flow.traffic}</small>
        )}
      </td>
      <End end={flow.source} namespace={namespace} />
      <End end={flow.destination} namespace={namespace} />
      <td>
        <div class="address">{portText(flow)}</div>
        <small title={flow.vpc && `VPC ${flow.vpc}`}>{flow.vpc}</small>
      </td>
      <Reason row={row} namespace={namespace} />
      <td class="number wide-only" title={flow.verdict === "dropped" ? "packets" : "connection attempts"}>
        {flow.packets.toLocaleString("en")}
      </td>
      <td title={`from ${dateAndTime(row.first)} to ${dateAndTime(flow.time)}`}>
        <div>{isToday ? clock(flow.time) : new Date(flow.time).toLocaleDateString("en-CA")}</div>
        <small>{flow.node}</small>
      </td>
      <td>{link && <a href={link}>Trace</a>}</td>
    </tr>
  );
}

function End({ end, namespace }: { end: Endpoint; namespace: string }) {
  const services = end.services.map((key) => shortName(key, end.namespace || namespace));
  const frontends = [services.length > 0 && `Service ${services.join(", ")}`, end.eip && `EIP ${end.eip}`];
  const frontend = frontends.filter(Boolean).join(" · ");
  const name = end.pod || end.workload;
  const prefix = end.namespace ? `${end.namespace}/` : `${end.workload_kind} `;
  if (!name) {
    return (
      <td title={`${frontend} ${end.address}`.trim()}>
        {frontend ? <div>{frontend}</div> : <div class="address">{end.address}</div>}
        {frontend && <small class="address">{end.address}</small>}
      </td>
    );
  }
  const showsPrefix = !namespace || end.namespace !== namespace;
  // The workload's name is what a reader scans for, so the pod's suffix is faint.
  const stem = name.startsWith(end.workload) ? end.workload : name;
  return (
    <td title={[`${prefix}${name}`, end.address, frontend].filter(Boolean).join("\n")}>
      <div>
        {showsPrefix && <span class={`faint ${end.pod && "wide-only"}`}>{prefix}</span>}
        {stem}
        <span class="faint wide-only">{name.slice(stem.length)}</span>
      </div>
      <small>
        {showsPrefix && end.pod && <span class="narrow-only">{end.namespace} · </span>}
        <span class="address">{end.address}</span>
        <span class="wide-only">{frontend && ` · ${frontend}`}</span>
      </small>
    </td>
  );
}

function Reason({ row: { flow, egress }, namespace }: { row: Row; namespace: string }) {
  const listed = (policies: Policy[], omitted: string) =>
    policies.map((policy) => `${policyName(policy, omitted)} ${policy.rule}`.trim()).join(", ");
  const isolated = flow.verdict !== "allowed" && !flow.policies.some((policy) => policy.rule);
  const departure = egress.length > 0 && `and ${listed(egress, flow.source.namespace)}`;
  const title = [flow.explanation, egress.length > 0 && `The source's rule is ${listed(egress, "")}.`];
  return (
    <td class="reason" title={title.filter(Boolean).join("\n")}>
      {flow.policies.length ? (
        <div>
          {flow.policies.map((policy, at) => (
            <>
              {at > 0 && ", "}
              {policy.namespace && policy.namespace !== namespace && (
                <span class="faint wide-only">{policy.namespace}/</span>
              )}
              <strong>{policyName(policy, policy.namespace)}</strong>
              {policy.rule && <span class="address wide-only"> {policy.rule}</span>}
            </>
          ))}
        </div>
      ) : (
        <div class="faint">{flow.explanation}</div>
      )}
      <small>{isolated && flow.policies.length ? `no ${flow.direction} rule allows it` : departure}</small>
    </td>
  );
}

function policyName({ kind, namespace, name }: Policy, omitted: string): string {
  return namespace ? shortName(`${namespace}/${name}`, omitted) : `${kind} ${name}`;
}

function shortName(key: string, omitted: string): string {
  return key.startsWith(`${omitted}/`) ? key.slice(omitted.length + 1) : key;
}

function portText(flow: Flow): string {
  return flow.destination.port ? `${flow.protocol}/${flow.destination.port}` : flow.protocol;
}

/** Returns "" if a trace cannot repeat the flow: a hairpin's source is the Service, and midstream ends are unsure. */
function traceLink(flow: Flow): string {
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
