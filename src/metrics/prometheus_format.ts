/** Families of metrics in Prometheus' text format (version 0.0.4): a head, the samples, and a blank line. */
import type { LatencyHistogram } from "../partitions/counters.ts";

export type Labels = Readonly<Record<string, string | number>>;

/** A label's value inside its quotes. Nothing that a caller can name may end the line or the quotes. */
export function escapeLabelValue(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}

export function labelText(labels: Labels): string {
  const parts = Object.entries(labels).map(([name, value]) => `${name}="${escapeLabelValue(String(value))}"`);
  return parts.length === 0 ? "" : `{${parts.join(",")}}`;
}

export function head(name: string, type: "counter" | "gauge" | "histogram", help: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

export function family(name: string, type: "counter" | "gauge", help: string, value: string): string {
  return `${head(name, type, help)}${name} ${value}\n\n`;
}

export function counter(name: string, help: string, value: number): string {
  return family(name, "counter", help, value.toFixed(0));
}

export function gauge(name: string, help: string, value: number): string {
  return family(name, "gauge", help, value.toFixed(0));
}

/** A family with a sample for each row; nothing without rows. */
export function gauges(name: string, help: string, rows: readonly (readonly [Labels, number | string])[]): string {
  if (rows.length === 0) return "";
  return `${head(name, "gauge", help)}${
    rows.map(([labels, value]) => `${name}${labelText(labels)} ${value}\n`).join("")
  }\n`;
}

/** A histogram for each row; nothing without rows. Durations are in seconds. */
export function histograms(name: string, help: string, rows: readonly (readonly [Labels, LatencyHistogram])[]): string {
  if (rows.length === 0) return "";
  return `${head(name, "histogram", help)}${
    rows.map(([labels, latency]) => samples(name, labels, latency)).join("")
  }\n`;
}

function samples(name: string, labels: Labels, latency: LatencyHistogram): string {
  let text = "";
  let below = 0;
  latency.boundsMs.forEach((boundMs, index) => {
    below += latency.counts[index]!;
    text += `${name}_bucket${labelText({ ...labels, le: boundMs / 1_000 })} ${below}\n`;
  });
  const own = labelText(labels);
  return `${text}${name}_bucket${labelText({ ...labels, le: "+Inf" })} ${latency.count}\n` +
    `${name}_sum${own} ${latency.sumMs / 1_000}\n${name}_count${own} ${latency.count}\n`;
}
