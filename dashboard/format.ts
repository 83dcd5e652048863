/** Formats numbers, sizes and times for display. */

const INTEGER_FORMAT = new Intl.NumberFormat("en");
const COMPACT_FORMAT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const BYTE_UNITS = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** Formats a count as an integer below 100,000, and in compact notation (`1.2M`) from there on. */
export function formatCount(count: number): string {
  return count < 100_000 ? INTEGER_FORMAT.format(Math.round(count)) : COMPACT_FORMAT.format(count);
}

export function formatInteger(count: number): string {
  return INTEGER_FORMAT.format(count);
}

/** Formats a rate. Rates below 10 keep one decimal, so that one record every three seconds does not show as 0. */
export function formatRate(perSecond: number | undefined): string {
  if (perSecond === undefined) return "–";
  return perSecond > 0 && perSecond < 10 ? String(Math.round(perSecond * 10) / 10) : formatCount(perSecond);
}

export function formatBytes(bytes: number): string {
  let unit = 0;
  let size = bytes;
  while (size >= 1_000 && unit < BYTE_UNITS.length - 1) {
    size /= 1_000;
    unit += 1;
  }
  return `${unit > 0 && size < 10 ? size.toFixed(1) : Math.round(size)} ${BYTE_UNITS[unit]}`;
}

export function formatDuration(ms: number): string {
  if (ms < 1_000) return `${ms < 10 ? Math.round(ms * 10) / 10 : Math.round(ms)} ms`;
  const seconds = ms / 1_000;
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3_600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

export function formatAge(timeMs: number | undefined): string {
  return timeMs === undefined || timeMs === 0 ? "–" : `${formatDuration(Math.max(0, Date.now() - timeMs))} ago`;
}

/** Formats a local time as `14:03:22.041`, preceded by the date unless it is today. */
export function formatTime(timeMs: number): string {
  if (timeMs < 0) return "–";
  const local = new Date(timeMs - new Date(timeMs).getTimezoneOffset() * 60_000);
  if (Number.isNaN(local.getTime())) return String(timeMs);
  const [day, time] = local.toISOString().slice(0, -1).split("T") as [string, string];
  return new Date().toDateString() === new Date(timeMs).toDateString() ? time : `${day} ${time}`;
}

export function plural(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;
}

const TIME_UNITS = [["day", 86_400_000], ["hour", 3_600_000], ["minute", 60_000], ["second", 1_000]] as const;
const SIZE_UNITS = [["TiB", 2 ** 40], ["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10]] as const;

/** Formats a configured duration, such as `7 days` or `1.5 hours`. */
export function formatInterval(ms: number): string {
  const [unit, size] = TIME_UNITS.find(([, each]) => ms >= each) ?? [];
  if (size === undefined) return `${ms} ms`;
  const count = Math.round(10 * ms / size) / 10;
  return `${INTEGER_FORMAT.format(count)} ${unit}${count === 1 ? "" : "s"}`;
}

/** Formats the value of a topic config in the unit of its name. Returns null if there is no better form. */
export function formatConfig(name: string, value: string | null): string | null {
  const unit = /\.(ms|bytes)$/.exec(name)?.[1];
  if (unit === undefined || value === null || !/^-?\d+$/.test(value)) return null;
  const number = Number(value);
  if (number === -1 || number >= Number.MAX_SAFE_INTEGER) return "unlimited";
  if (number <= 0) return null;
  if (unit === "ms") return formatInterval(number);
  const [sizeUnit, size] = SIZE_UNITS.find(([, each]) => number >= each) ?? ["B", 1];
  return `${Math.round(10 * number / size) / 10} ${sizeUnit}`;
}
