// The overview: health, findings, and address use by subnet.
import { useAnswer } from "./api";
import { Badge, clock, counted, Findings, Heading, Notice, Progress } from "./parts";
import { href, type Query } from "./route";
import type { Count, Overview, Session, Status, SubnetUse } from "./types";
import { UsageCard } from "./usage";

const FIRST_ROWS = 12;
const NEARLY_FULL = 0.9;

export function OverviewView({ query, session }: { query: Query; session: Session }) {
  const answer = useAnswer<Overview>("overview", { seconds: session.live ? 5 : 0 });
  const overview = answer.value;
  const problems = overview?.findings.filter((finding) => finding.severity !== "note").length ?? 0;
  const attention = problems + (overview?.status?.daemons.length ?? 0);
  return (
    <div class="page">
      <Heading title="Overview" command={`${session.live ? "kubectl ko status; " : ""}kubectl ko doctor`}>
        {overview && (
          <>
            <Badge tone={attention ? "error" : "good"}>
              {attention ? counted(attention, "problem") : "No problems"}
            </Badge>
            {session.live && <span class="faint">read at {clock(overview.taken)}</span>}
          </>
        )}
      </Heading>
      <Progress answer={answer} doing="Reading the cluster" />
      {overview && <Content overview={overview} all={Boolean(query.all)} />}
      {overview && session.live && <UsageCard rows={query.all ? Infinity : FIRST_ROWS} />}
    </div>
  );
}

function Content({ overview, all }: { overview: Overview; all: boolean }) {
  const { status, findings } = overview;
  const subnets = overview.subnets.toSorted((a, b) => share(b) - share(a) || b.used - a.used);
  const rows = all ? Infinity : FIRST_ROWS;
  const more = (total: number) =>
    total > rows && (
      <a class="more" href={href("overview", { all: "1" })}>
        Show all {total}
      </a>
    );
  return (
    <>
      {overview.limits.map((text) => (
        <Notice>{text}</Notice>
      ))}
      {status ? <Tiles status={status} /> : <p class="faint">Your namespaces have {counted(overview.pods, "pod")}.</p>}
      <div class="columns">
        <section class="card">
          <h2>Findings</h2>
          {status?.daemons.map((daemon) => (
            <Notice tone="error">
              {daemon.part} {daemon.pod} {daemon.node && `on ${daemon.node}`}: {daemon.problem}
            </Notice>
          ))}
          {findings.length ? (
            <Findings findings={findings.slice(0, rows)} />
          ) : (
            <p class="empty">The doctor's checks find nothing.</p>
          )}
          {more(findings.length)}
          {Boolean(status?.warnings.length) && (
            <h2>
              Latest warning events <small>Their causes may be gone.</small>
            </h2>
          )}
          <ul class="findings">
            {status?.warnings.map((event) => (
              <li>
                <div class="line">
                  <a href={href("topology", { select: event.about })}>{event.about}</a>
                  <span class="faint">{clock(`${event.time}Z`)}</span>
                </div>
                <p>{event.text}</p>
              </li>
            ))}
          </ul>
        </section>
        <section class="card">
          <h2>Addresses</h2>
          <table>
            <thead>
              <tr>
                <th>Subnet</th>
                <th>CIDR</th>
                <th class="number">Used</th>
                {status && <th class="number">Free</th>}
                {status && <th>Share used</th>}
              </tr>
            </thead>
            <tbody>{subnets.slice(0, rows).map(subnetRow)}</tbody>
          </table>
          {more(subnets.length)}
        </section>
      </div>
    </>
  );
}

function Tiles({ status }: { status: Status }) {
  const tiles: [string, Count][] = [
    ["Nodes ready", status.nodes],
    ["Pods connected", status.pods],
    ["Chassis working", status.chassis],
    ["Probes passing", status.probes],
    ...Object.entries(status.parts),
  ];
  return (
    <ul class="tiles">
      {tiles
        .filter(([, count]) => count.total)
        .map(([label, { good, total, bad }]) => (
          <li class={`card ${good < total ? "error" : ""}`}>
            <span class="faint">{label}</span>
            <span>
              <strong>{good.toLocaleString("en")}</strong> of {total.toLocaleString("en")}
            </span>
            {bad.length > 0 && <small>not {bad.slice(0, 2).join(", ") + (bad.length > 2 ? ", …" : "")}</small>}
          </li>
        ))}
    </ul>
  );
}

function share(subnet: SubnetUse): number {
  return subnet.free === null ? 0 : subnet.used / (subnet.used + Number(subnet.free) || 1);
}

function subnetRow(subnet: SubnetUse) {
  const free = Number(subnet.free);
  return (
    <tr key={subnet.name}>
      <td>
        <a href={href("topology", { select: `Subnet ${subnet.name}` })}>{subnet.name}</a>
        <small>{subnet.network.replace(/^Vpc/, "VPC").replace(/^ProviderNetwork/, "Provider network")}</small>
      </td>
      <td class="address">{subnet.cidr}</td>
      <td class="number">{subnet.used.toLocaleString("en")}</td>
      {subnet.free !== null && (
        <>
          <td class="number">{free > 1e9 ? free.toExponential(1) : free.toLocaleString("en")}</td>
          <td class="share">
            <span class={`meter ${share(subnet) >= NEARLY_FULL ? "error" : ""}`} aria-hidden="true">
              <span style={{ width: `${share(subnet) * 100}%` }} />
            </span>
            {Math.round(share(subnet) * 100)}%
          </td>
        </>
      )}
    </tr>
  );
}
