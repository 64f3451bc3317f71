// Finds a place on each arrow for its count, where no other arrow or text can be taken for its owner.

export interface Point {
  x: number;
  y: number;
}

const SAMPLE_DISTANCE = 8;
const MAX_CANDIDATES = 16;
/** A text is wider than high, so a horizontal distance counts less. */
const TEXT_ASPECT = 2;
const ENOUGH_ROOM = 14;
/** The distance from both ends of an arrow, where the tip and the boxes are. */
const END_MARGIN = 24;

/** Each route is the points of a curve that is level at each of them. `labels` are places that texts already have. */
export function countPlaces(routes: Point[][], labels: Point[]): Point[] {
  const lines = routes.map(samples);
  const texts = [...labels];
  return lines.map((line, own) => {
    const others = lines.filter((_, at) => at !== own).flat();
    const [start, end] = [line[0]!, line.at(-1)!];
    const middle = line[line.length >> 1]!;
    const inner = line.filter(({ x }) => Math.min(Math.abs(x - start.x), Math.abs(x - end.x)) >= END_MARGIN);
    const candidates = inner.filter((_, at) => at % Math.ceil(inner.length / MAX_CANDIDATES) === 0);
    const room = (point: Point) => Math.min(ENOUGH_ROOM, nearest(point, others), nearest(point, texts) - ENOUGH_ROOM);
    const rated = [middle, ...candidates].map((point) => ({ point, room: room(point), off: distance(point, middle) }));
    const best = rated.sort((a, b) => b.room - a.room || a.off - b.off)[0]!.point;
    texts.push(best);
    return best;
  });
}

function distance(a: Point, b: Point): number {
  return Math.sqrt(((a.x - b.x) / TEXT_ASPECT) ** 2 + (a.y - b.y) ** 2);
}

function nearest(point: Point, others: Point[]): number {
  return others.reduce((least, other) => Math.min(least, distance(point, other)), Infinity);
}

/** Returns points along the cubic curves of a route, whose control points are halfway between the columns. */
function samples(route: Point[]): Point[] {
  const points = route.slice(1).flatMap((to, at) => {
    const from = route[at]!;
    const count = Math.ceil(Math.hypot(to.x - from.x, to.y - from.y) / SAMPLE_DISTANCE);
    return Array.from({ length: count }, (_, step) => {
      const t = step / count;
      const across = 1.5 * t * (1 - t) + t ** 3;
      const down = 3 * t ** 2 - 2 * t ** 3;
      return { x: from.x + (to.x - from.x) * across, y: from.y + (to.y - from.y) * down };
    });
  });
  return [...points, route.at(-1)!];
}
