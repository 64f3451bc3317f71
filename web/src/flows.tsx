// The flows: a live table and a service map, drops first.
import { useAnswer } from "./api";
import { MissingNodes, period } from "./coverage";
import { filterOf, Filters } from "./flow-filters";
import { FlowTable } from "./flow-table";
import { Badge, counted, exportOption, Heading, Notice, Progress, shell, VERDICT_TONES } from "./parts";
import { amend, href, type Query, search } from "./route";
import { isDns, ServiceMap } from "./service-map";
import type { Session, Table, Verdict } from "./types";

const VERDICTS = Object.keys(VERDICT_TONES) as Verdict[];

export function FlowsView({ query, session }: { query: Query; session: Session }) {
  const filter = filterOf(query);
  const follows = session.live && !session.exported;
  const live = follows && !query.paused;
  const answer = useAnswer<Table>(`flows${search(filter)}`, { seconds: live ? 0.5 : 0 });
  const table = answer.value;
  const change = (changes: Query) => amend("flows", { ...query, ...changes });
  const options = Object.entries(filter).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []));
  const follow = live && !query.until ? ["--follow"] : [];
  return (
    <div class="page wide dense">
      <Heading title="Flows" command={shell("kubectl", "ko", "flows", ...options, ...follow, ...exportOption(session))}>
        {VERDICTS.filter((verdict) => table?.counts[verdict]).map((verdict) => (
          <Badge tone={VERDICT_TONES[verdict]}>{`${table?.counts[verdict].toLocaleString("en")} ${verdict}`}</Badge>
        ))}
      </Heading>
      <Filters query={query} session={session} change={change}>
        {follows && (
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
      </Filters>
      <Progress answer={answer} doing="Reading the records" />
      {table && <Content table={table} query={query} filtered={options.length > 0} />}
    </div>
  );
}

function Content({ table, query, filtered }: { table: Table; query: Query; filtered: boolean }) {
  const isMap = query.show === "map";
  const namespace = query.namespace ?? "";
  const dnsArrows = table.edges.filter(isDns).length;
  const showsDns = Boolean(query.dns) || dnsArrows === table.edges.length;
  const total = VERDICTS.reduce((sum, verdict) => sum + table.counts[verdict], 0);
  const sentences = [
    !isMap &&
      total > table.rows.length &&
      `Showing ${table.rows.length} of ${counted(total, "row")}: narrow the filter.`,
    isMap && table.more_edges > 0 && `The map omits ${counted(table.more_edges, "arrow")}: narrow the filter.`,
    isMap && table.counts.dropped > 0 && "× marks drops.",
    period(table),
    !query.traffic && "Kubelet probes and ovnbridge's checks are hidden.",
  ];
  return (
    <>
      <MissingNodes of={table} />
      {table.warnings.map((text) => (
        <Notice tone="warning">The files: {text}</Notice>
      ))}
      {!table.rows.length ? (
        <p class="empty card">{filtered ? "No recorded flow matches the filter." : "No flow has been recorded yet."}</p>
      ) : isMap ? (
        <ServiceMap edges={table.edges.filter((edge) => showsDns || !isDns(edge))} namespace={namespace} />
      ) : (
        <FlowTable rows={table.rows} namespace={namespace} />
      )}
      <p class="faint coverage">
        {sentences.filter(Boolean).join(" ")}{" "}
        {isMap && dnsArrows > 0 && dnsArrows < table.edges.length && (
          <a href={href("flows", { ...query, dns: showsDns ? "" : "1" })}>
            {showsDns ? "Hide" : "Show"} {counted(dnsArrows, "DNS arrow")}
          </a>
        )}
      </p>
    </>
  );
}
