/** Numbers and times as people read them. */

const WHOLE = new Intl.NumberFormat("en");
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const BYTE_UNITS = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** Whole numbers up to a hundred thousand, then `1.2M`. */
export function countText(count: number): string {
  return count < 100_000 ? WHOLE.format(Math.round(count)) : SHORT.format(count);
}

export function exactText(count: number): string {
  return WHOLE.format(count);
}

/** Small rates keep a digit: a record in three seconds is not none. */
export function rateText(perSecond: number | undefined): string {
  if (perSecond === undefined) return "–";
  return perSecond > 0 && perSecond < 10 ? String(Math.round(perSecond * 10) / 10) : countText(perSecond);
}

export function bytesText(bytes: number): string {
  let unit = 0;
  let size = bytes;
  while (size >= 1_000 && unit < BYTE_UNITS.length - 1) {
    size /= 1_000;
    unit += 1;
  }
  return `${unit > 0 && size < 10 ? size.toFixed(1) : Math.round(size)} ${BYTE_UNITS[unit]}`;
}

export function durationText(ms: number): string {
  if (ms < 1_000) return `${ms < 10 ? Math.round(ms * 10) / 10 : Math.round(ms)} ms`;
  const seconds = ms / 1_000;
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3_600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

export function agoText(timeMs: number | undefined): string {
  return timeMs === undefined || timeMs === 0 ? "–" : `${durationText(Math.max(0, Date.now() - timeMs))} ago`;
}

/** `14:03:22.041`, with the day before it unless that is today. */
export function timeText(timeMs: number): string {
  if (timeMs < 0) return "–";
  const local = new Date(timeMs - new Date(timeMs).getTimezoneOffset() * 60_000);
  if (Number.isNaN(local.getTime())) return String(timeMs);
  const [day, time] = local.toISOString().slice(0, -1).split("T") as [string, string];
  return new Date().toDateString() === new Date(timeMs).toDateString() ? time : `${day} ${time}`;
}

export function plural(count: number, one: string): string {
  return `${countText(count)} ${one}${count === 1 ? "" : "s"}`;
}
