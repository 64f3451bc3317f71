// Times on the time axis, as milliseconds since 1970, and their text in the options --since and --until.
import { clock, dateAndTime } from "./parts";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const UNITS: Record<string, number> = { s: SECOND, m: MINUTE, h: HOUR, d: DAY };
const TICK_STEPS = [
  ...[0.5, 1, 2, 5, 10, 15, 30].map((minutes) => minutes * MINUTE),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR),
  ...[1, 2, 7, 14, 28].map((days) => days * DAY),
];

/** Reads an age or a time as the commands do: a time without a zone is in UTC. */
export function parseTime(text: string | undefined): number | undefined {
  if (!text) return undefined;
  if (/^(\d+[smhd])+$/.test(text)) {
    const parts = [...text.matchAll(/(\d+)(\w)/g)];
    return parts.reduce((time, [, number, unit = ""]) => time - Number(number) * (UNITS[unit] ?? 0), Date.now());
  }
  const lacksZone = /[T ]\d[\d:.]*$/.test(text);
  const time = Date.parse(text.replace(" ", "T") + (lacksZone ? "Z" : ""));
  return Number.isNaN(time) ? undefined : time;
}

/** Returns the browser's local time with its offset, so that the field agrees with the axis. */
export function optionText(time: number): string {
  const offset = -new Date(time).getTimezoneOffset();
  const local = new Date(time + offset * MINUTE).toISOString().slice(0, 19);
  const zone = new Date(Math.abs(offset) * MINUTE).toISOString().slice(11, 16);
  return offset ? `${local}${offset > 0 ? "+" : "-"}${zone}` : `${local}Z`;
}

export function durationText(seconds: number): string {
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${seconds / 60} min`;
  return seconds < 86400 ? `${seconds / 3600} h` : `${seconds / 86400} d`;
}

/** Leaves out the date of an end on the day of the start. */
export function spanText(start: string | number, end: string | number): string {
  const isSameDay = new Date(start).toDateString() === new Date(end).toDateString();
  return `${dateAndTime(start)} to ${isSameDay ? clock(end) : dateAndTime(end)}`;
}

export function dayText(time: number): string {
  return new Date(time).toLocaleDateString("en-GB", { weekday: "short", day: "numeric", month: "short" });
}

export interface Tick {
  time: number;
  label: string;
  isDay: boolean;
}

/** Returns at most `most` round local times. Midnight has its date. */
export function ticks(start: number, end: number, most: number): Tick[] {
  const step = TICK_STEPS.find((one) => (end - start) / one <= most) ?? Math.ceil((end - start) / most / DAY) * DAY;
  const offsetAt = (time: number) => new Date(time).getTimezoneOffset() * MINUTE;
  const result = [];
  for (let local = Math.ceil((start - offsetAt(start)) / step) * step; local + offsetAt(local) < end; local += step) {
    const time = local + offsetAt(local + offsetAt(local));
    const isDay = local % DAY === 0;
    result.push({ time, isDay, label: isDay ? dayText(time) : clock(time).slice(0, step < MINUTE ? 8 : 5) });
  }
  return result;
}
