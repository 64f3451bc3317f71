// The flows: a live table and a service map, drops first.
import { useAnswer } from "./api";
import { MissingNodes, period } from "./coverage";
import { FlowDetails } from "./flow-details";
import { identity } from "./flow-row";
import { filterOf, Filters } from "./flow-filters";
import { FlowTable } from "./flow-table";
import {
  Badge,
  counted,
  exportOption,
  follows,
  Heading,
  Notice,
  optionsOf,
  Progress,
  shell,
  VERDICT_TONES,
} from "./parts";
import { durationText } from "./period";
import { amend, href, type Query, search } from "./route";
import { isDns, ServiceMap } from "./service-map";
import { TimeAxis } from "./time-axis";
import type { Session, Table, Verdict } from "./types";

const FIRST_STEP = 30;
const VERDICTS = Object.keys(VERDICT_TONES) as Verdict[];

export function FlowsView({ query, session }: { query: Query; session: Session }) {
  const filter = filterOf(query);
  const live = follows(session) && !query.paused;
  // A filter by address asks for the single addresses.
  const arrangement = { sort: query.sort, group: query.ungrouped || query.address ? "" : "outside" };
  const answer = useAnswer<Table>(`flows${search({ ...filter, ...arrangement })}`, { seconds: live ? 0.5 : 0 });
  const table = answer.value;
  const change = (changes: Query) => amend("flows", { ...query, ...changes });
  const options = optionsOf(filter);
  const follow = live && !query.until ? ["--follow"] : [];
  return (
    <div class="page wide dense">
      <Heading title="Flows" command={shell("kubectl", "ko", "flows", ...options, ...follow, ...exportOption(session))}>
        {VERDICTS.filter((verdict) => table?.counts[verdict]).map((verdict) => (
          <Badge tone={VERDICT_TONES[verdict]}>{counted(table?.counts[verdict] ?? 0, `${verdict} row`)}</Badge>
        ))}
      </Heading>
      <Filters query={query} session={session} change={change}>
        {follows(session) && (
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
      <TimeAxis query={query} filter={filter} live={live} change={change} />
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
  const total = Object.values(table.counts).reduce((sum, count) => sum + count, 0);
  const sentences = [
    !isMap &&
      total > table.rows.length &&
      `Showing ${table.rows.length} of ${counted(total, "row")}: narrow the filter.`,
    isMap && table.more_edges > 0 && `The map omits ${counted(table.more_edges, "arrow")}: narrow the filter.`,
    isMap && table.counts.dropped > 0 && "× marks drops.",
    isMap && "An arrow's width and number show its count.",
    (query.since || query.until) &&
      table.step > FIRST_STEP &&
      `The counts of busy rows can include up to ${durationText(table.step)} beyond each end of the period.`,
    period(table),
    !query.traffic && "Kubelet probes and ovnbridge's checks are hidden.",
  ];
  return (
    <>
      <MissingNodes of={table} />
      <FileWarnings warnings={table.warnings} />
      {!table.rows.length ? (
        <p class="empty card">{filtered ? "No recorded flow matches the filter." : "No flow has been recorded yet."}</p>
      ) : isMap ? (
        <ServiceMap edges={table.edges.filter((edge) => showsDns || !isDns(edge))} namespace={namespace} />
      ) : (
        <div class="split rows">
          {query.row && <FlowDetails row={table.rows.find((row) => identity(row) === query.row)} query={query} />}
          <FlowTable rows={table.rows} query={query} />
        </div>
      )}
      <p class="faint coverage">
        {sentences.filter(Boolean).join(" ")}{" "}
        {!isMap && !query.address && (query.ungrouped || table.rows.some((row) => row.group)) && (
          <a href={href("flows", { ...query, ungrouped: query.ungrouped ? "" : "1", row: "" })}>
            {query.ungrouped ? "Group outside addresses" : "Show each outside address"}
          </a>
        )}
        {isMap && dnsArrows > 0 && dnsArrows < table.edges.length && (
          <a href={href("flows", { ...query, dns: showsDns ? "" : "1" })}>
            {showsDns ? "Hide" : "Show"} {counted(dnsArrows, "DNS arrow")}
          </a>
        )}
      </p>
    </>
  );
}

/** The server puts lost records first. The other warnings stay folded, so that they do not displace the flows. */
function FileWarnings({ warnings: [first, ...others] }: { warnings: string[] }) {
  if (!first) return null;
  if (!others.length) return <Notice tone="warning">The files: {first}</Notice>;
  return (
    <details class="notice warning file-warnings">
      <summary>
        The files: {first} <span class="faint">({others.length} more)</span>
      </summary>
      <ul>
        {others.map((text) => (
          <li>{text}</li>
        ))}
      </ul>
    </details>
  );
}
