// The service map: workloads with the ports at which they are reached, and an arrow for each pair and verdict.
import { useState } from "preact/hooks";
import { Diagrams } from "./diagram";
import { toneOf } from "./parts";
import { href } from "./route";
import type { Edge } from "./types";
import { Viewport } from "./viewport";

const MAX_PORTS = 2;
const THINNEST = 1;
const THICKEST = 5;
const LEAST_FOR_THICKEST = 100;
const SHORT_NUMBER = new Intl.NumberFormat("en", { notation: "compact" });

/** Nearly every workload asks DNS, so those arrows hide the application's. A drop is always shown. */
export function isDns(edge: Edge): boolean {
  return edge.verdict === "allowed" && edge.ports.every((port) => port.endsWith("/53"));
}

/** `namespace` is left out of the boxes, because the filter already shows it. */
export function ServiceMap({ edges, namespace }: { edges: Edge[]; namespace: string }) {
  const [pointed, setPointed] = useState("");
  const names = [...new Set(edges.flatMap((edge) => [edge.source, edge.target]))].sort();
  const boxes = names.map((id) => {
    const reached = edges.filter((edge) => edge.target === id && edge.verdict === "allowed");
    const ports = portsText([...new Set(reached.flatMap((edge) => edge.ports))]);
    return { id, content: <Workload id={id} ports={ports} omitted={namespace} point={setPointed} /> };
  });
  // Counts differ by orders of magnitude, and a square root keeps the small ones apart.
  const most = Math.max(LEAST_FOR_THICKEST, ...edges.map((edge) => edge.packets));
  const widthOf = (packets: number) => THINNEST + (THICKEST - THINNEST) * Math.sqrt(packets / most);
  // A stable order keeps the layout still while the counts change.
  const arrows = edges
    .map(({ source, target, verdict, ports, packets }) => ({
      source,
      target,
      label:
        verdict === "allowed"
          ? ""
          : `${verdict === "dropped" ? "×" : verdict === "would-drop" ? "dry run:" : verdict} ${portsText(ports)}`,
      tone: toneOf(verdict),
      volume: { width: widthOf(packets), text: SHORT_NUMBER.format(packets) },
      marked: pointed === source || pointed === target,
    }))
    .sort((a, b) => `${a.source} ${a.target} ${a.label}`.localeCompare(`${b.source} ${b.target} ${b.label}`));
  return (
    <Viewport class="map" label="Service map; the table lists the same flows" smallestFit={0}>
      <Diagrams boxes={boxes} arrows={arrows} direction="LR" />
    </Viewport>
  );
}

function portsText(ports: string[]): string {
  return `${ports.slice(0, MAX_PORTS).join(", ")}${ports.length > MAX_PORTS ? ", …" : ""}`;
}

function Workload(props: { id: string; ports: string; omitted: string; point: (id: string) => void }) {
  const { id, ports, omitted, point } = props;
  const [, namespace, pod] = /^([^ /]+)\/(.*)$/s.exec(id) ?? [];
  const enter = () => point(id);
  const leave = () => point("");
  if (!pod) {
    return (
      <span class="service outside" onMouseEnter={enter} onMouseLeave={leave}>
        {id}
        <small>{ports}</small>
      </span>
    );
  }
  const link = href("flows", { namespace, pod });
  return (
    <a class="service" href={link} onMouseEnter={enter} onMouseLeave={leave} onFocus={enter} onBlur={leave}>
      {pod}
      <small>{[namespace !== omitted && namespace, ports].filter(Boolean).join(" · ")}</small>
    </a>
  );
}
