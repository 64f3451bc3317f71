// The details of one row of flows: its verdict, both ends with their labels, and its latest record.
import type { ComponentChildren } from "preact";
import { HANDSHAKES, identity, portText, traceLink } from "./flow-row";
import { Panel } from "./panels";
import { Badge, CopyButton, counted, dateAndTime, toneOf } from "./parts";
import { href, type Query } from "./route";
import type { Endpoint, Group, Policy, Row } from "./types";

export function FlowDetails({ row, query }: { row: Row | undefined; query: Query }) {
  const close = href("flows", { ...query, row: "" });
  if (!row) {
    return (
      <Panel title="No such row" close={close}>
        <p class="faint">The table does not have this connection with these filters and this period.</p>
      </Panel>
    );
  }
  const { flow, group, latest } = row;
  const sides = ["source", "destination"] as const;
  const names = sides.map((side) => (group?.side === side ? "outside" : flow[side].workload || flow[side].address));
  const source = { ...flow.source, port: latest.source_port };
  const record = JSON.stringify({ ...flow, time: latest.time, source, packets: latest.packets }, null, 2);
  const trace = traceLink(flow);
  const policies = [...flow.policies, ...row.egress];
  return (
    <Panel title={names.join(" → ")} focus={identity(row)} close={close}>
      <div class="line">
        <Badge tone={toneOf(flow.verdict)}>{flow.verdict}</Badge>
        <span class="address">{portText(flow)}</span>
        <span class="actions">
          {trace && (
            <a class="button" href={trace}>
              Trace
            </a>
          )}
        </span>
      </div>
      <p>
        {flow.explanation} {HANDSHAKES[flow.handshake]?.meaning}
      </p>
      <dl>
        <Fact name="Count">{counted(flow.packets, flow.verdict === "dropped" ? "packet" : "attempt")}</Fact>
        <Fact name="First seen">{dateAndTime(row.first)}</Fact>
        <Fact name="Last seen">{dateAndTime(flow.time)}</Fact>
        <Fact name="Recorded">{[flow.direction, flow.node && `on ${flow.node}`].join(" ")}</Fact>
        <Fact name="VPC">{flow.vpc}</Fact>
        <Fact name="Decided by">{policies.length > 0 && policies.map((policy) => <Rule policy={policy} />)}</Fact>
      </dl>
      {sides.map((side) => (
        <section class="end">
          <h3>{side === "source" ? "Source" : "Destination"}</h3>
          {group?.side === side ? <Addresses group={group} query={query} /> : <End end={flow[side]} />}
        </section>
      ))}
      <section class="end">
        <div class="line">
          <h3>The latest record</h3>
          <span class="actions">
            <CopyButton text={JSON.stringify(JSON.parse(record))} label="Copy the record" />
          </span>
        </div>
        <pre class="record">{record}</pre>
      </section>
    </Panel>
  );
}

function Fact({ name, children }: { name: string; children: ComponentChildren }) {
  return children ? (
    <>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </>
  ) : null;
}

function Rule({ policy: { kind, namespace, name, rule } }: { policy: Policy }) {
  const key = namespace ? `${namespace}/${name}` : name;
  return (
    <div>
      <a href={href("topology", { select: `${kind} ${key}` })}>{key}</a>
      <small>{[kind, rule].filter(Boolean).join(" · ")}</small>
    </div>
  );
}

function End({ end }: { end: Endpoint }) {
  const labels = Object.entries(end.labels).map(([key, value]) => <li>{`${key}=${value}`}</li>);
  return (
    <dl>
      <Fact name="Pod">{end.pod && `${end.namespace}/${end.pod}`}</Fact>
      {end.workload_kind !== "Pod" && <Fact name={end.workload_kind}>{end.workload}</Fact>}
      <Fact name="Address">
        <span class="address">{end.address}</span> {end.subnet && <span class="faint">in {end.subnet}</span>}
      </Fact>
      <Fact name="Services">{end.services.join(", ")}</Fact>
      <Fact name="EIP">{end.eip}</Fact>
      <Fact name="VPN peer">{end.vpn_peer}</Fact>
      <Fact name="Labels">{labels.length > 0 && <ul class="labels">{labels}</ul>}</Fact>
    </dl>
  );
}

function Addresses({ group: { count, busiest }, query }: { group: Group; query: Query }) {
  return (
    <>
      <p class="faint">
        {count.toLocaleString("en")} outside addresses{count > busiest.length && `. The ${busiest.length} busiest:`}
      </p>
      <ul class="addresses">
        {busiest.map(({ address, packets, last }) => (
          <li>
            <a class="address" href={href("flows", { ...query, address, row: "" })}>
              {address}
            </a>
            <span class="faint">{dateAndTime(last)}</span>
            <span class="number">{packets.toLocaleString("en")}</span>
          </li>
        ))}
      </ul>
    </>
  );
}
