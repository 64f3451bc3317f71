// The overview's table of each network's traffic and limits.
import { useAnswer } from "./api";
import { Badge, counted, Notice } from "./parts";
import { href } from "./route";
import type { Exit, NetworkUsage, Usage } from "./types";

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const NEARLY_FULL = 0.9;

export function UsageCard({ rows }: { rows: number }) {
  const usage = useAnswer<Usage>("usage", { seconds: 15 }).value;
  if (!usage?.networks.length && !usage?.unread_nodes) return null;
  return (
    <section class="card usage">
      <h2>
        Usage <small>Since each node's last boot.</small>
      </h2>
      {usage.unread_nodes > 0 && (
        <Notice tone="warning">
          The metrics of {counted(usage.unread_nodes, "node")} are out of reach or need a token, and are not included.
        </Notice>
      )}
      {usage.networks.length > 0 && (
        <table>
          <thead>
            <tr>
              <th>Network</th>
              <th>Connections on its fullest node</th>
              <th>Exit</th>
              <th class="number">Sent</th>
              <th class="number">Received</th>
              <th class="number">Packets</th>
              <th class="number">Refused connections</th>
            </tr>
          </thead>
          <tbody>{usage.networks.slice(0, rows).map(networkRows)}</tbody>
        </table>
      )}
      {usage.networks.length > rows && (
        <a class="more" href={href("overview", { all: "1" })}>
          Show all {usage.networks.length}
        </a>
      )}
    </section>
  );
}

function networkRows(network: NetworkUsage) {
  const [first, ...others] = Object.values(network.exits);
  const span = others.length + 1;
  return (
    <>
      <tr>
        <td rowSpan={span}>
          <a href={href("topology", { select: `Vpc ${network.vpc}` })}>{network.network || network.vpc}</a>
          {network.limits_reached.toSorted().map((limit) => (
            <small>
              <Badge tone="warning">has met its limit {limit}</Badge>
            </small>
          ))}
        </td>
        <td rowSpan={span} class="share">
          {network.fullest === null ? "no limit" : share(Math.min(network.fullest, 1))}
        </td>
        {first ? exitCells(first) : <td colSpan={5}>no traffic</td>}
      </tr>
      {others.map((exit) => (
        <tr>{exitCells(exit)}</tr>
      ))}
    </>
  );
}

function share(part: number) {
  return (
    <>
      <span class={`meter ${part >= NEARLY_FULL ? "error" : ""}`} aria-hidden="true">
        <span style={{ width: `${part * 100}%` }} />
      </span>
      {Math.round(part * 100)}% of the limit
    </>
  );
}

function exitCells(exit: Exit) {
  return (
    <>
      <td>{exit.name}</td>
      <td class="number">{size(exit.sent)}</td>
      <td class="number">{size(exit.received)}</td>
      <td class="number">{exit.packets.toLocaleString("en")}</td>
      <td class="number">{exit.refused.toLocaleString("en")}</td>
    </>
  );
}

function size(bytes: number): string {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), UNITS.length - 1);
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${UNITS[power]}`;
}
