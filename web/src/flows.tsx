// The flows: a live table and a service map, drops first.
import { useRef } from "preact/hooks";
import { useAnswer } from "./api";
import { Diagrams } from "./diagram";
import { Badge, clock, counted, Heading, Notice, Progress, shell, type Tone } from "./parts";
import { amend, href, type Query, search } from "./route";
import type { Endpoint, Flow, NodeRecords, Session, Table, Verdict } from "./types";

const TONES: Record<Verdict, Tone> = { dropped: "error", "would-drop": "warning", allowed: "good" };
const VERDICTS = Object.keys(TONES) as Verdict[];
const FILTERS = { namespace: "Namespace", pod: "Pod or workload", vpc: "VPC", port: "Port" };

export function FlowsView({ query, session }: { query: Query; session: Session }) {
  const { namespace, pod, vpc, port, verdict } = query;
  const filter = { namespace, pod, vpc, port, verdict };
  const live = session.live && !query.paused;
  const answer = useAnswer<Table>(`flows${search(filter)}`, { seconds: live ? 0.5 : 0 });
  const table = answer.value;
  const change = (changes: Query) => amend("flows", { ...query, ...changes });
  const options = Object.entries(filter).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []));
  return (
    <div class="page wide">
      <Heading title="Flows" command={shell("kubectl", "ko", "flows", ...options, ...(live ? ["--follow"] : []))}>
        {table &&
          VERDICTS.map(
            (one) =>
              table.counts[one] > 0 && (
                <Badge tone={TONES[one]}>{`${table.counts[one].toLocaleString("en")} ${one}`}</Badge>
              ),
          )}
      </Heading>
      <div class="filters">
        {Object.entries(FILTERS).map(([name, label]) => (
          <label>
            {label}
            <input
              class={name}
              data-search={name === "namespace" || undefined}
              placeholder="any"
              value={query[name] ?? ""}
              onInput={(event) => change({ [name]: event.currentTarget.value.trim() })}
            />
          </label>
        ))}
        <label>
          Verdict
          <select value={verdict ?? ""} onChange={(event) => change({ verdict: event.currentTarget.value })}>
            <option value="">any</option>
            {VERDICTS.map((one) => (
              <option>{one}</option>
            ))}
          </select>
        </label>
        {session.live && (
          <button type="button" onClick={() => change({ paused: live ? "1" : "" })}>
            {live ? "Pause" : "Resume"}
          </button>
        )}
        <div class="switch" role="group" aria-label="Presentation">
          <a href={href("flows", { ...query, show: "" })} aria-current={query.show !== "map"}>
            Table
          </a>
          <a href={href("flows", { ...query, show: "map" })} aria-current={query.show === "map"}>
            Service map
          </a>
        </div>
      </div>
      <Progress answer={answer} doing="Reading the agents' records" />
      {table && (
        <>
          <Problems nodes={table.nodes} />
          {!table.rows.length ? (
            <p class="empty card">
              {options.length ? "No recent flow matches the filter." : "No flow has been recorded yet."}
            </p>
          ) : query.show === "map" ? (
            <ServiceMap table={table} />
          ) : (
            <Rows table={table} />
          )}
          <Coverage table={table} map={query.show === "map"} />
        </>
      )}
    </div>
  );
}

function portText(flow: Flow): string {
  return flow.destination.port ? `${flow.protocol}/${flow.destination.port}` : flow.protocol;
}

function traceLink(flow: Flow): string {
  const { namespace, pod, address } = flow.destination;
  const source = flow.source.pod ? `${flow.source.namespace}/${flow.source.pod}` : flow.source.address;
  const to = pod ? `${namespace}/${pod}` : address;
  return href("topology", { from: source, to, port: portText(flow), vpc: flow.source.pod ? "" : flow.vpc });
}

function End({ end }: { end: Endpoint }) {
  const name = end.pod || end.workload;
  if (!name) return <td class="address">{end.address}</td>;
  return (
    <td>
      <span class="faint">{end.namespace ? `${end.namespace}/` : `${end.workload_kind} `}</span>
      {name}
      <small class="address">{end.address}</small>
    </td>
  );
}

function Rows({ table }: { table: Table }) {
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
            {["Verdict", "Source", "Destination", "Port", "Decided by", "VPC"].map((name) => (
              <th>{name}</th>
            ))}
            <th class="number">Count</th>
            <th>Last seen</th>
            <th>
              <span class="hidden">Trace</span>
            </th>
          </tr>
        </thead>
        <tbody ref={body} onKeyDown={move}>
          {table.rows.map(({ flow, first }) => (
            <tr
              key={[
                first,
                flow.vpc,
                flow.source.address,
                flow.destination.address,
                portText(flow),
                flow.direction,
                flow.verdict,
              ].join()}
              onClick={() => getSelection()?.isCollapsed && (location.hash = traceLink(flow))}
            >
              <td>
                <Badge tone={TONES[flow.verdict]}>{flow.verdict}</Badge>
                <small>{flow.direction}</small>
              </td>
              <End end={flow.source} />
              <End end={flow.destination} />
              <td class="address">{portText(flow)}</td>
              <td class="reason">
                {flow.policies.map((policy) => (
                  <div>
                    <span class="faint">{policy.kind} </span>
                    <strong>{policy.namespace ? `${policy.namespace}/${policy.name}` : policy.name}</strong>{" "}
                    <span class="address">{policy.rule}</span>
                  </div>
                ))}
                {!flow.policies.some((policy) => policy.rule) && <small>{flow.explanation}</small>}
              </td>
              <td>{flow.vpc}</td>
              <td class="number" title={flow.verdict === "dropped" ? "packets" : "new connections"}>
                {flow.packets.toLocaleString("en")}
              </td>
              <td>
                {clock(flow.time)}
                <small>{flow.node}</small>
              </td>
              <td>
                <a href={traceLink(flow)}>Trace</a>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function ServiceMap({ table }: { table: Table }) {
  const names = [...new Set(table.edges.flatMap((edge) => [edge.source, edge.target]))].sort();
  const boxes = names.map((id) => {
    const [namespace, pod] = id.split("/");
    const content = pod ? (
      <a class="service" href={href("flows", { namespace, pod })}>
        <small>{namespace}</small>
        {pod}
      </a>
    ) : (
      <span class="service outside address">{id}</span>
    );
    return { id, content };
  });
  // A stable order keeps the layout still while the counts change.
  const arrows = table.edges
    .map(({ source, target, verdict, ports }) => {
      const label = `${verdict === "allowed" ? "" : `${verdict} `}${ports.slice(0, 2).join(", ")}${ports.length > 2 ? ", …" : ""}`;
      return { source, target, label, tone: TONES[verdict] };
    })
    .sort((a, b) => `${a.source} ${a.target} ${a.tone}`.localeCompare(`${b.source} ${b.target} ${b.tone}`));
  return (
    <div class="canvas map" role="group" aria-label="Service map; the table lists the same flows">
      <Diagrams boxes={boxes} arrows={arrows} direction="LR" />
    </div>
  );
}

/** Says why nodes record nothing, once for each reason. */
function Problems({ nodes }: { nodes: NodeRecords[] }) {
  const reasons = new Map<string, string[]>();
  for (const { node, state, reason } of nodes) {
    if (state !== "recording") reasons.set(reason || state, [...(reasons.get(reason || state) ?? []), node]);
  }
  return [...reasons].slice(0, 3).map(([reason, names]) => (
    <Notice tone="warning">
      No records from {names.length === 1 && names[0] ? names[0] : counted(names.length, "node")}: {reason}
    </Notice>
  ));
}

/** Says how far back the records reach, and what is missing from them. */
function Coverage({ table, map }: { table: Table; map: boolean }) {
  const since = table.nodes
    .flatMap((node) => node.since ?? [])
    .sort()
    .at(-1);
  const lost = table.nodes.reduce((sum, node) => sum + node.lost, table.omitted);
  const gap = table.nodes
    .flatMap((node) => node.gaps)
    .sort((a, b) => a.start.localeCompare(b.start))
    .at(-1);
  const total = VERDICTS.reduce((sum, one) => sum + table.counts[one], 0);
  const sentences = [
    !map &&
      total > table.rows.length &&
      `Showing ${table.rows.length} of ${counted(total, "connection")}; narrow the filter.`,
    map && table.more_edges > 0 && `The map omits ${counted(table.more_edges, "arrow")}; narrow the filter.`,
    since && `The records reach back to ${new Date(since).toLocaleString("en-GB")}.`,
    lost > 0 && `${counted(lost, "record")} lost.`,
    gap && `An overloaded node stopped recording from ${clock(gap.start)} ${gap.end ? `to ${clock(gap.end)}` : "on"}.`,
  ];
  return <p class="faint coverage">{sentences.filter(Boolean).join(" ")}</p>;
}
