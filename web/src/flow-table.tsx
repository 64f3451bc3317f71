// The table of flows. Each row has two lines, and a cell's tooltip has the text that does not fit.
import { useEffect, useRef, useState } from "preact/hooks";
import { HANDSHAKES, identity, policyName, portText, shortName, traceLink } from "./flow-row";
import { Badge, clock, date, toneOf } from "./parts";
import { spanText } from "./period";
import { href, type Query, search } from "./route";
import type { Endpoint, Group, Policy, Row } from "./types";

/** `sort` is the server's name of the column, after `-` if the first click sorts it in descending order. */
const COLUMNS = [
  { title: "Verdict", sort: "verdict", class: "verdict" },
  { title: "Source", sort: "source" },
  { title: "Destination", sort: "destination" },
  { title: "Port", sort: "port", class: "port" },
  { title: "Decided by", sort: "reason", class: "reason" },
  { title: "Count", sort: "-count", class: "number count wide-only" },
  { title: "Last seen", sort: "-last", class: "seen" },
];

export function FlowTable({ rows, query }: { rows: Row[]; query: Query }) {
  const [isPointed, setPointed] = useState(false);
  const shown = useSteadyOrder(rows, isPointed);
  useEffect(() => setPointed(false), [search({ ...query, row: "" })]);
  const move = (event: KeyboardEvent) => {
    const link = event.target as HTMLElement;
    const row = link.closest("tr");
    const next = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    (next?.querySelector<HTMLElement>(`a.${link.className}`) ?? next?.querySelector("a"))?.focus();
  };
  return (
    <div class="card scrolls">
      <table class="flows">
        <thead>
          <tr>
            {COLUMNS.map((column) => (
              <ColumnHeading column={column} query={query} />
            ))}
            <th class="action">
              <span class="hidden">Trace</span>
            </th>
          </tr>
        </thead>
        <tbody onKeyDown={move} onMouseMove={() => setPointed(true)} onMouseLeave={() => setPointed(false)}>
          {shown.map((row) => (
            <FlowRow key={identity(row)} row={row} query={query} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** While `holds` is true, rows keep their order, so that new flows do not move a row from under the pointer. */
function useSteadyOrder(rows: Row[], holds: boolean): Row[] {
  const places = useRef(new Map<string, number>());
  const hasSameRows = rows.every((row) => places.current.has(identity(row)));
  const placeOf = (row: Row) => places.current.get(identity(row)) ?? 0;
  if (holds && hasSameRows) return rows.toSorted((a, b) => placeOf(a) - placeOf(b));
  places.current = new Map(rows.map((row, at) => [identity(row), at]));
  return rows;
}

function ColumnHeading({ column, query }: { column: (typeof COLUMNS)[number]; query: Query }) {
  const current = query.sort || "verdict";
  const name = column.sort.replace("-", "");
  const direction = current === name ? "ascending" : current === `-${name}` ? "descending" : undefined;
  const sort = direction ? (direction === "ascending" ? `-${name}` : name) : column.sort;
  return (
    <th class={column.class} aria-sort={direction}>
      <a href={href("flows", { ...query, sort })}>{column.title}</a>
    </th>
  );
}

/** The namespace of the filter is left out of names. */
function FlowRow({ row, query }: { row: Row; query: Query }) {
  const { flow, group } = row;
  const { namespace = "" } = query;
  const trace = traceLink(flow);
  const details = href("flows", { ...query, row: identity(row) });
  const handshake = HANDSHAKES[flow.handshake];
  const isToday = date(flow.time) === date(Date.now());
  const open = (event: MouseEvent) => {
    if (!(event.target as HTMLElement).closest("a") && getSelection()?.isCollapsed) location.hash = details;
  };
  const end = (side: Group["side"]) =>
    group?.side === side ? <Addresses group={group} /> : <End end={flow[side]} namespace={namespace} />;
  return (
    <tr class={query.row === identity(row) ? "selected" : undefined} onClick={open}>
      <td>
        <a class="opens" href={details} title="Show the details">
          <Badge tone={toneOf(flow.verdict)}>{flow.verdict}</Badge>
        </a>
        {handshake ? (
          <small class="warning" title={handshake.meaning}>
            {handshake.label}
          </small>
        ) : (
          <small>{flow.traffic === "application" ? flow.direction : flow.traffic}</small>
        )}
      </td>
      {end("source")}
      {end("destination")}
      <td>
        <div class="address">{portText(flow)}</div>
        <small title={flow.vpc && `VPC ${flow.vpc}`}>{flow.vpc}</small>
      </td>
      <Reason row={row} namespace={namespace} />
      <td class="number wide-only" title={flow.verdict === "dropped" ? "packets" : "connection attempts"}>
        {flow.packets.toLocaleString("en")}
      </td>
      <td class="time" title={`from ${spanText(row.first, flow.time)}`}>
        <div>{clock(flow.time)}</div>
        <small>{isToday ? flow.node : date(flow.time)}</small>
      </td>
      <td>
        {trace && (
          <a class="trace-link" href={trace}>
            Trace
          </a>
        )}
      </td>
    </tr>
  );
}

function Addresses({ group: { count, busiest } }: { group: Group }) {
  const addresses = busiest.map(({ address }) => address);
  return (
    <td>
      <div>{count.toLocaleString("en")} outside addresses</div>
      <small class="address">{addresses.join(", ")}</small>
    </td>
  );
}

function End({ end, namespace }: { end: Endpoint; namespace: string }) {
  const services = end.services.map((key) => shortName(key, end.namespace || namespace));
  const frontends = [
    services.length > 0 && `Service ${services.join(", ")}`,
    end.eip && `EIP ${end.eip}`,
    end.vpn_peer && `VPN peer ${end.vpn_peer}`,
  ];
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
