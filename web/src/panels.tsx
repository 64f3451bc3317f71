// The panels beside the topology: search results, one object, and a trace.
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { Answer } from "./api";
import { fullName, kindText, type Network, type Step } from "./network";
import { Badge, counted, Findings, Notice, Progress } from "./parts";
import { href, type Query } from "./route";
import type { Item, Trace } from "./types";

const MAX_LISTED = 100;

/** `focus` moves the keyboard focus into the panel whenever its value changes. */
export function Panel(props: { title: string; focus?: string; close?: string; children: ComponentChildren }) {
  const { title, focus, close = href("topology"), children } = props;
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    if (focus) heading.current?.focus({ preventScroll: true });
  }, [focus]);
  return (
    <aside class="panel card">
      <div class="line">
        <h2 ref={heading} tabIndex={-1}>
          {title}
        </h2>
        <a class="close" data-close href={close} aria-label="Close the panel" title="Close (Esc)">
          ×
        </a>
      </div>
      {children}
    </aside>
  );
}

function Items({ items, network }: { items: Item[]; network: Network }) {
  return (
    <ul class="list">
      {items.slice(0, MAX_LISTED).map((item) => (
        <li key={item.id}>
          <a href={href("topology", { select: item.id })}>
            {fullName(item)}
            <small>
              {[kindText(item), item.pods ? counted(item.pods.length, "pod") : item.summary, network.severity(item)]
                .filter(Boolean)
                .join(" · ")}
            </small>
          </a>
        </li>
      ))}
      {items.length > MAX_LISTED && (
        <li class="faint">{items.length - MAX_LISTED} more; use the search to find them.</li>
      )}
    </ul>
  );
}

export function Results({ network, text }: { network: Network; text: string }) {
  const found = network.search(text.trim());
  return (
    <Panel title={counted(found.length, "result")}>
      <Items items={found} network={network} />
    </Panel>
  );
}

export function Details({ network, name }: { network: Network; name: string }) {
  const item = network.find(name);
  if (!item) {
    return (
      <Panel title={name} focus={name}>
        <p class="faint">The topology has no such object. It shows only pods that have a port in OVN.</p>
        <Findings findings={network.graph.findings.filter((finding) => finding.objects.includes(name))} />
      </Panel>
    );
  }
  const parents = network.lineage(item).slice(1);
  const children = network.children(item.id);
  const links = network.graph.links.filter((link) => link.source === item.id || link.target === item.id);
  const flows = flowFilter(item);
  const selected = network.selectedBy(item);
  const selecting = network.selecting(item);
  const reference = (other: Item | undefined) =>
    other && <a href={href("topology", { select: other.id })}>{fullName(other)}</a>;
  return (
    <Panel title={fullName(item)} focus={item.id}>
      <p class="faint">{[kindText(item), item.summary].filter(Boolean).join(" · ")}</p>
      <Findings findings={network.findings(item)} />
      <dl>
        {parents.map((parent) => [<dt>{kindText(parent)}</dt>, <dd>{reference(parent)}</dd>])}
        {item.details?.map(([label, value]) => [<dt>{label}</dt>, <dd>{value}</dd>])}
        {links.map((link) => [
          <dt>Connected to</dt>,
          <dd>
            {reference(network.find(link.source === item.id ? link.target : link.source))} ({link.label})
          </dd>,
        ])}
      </dl>
      <div class="line">
        {flows && (
          <a class="button" href={href("flows", flows)}>
            Show its flows
          </a>
        )}
        {item.pods?.[0] && (
          <a class="button" href={href("topology", { trace: "new", from: `${item.namespace}/${item.pods[0].name}` })}>
            Trace from here
          </a>
        )}
      </div>
      {item.pods && <h3>{counted(item.pods.length, "pod")}</h3>}
      <ul class="list">
        {item.pods?.slice(0, MAX_LISTED).map((pod) => (
          <li key={pod.name}>
            {pod.name}
            <small class="address">{[...pod.addresses, pod.node].filter(Boolean).join(" · ")}</small>
          </li>
        ))}
      </ul>
      {children.length > 0 && <h3>Contains {counted(children.length, "object")}</h3>}
      <Items items={children} network={network} />
      {selected.length > 0 && <h3>Selects {counted(selected.length, "workload")}</h3>}
      <Items items={selected} network={network} />
      {selecting.length > 0 && <h3>Selected by</h3>}
      <Items items={selecting} network={network} />
    </Panel>
  );
}

function flowFilter(item: Item): Query | undefined {
  if (item.pods) return { namespace: item.namespace, pod: item.name };
  if (item.kind === "Vpc") return { vpc: item.name };
  if (item.kind === "Service") return { service: fullName(item) };
  if (item.kind.endsWith("Policy") || item.kind === "SecurityGroup") return { policy: fullName(item) };
}

export function TracePanel({ query, answer, steps }: { query: Query; answer: Answer<Trace>; steps: Step[] }) {
  const trace = answer.value;
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Query;
    // What the link of a flow says about its ends holds as long as the user keeps them.
    const kept = { ...(fields.from === query.from && { vpc: query.vpc }) };
    const sameEnds = fields.from === query.from && fields.to === query.to;
    location.hash = href("topology", { ...(sameEnds ? { ...query, recorded: "" } : kept), ...fields });
  };
  const field = (name: string, label: string, placeholder: string) => (
    <label>
      {label}
      <input name={name} key={query[name]} defaultValue={query[name]} placeholder={placeholder} required />
    </label>
  );
  return (
    <Panel title="Trace" focus="trace">
      <form class="trace-form" onSubmit={submit}>
        {field("from", "From", "namespace/pod or address")}
        {field("to", "To", "namespace/pod, Service or address")}
        {field("port", "Port", "80, udp/53 or icmp")}
        <button class="primary">Trace</button>
      </form>
      <Progress answer={answer} doing="Tracing" />
      {trace && (
        <div class="trace" role="status">
          <p>
            <Badge tone={trace.verdict === "delivered" ? "good" : "error"}>{trace.verdict}</Badge>{" "}
            {splitMatch(trace.text)[0]}
            {query.family === "6" && " (IPv6)"}
          </p>
          {query.recorded && (query.recorded === "dropped") !== (trace.verdict === "dropped") && (
            <Notice tone="warning">
              The record says {query.recorded === "dropped" ? "dropped" : "allowed"}. This trace has the present rules
              and pods.
            </Notice>
          )}
          <ol class="steps">
            {steps.map((step, at) => (
              <li>
                <span class={`step ${trace.verdict !== "delivered" && at === steps.length - 1 ? "error" : ""}`}>
                  {at + 1}
                </span>
                <div>
                  <strong>{step.title}</strong>
                  {step.notes.map(splitMatch).map(([words, match]) => (
                    <p>
                      {words}
                      <code>{match}</code>
                    </p>
                  ))}
                </div>
              </li>
            ))}
            {trace.verdict !== "delivered" && (
              <li class="faint">
                <span class="step missed" />
                <div>
                  {trace.receiver || trace.target}
                  <p>no connection</p>
                </div>
              </li>
            )}
          </ol>
          {trace.notes.map((note) => (
            <small>{note}</small>
          ))}
        </div>
      )}
    </Panel>
  );
}

/** Separates "stopped by OBJECT" from the OVN match that follows it. */
function splitMatch(text: string): [string, string] {
  const [, words = text, match = ""] =
    /^(.*?\b(?:stopped|allowed|forwarded|passed on) by .+?): (.*)$/s.exec(text) ?? [];
  return [words, match];
}
