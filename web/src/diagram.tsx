// Places HTML boxes as a layered graph, and draws the arrows between them. The boxes stay links and text.
import { graphlib, layout } from "@dagrejs/dagre";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

export interface Box {
  id: string;
  content: ComponentChildren;
}

export interface Arrow {
  source: string;
  target: string;
  label: string;
  tone?: string;
}

interface Point {
  x: number;
  y: number;
}

interface Placed {
  shape: string;
  width: number;
  height: number;
  corners: Map<string, Point>;
  routes: { points: Point[]; label: Point }[];
}

const CHARACTER_WIDTH = 6.8;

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
              <g class={`arrow ${arrow.tone ?? ""}`}>
                <path d={curve(route.points)} />
                {arrow.tone && <polygon points="0,0 -9,4.5 -9,-4.5" transform={tip(route.points)} />}
                <text x={route.label.x} y={route.label.y}>
                  {arrow.label}
                </text>
              </g>
            )
          );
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

function place(boxes: Box[], sizes: { width: number; height: number }[], arrows: Arrow[], rankdir: "TB" | "LR") {
  const graph = new graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir, nodesep: 24, edgesep: 18, ranksep: 56 });
  boxes.forEach((box, at) => graph.setNode(key(box.id), { ...sizes[at] }));
  arrows.forEach((arrow, at) => {
    const label = { width: arrow.label.length * CHARACTER_WIDTH, height: 16, labelpos: "c" };
    graph.setEdge(key(arrow.source), key(arrow.target), label, `${at}`);
  });
  layout(graph);
  const corners = new Map<string, Point>();
  for (const box of boxes) {
    const { x, y, width, height } = graph.node(key(box.id));
    corners.set(box.id, { x: Math.round(x - width / 2), y: Math.round(y - height / 2) });
  }
  const routes = arrows.map((arrow, at) => {
    const { points, x, y } = graph.edge(key(arrow.source), key(arrow.target), `${at}`);
    return { points, label: { x, y } };
  });
  return { width: graph.graph().width ?? 0, height: graph.graph().height ?? 0, corners, routes };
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
