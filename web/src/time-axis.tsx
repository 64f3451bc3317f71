// The time axis: allowed flows above the line and drops below it. A drag across it selects the period of all views.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAnswer } from "./api";
import { Field } from "./flow-filters";
import { dayText, durationText, optionText, parseTime, spanText, ticks } from "./period";
import { type Query, search } from "./route";
import type { Axis, Verdict } from "./types";

const AGES = ["5m", "15m", "1h", "6h", "1d", "7d"];
const PERIOD_FIELDS = [
  { name: "since", label: "Since", placeholder: "the first record" },
  { name: "until", label: "Until", placeholder: "the last record" },
];
const LIVE_SECONDS = 5;
const PIXELS_OF_A_TICK = 85;
const PIXELS_OF_A_LABEL = 70;
/** The line's place in a plot of 100 units, and the height that shows even a single flow. */
const BASELINE = 68;
const LEAST_HEIGHT = { allowed: 3, dropped: 12 };

interface Props {
  query: Query;
  /** The filters of the flows to count. Its period has no effect, so that the axis shows what is around it. */
  filter: Query;
  live: boolean;
  change: (changes: Query) => void;
}

export function TimeAxis({ query, filter, live, change }: Props) {
  const { since, until } = query;
  const [zoomed, setZoomed] = useState<Query>();
  const path = `flow-times${search({ ...filter, since: zoomed?.since, until: zoomed?.until })}`;
  const axis = useAnswer<Axis>(path, { seconds: live ? LIVE_SECONDS : 0 }).value;
  const isSelected = Boolean(since || until);
  const canZoom = isSelected && (zoomed?.since !== since || zoomed?.until !== until);
  const reset = () => {
    setZoomed(undefined);
    change({ since: "", until: "" });
  };
  return (
    <section class="card time-axis" aria-label="Period">
      {axis?.start ? (
        <Plot axis={axis} start={Date.parse(axis.start)} query={query} change={change} />
      ) : (
        <p class="plot faint">{axis && "There are no records for a time axis."}</p>
      )}
      <div class="period-fields">
        {PERIOD_FIELDS.map((field) => (
          <Field
            filter={field}
            value={query[field.name] ?? ""}
            choices={AGES}
            change={(value) => change({ [field.name]: value })}
          />
        ))}
        <button type="button" disabled={!canZoom} onClick={() => setZoomed({ since, until })}>
          Magnify
        </button>
        <button type="button" disabled={!isSelected && !zoomed} onClick={reset}>
          Reset
        </button>
      </div>
    </section>
  );
}

function Plot({ axis, start, query, change }: { axis: Axis; start: number } & Pick<Props, "query" | "change">) {
  const area = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  const [pointed, setPointed] = useState<number>();
  const [dragStart, setDragStart] = useState<number>();
  useLayoutEffect(() => {
    const sizes = new ResizeObserver(() => setWidth(area.current?.clientWidth ?? 0));
    sizes.observe(area.current!);
    return () => sizes.disconnect();
  }, []);

  const bars = axis.counts.allowed.length;
  const timeOf = (bar: number) => start + bar * axis.step * 1000;
  const barOf = (time: number) => (time - start) / axis.step / 1000;
  const end = timeOf(bars);
  const percent = (time: number) => Math.max(0, Math.min(100, (100 * (time - start)) / (end - start)));
  const barAt = (event: PointerEvent) => {
    const box = area.current!.getBoundingClientRect();
    return Math.max(0, Math.min(bars - 1, Math.floor((bars * (event.clientX - box.left)) / box.width)));
  };
  const between = (one: number, other: number): Bars => [Math.min(one, other), Math.max(one, other) + 1];
  const marked = pointed === undefined ? undefined : between(dragStart ?? pointed, pointed);
  const isDragging = marked && dragStart !== undefined;
  const from = isDragging ? timeOf(marked[0]) : (parseTime(query.since) ?? start);
  const to = isDragging ? timeOf(marked[1]) : (parseTime(query.until) ?? end);
  const stretch = (first: number, last: number) => ({ left: `${percent(first)}%`, right: `${100 - percent(last)}%` });

  const press = (event: PointerEvent) => {
    if (event.button !== 0) return;
    area.current?.setPointerCapture(event.pointerId);
    setDragStart(barAt(event));
    setPointed(barAt(event));
  };
  const release = (event: PointerEvent) => {
    if (dragStart === undefined) return;
    const [first, afterLast] = between(dragStart, barAt(event));
    setDragStart(undefined);
    // --until includes its time, so the period ends a second before the next bar.
    change({ since: optionText(timeOf(first)), until: optionText(timeOf(afterLast) - 1000) });
  };

  return (
    <div class="plot">
      <div class="caption">
        <Totals
          axis={axis}
          bars={marked ?? [Math.max(0, Math.floor(barOf(from))), Math.max(0, Math.ceil(barOf(to)))]}
        />
        <span>
          {marked
            ? spanText(timeOf(marked[0]), timeOf(marked[1]))
            : `${durationText(axis.step)} a bar · drag to select a period`}
        </span>
      </div>
      <div
        class="bars"
        ref={area}
        onPointerDown={press}
        onPointerMove={(event) => setPointed(barAt(event))}
        onPointerUp={release}
        onPointerCancel={() => setDragStart(undefined)}
        onPointerLeave={() => setPointed(undefined)}
      >
        {marked && <div class="pointed" style={stretch(timeOf(marked[0]), timeOf(marked[1]))} />}
        <Counts axis={axis} />
        {(isDragging || query.since || query.until) && (
          <>
            <div class="unselected" style={stretch(start, from)} />
            <div class="unselected" style={stretch(to, end)} />
            <div class="selection" style={stretch(from, to)} />
          </>
        )}
      </div>
      <div class="ticks" aria-hidden="true">
        <span class="day">{dayText(start)}</span>
        {ticks(start, end, Math.max(2, width / PIXELS_OF_A_TICK))
          .filter(({ time }) => (width * Math.min(time - start, end - time)) / (end - start) > PIXELS_OF_A_LABEL)
          .map(({ time, label, isDay }) => (
            <span class={isDay ? "day" : ""} style={{ left: `${percent(time)}%` }}>
              {label}
            </span>
          ))}
      </div>
    </div>
  );
}

/** The first bar, and the one after the last. */
type Bars = [number, number];

/** It is also the legend. */
function Totals({ axis, bars }: { axis: Axis; bars: Bars }) {
  const verdicts: Verdict[] = ["allowed", "dropped", "would-drop"];
  const shown = verdicts.filter((verdict) => verdict !== "would-drop" || axis.counts[verdict].some(Boolean));
  return (
    <ul>
      {shown.map((verdict) => {
        const total = axis.counts[verdict].slice(...bars).reduce((sum, count) => sum + count, 0);
        return <li class={verdict}>{`${total.toLocaleString("en")} ${verdict}`}</li>;
      })}
    </ul>
  );
}

/** Drops have a scale of their own, because they are usually too few to be seen beside the allowed flows. */
function Counts({ axis }: { axis: Axis }) {
  const { allowed, dropped, "would-drop": trials } = axis.counts;
  const denied = dropped.map((count, at) => count + (trials[at] ?? 0));
  const [mostAllowed, mostDenied] = [Math.max(...allowed), Math.max(...denied)];
  const lane = 100 - BASELINE - 2;
  return (
    <svg viewBox={`0 0 ${allowed.length} 100`} preserveAspectRatio="none" role="img" aria-label="Records over time">
      {allowed.map((count, at) => {
        const height = Math.max(LEAST_HEIGHT.allowed, (BASELINE * count) / mostAllowed);
        return count > 0 && <rect class="allowed" x={at + 0.1} width={0.8} y={BASELINE - height} height={height} />;
      })}
      {denied.map((count, at) => {
        const height = LEAST_HEIGHT.dropped + ((lane - LEAST_HEIGHT.dropped) * count) / mostDenied;
        const verdict = dropped[at] ? "dropped" : "would-drop";
        return count > 0 && <rect class={verdict} x={at + 0.1} width={0.8} y={BASELINE + 2} height={height} />;
      })}
      <line x1={0} x2={allowed.length} y1={BASELINE} y2={BASELINE} />
    </svg>
  );
}
