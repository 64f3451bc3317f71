// Places HTML boxes as a layered graph, and draws the arrows between them. The boxes stay links and text.
import { graphlib, layout } from "@dagrejs/dagre";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { countPlaces, type Point } from "./count-places";

export interface Box {
  id: string;
  content: ComponentChildren;
}

export interface Arrow {
  source: string;
  target: string;
  label: string;
  tone?: string;
  marked?: boolean;
  /** It takes no part in the layout, so that a changing count moves nothing. */
  volume?: { width: number; text: string };
}

/** A box in the layout. The point is its centre. */
interface Node extends Point {
  width: number;
}

interface Placed {
  shape: string;
  width: number;
  height: number;
  corners: Map<string, Point>;
  routes: { path: string; tip: string; label: Point; count: Point }[];
}

const CHARACTER_WIDTH = 6.8;
const VOLUME_CHARACTERS = 3;
const TIP_LENGTH = 9;
const SPACING = { TB: { nodesep: 24, edgesep: 18, ranksep: 56 }, LR: { nodesep: 12, edgesep: 10, ranksep: 64 } };

/** Shows each connected group of boxes by itself, so that unconnected ones wrap like words. */
export function Diagrams({ boxes, arrows, direction }: { boxes: Box[]; arrows: Arrow[]; direction: "TB" | "LR" }) {
  const whole = new graphlib.Graph();
  for (const box of boxes) whole.setNode(key(box.id));
  for (const arrow of arrows) whole.setEdge(key(arrow.source), key(arrow.target));
  const groups = graphlib.alg.components(whole).sort((a, b) => b.length - a.length);
  return (
    <div class="diagrams">
      {groups.map((names) => {
        const members = new Set(names);
        const inside = boxes.filter((box) => members.has(key(box.id)));
        const between = arrows.filter((arrow) => members.has(key(arrow.source)));
        return <Diagram key={inside[0]?.id} boxes={inside} arrows={between} direction={direction} />;
      })}
    </div>
  );
}

/** The library stores nodes in plain objects, where a name such as `constructor` would collide with a property. */
function key(id: string): string {
  return `box ${id}`;
}

function Diagram({ boxes, arrows, direction }: { boxes: Box[]; arrows: Arrow[]; direction: "TB" | "LR" }) {
  const frame = useRef<HTMLDivElement>(null);
  const [placed, setPlaced] = useState<Placed>();
  useLayoutEffect(() => {
    const elements = [...(frame.current?.querySelectorAll<HTMLElement>(":scope > .box") ?? [])];
    const sizes = elements.map((element) => ({ width: element.offsetWidth, height: element.offsetHeight }));
    const shape = JSON.stringify([sizes, boxes.map((box) => box.id), arrows.map((a) => [a.source, a.target, a.label])]);
    if (shape !== placed?.shape) setPlaced({ shape, ...place(boxes, sizes, arrows, direction) });
  });
  return (
    <div class="diagram" ref={frame} style={{ width: `${placed?.width ?? 0}px`, height: `${placed?.height ?? 0}px` }}>
      <svg width={placed?.width} height={placed?.height} aria-hidden="true">
        {arrows.map((arrow, at) => {
          const route = placed?.routes[at];
          return (
            route && (
              <g class={`arrow ${arrow.tone ?? ""} ${arrow.marked ? "marked" : ""}`}>
                <path d={route.path} style={arrow.volume && { strokeWidth: `${arrow.volume.width}px` }} />
                {arrow.tone && <polygon points={tipPoints(arrow)} transform={route.tip} />}
              </g>
            )
          );
        })}
        {arrows.map((arrow, at) => {
          const route = placed?.routes[at];
          return route && <Texts arrow={arrow} label={route.label} count={route.count} />;
        })}
      </svg>
      {boxes.map((box) => {
        const corner = placed?.corners.get(box.id) ?? { x: 0, y: 0 };
        return (
          <div class="box" key={box.id} style={{ left: `${corner.x}px`, top: `${corner.y}px` }}>
            {box.content}
          </div>
        );
      })}
    </div>
  );
}

/** A wide arrow needs a wider tip. */
function tipPoints({ volume }: Arrow): string {
  const half = 4 + (volume?.width ?? 1) / 2;
  return `0,0 -${TIP_LENGTH},${half} -${TIP_LENGTH},-${half}`;
}

/** The texts come after all arrows, so that no arrow covers one. */
function Texts({ arrow, label, count }: { arrow: Arrow; label: Point; count: Point }) {
  const place = arrow.label ? label : count;
  return (
    <g class={`arrow ${arrow.tone ?? ""} ${arrow.marked ? "marked" : ""}`}>
      <text x={place.x} y={place.y}>
        {arrow.label}
        {arrow.volume && <tspan class="volume">{arrow.label ? ` · ${arrow.volume.text}` : arrow.volume.text}</tspan>}
      </text>
    </g>
  );
}

function place(boxes: Box[], sizes: { width: number; height: number }[], arrows: Arrow[], rankdir: "TB" | "LR") {
  const graph = new graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir, ...SPACING[rankdir] });
  boxes.forEach((box, at) => graph.setNode(key(box.id), { ...sizes[at] }));
  arrows.forEach((arrow, at) => {
    const characters = arrow.label.length + (arrow.label && arrow.volume ? VOLUME_CHARACTERS : 0);
    const label = { width: characters * CHARACTER_WIDTH, height: arrow.label ? 16 : 0, labelpos: "c" };
    graph.setEdge(key(arrow.source), key(arrow.target), label, `${at}`);
  });
  layout(graph);
  const corners = new Map<string, Point>();
  for (const box of boxes) {
    const { x, y, width, height } = graph.node(key(box.id));
    corners.set(box.id, { x: Math.round(x - width / 2), y: Math.round(y - height / 2) });
  }
  const columnWidths = new Map<number, number>();
  for (const { x, width } of boxes.map((box) => graph.node(key(box.id)))) {
    columnWidths.set(x, Math.max(width, columnWidths.get(x) ?? 0));
  }
  const routes = arrows.map((arrow, at) => {
    const { points, x, y } = graph.edge(key(arrow.source), key(arrow.target), `${at}`);
    const label = { x, y };
    if (rankdir === "TB" || arrow.source === arrow.target)
      return { path: curve(points), tip: tip(points), label, points };
    const ends = [arrow.source, arrow.target].map((id) => graph.node(key(id))) as [Node, Node];
    // dagre adds a point between two columns for the label, which is only a detour for an arrow without one.
    const between = points
      .slice(1, -1)
      .filter((point: Point) => columnWidths.has(point.x) || (arrow.label && point.x === x));
    const level = sideToSide(ends, between, columnWidths);
    return { path: levelCurve(level.slice(0, -1)), tip: tip(level), label, points: level };
  });
  const labels = routes.filter((_, at) => arrows[at]?.label).map(({ label }) => label);
  const counts = arrows.some((arrow) => arrow.volume)
    ? countPlaces(
        routes.map(({ points }) => points),
        labels,
      )
    : [];
  const withCounts = routes.map((route, at) => ({ ...route, count: counts[at] ?? route.label }));
  return { width: graph.graph().width ?? 0, height: graph.graph().height ?? 0, corners, routes: withCounts };
}

/**
 * Returns a route that is level within each column, and so passes behind no box.
 * Its last part is the tip. dagre aims at a box's centre, which cuts through the boxes above and below it.
 */
function sideToSide([source, target]: [Node, Node], between: Point[], columnWidths: Map<number, number>): Point[] {
  const forward = Math.sign(target.x - source.x);
  const half = (point: Point) => (forward * (columnWidths.get(point.x) ?? 0)) / 2;
  const shifted = (point: Point, by: number) => ({ x: point.x + by, y: point.y });
  const crossings = between.flatMap((point) => [shifted(point, -half(point)), shifted(point, half(point))]);
  return [
    shifted(source, (forward * source.width) / 2),
    shifted(source, half(source)),
    ...crossings,
    shifted(target, -half(target) - forward * TIP_LENGTH),
    shifted(target, -forward * (target.width / 2 + TIP_LENGTH - 1)),
    shifted(target, (-forward * target.width) / 2),
  ];
}

/** Returns an SVG path that is horizontal at each point. */
function levelCurve(points: Point[]): string {
  const parts = points.map(({ x, y }, at) => {
    const before = points[at - 1];
    if (!before) return `M${x},${y}`;
    const middle = (before.x + x) / 2;
    return `C${middle},${before.y} ${middle},${y} ${x},${y}`;
  });
  return parts.join(" ");
}

/** Returns an SVG path through the first and the last point, with rounded bends at the others. */
function curve(points: Point[]): string {
  const parts = points.map((point, at) => {
    const next = points[at + 1];
    if (at === 0 || !next) return `${at ? "L" : "M"}${point.x},${point.y}`;
    return `Q${point.x},${point.y} ${(point.x + next.x) / 2},${(point.y + next.y) / 2}`;
  });
  return parts.join(" ");
}

function tip(points: Point[]): string {
  const [before, end] = points.slice(-2) as [Point, Point];
  return `translate(${end.x},${end.y}) rotate(${(Math.atan2(end.y - before.y, end.x - before.x) * 180) / Math.PI})`;
}
