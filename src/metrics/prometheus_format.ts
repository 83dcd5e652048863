/**
 * Renders metric families in the Prometheus text format (version 0.0.4): HELP and TYPE lines, samples, and a blank
 * line.
 */
import type { LatencyHistogram } from "../partitions/counters.ts";

export type Labels = Readonly<Record<string, string | number>>;

/** Escapes a label value, so that a client-supplied name cannot terminate the quoted string or the line. */
export function escapeLabelValue(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}

export function formatLabels(labels: Labels): string {
  const parts = Object.entries(labels).map(([name, value]) => `${name}="${escapeLabelValue(String(value))}"`);
  return parts.length === 0 ? "" : `{${parts.join(",")}}`;
}

export function header(name: string, type: "counter" | "gauge" | "histogram", help: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

export function family(name: string, type: "counter" | "gauge", help: string, value: string): string {
  return `${header(name, type, help)}${name} ${value}\n\n`;
}

export function counter(name: string, help: string, value: number): string {
  return family(name, "counter", help, value.toFixed(0));
}

export function gauge(name: string, help: string, value: number): string {
  return family(name, "gauge", help, value.toFixed(0));
}

/** Renders a gauge family with one sample per row, or an empty string if there are no rows. */
export function gauges(name: string, help: string, rows: readonly (readonly [Labels, number | string])[]): string {
  if (rows.length === 0) return "";
  return `${header(name, "gauge", help)}${
    rows.map(([labels, value]) => `${name}${formatLabels(labels)} ${value}\n`).join("")
  }\n`;
}

/** Like `gauges`, for counters. */
export function counters(name: string, help: string, rows: readonly (readonly [Labels, number])[]): string {
  if (rows.length === 0) return "";
  const samples = rows.map(([labels, value]) => `${name}${formatLabels(labels)} ${value}\n`);
  return `${header(name, "counter", help)}${samples.join("")}\n`;
}

/** Renders one histogram per row, in seconds, or an empty string if there are no rows. */
export function histograms(name: string, help: string, rows: readonly (readonly [Labels, LatencyHistogram])[]): string {
  if (rows.length === 0) return "";
  return `${header(name, "histogram", help)}${
    rows.map(([labels, latency]) => samples(name, labels, latency)).join("")
  }\n`;
}

function samples(name: string, labels: Labels, latency: LatencyHistogram): string {
  let text = "";
  let cumulative = 0;
  latency.boundsMs.forEach((boundMs, index) => {
    cumulative += latency.counts[index]!;
    text += `${name}_bucket${formatLabels({ ...labels, le: boundMs / 1_000 })} ${cumulative}\n`;
  });
  const formattedLabels = formatLabels(labels);
  return `${text}${name}_bucket${formatLabels({ ...labels, le: "+Inf" })} ${latency.count}\n` +
    `${name}_sum${formattedLabels} ${latency.sumMs / 1_000}\n${name}_count${formattedLabels} ${latency.count}\n`;
}
