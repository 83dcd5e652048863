/** Formats measurements as lines of JSON or as a table for the terminal. */
import type { Measurement } from "./measurement.ts";
import type { Machine } from "./machine.ts";

/** A measurement and the environment in which it was taken: one line of a results file. */
export interface Result extends Measurement {
  readonly runtime: string;
  readonly commit: string;
  readonly machine: string;
}

export function resultOf(figure: Measurement, machine: Machine): Result {
  return { ...figure, runtime: machine.runtime, commit: machine.commit, machine: machine.description };
}

/** Rounds to four significant digits. Further digits would only show noise. */
export function rounded(value: number): number {
  return Number(value.toPrecision(4));
}

/** Formats a result for `--json`, with the fields in a fixed order. */
export function jsonLine(result: Result): string {
  const { workload, figure, value, unit, beside, besideValue, ratio, runtime, commit } = result;
  return JSON.stringify({
    workload,
    figure,
    value: rounded(value),
    unit,
    beside,
    besideValue: besideValue === null ? null : rounded(besideValue),
    ratio: ratio === null ? null : rounded(ratio),
    runtime,
    commit,
  });
}

const COLUMNS = [
  "workload",
  "figure",
  "value",
  "unit",
  "baseline",
  "baseline value",
  "ratio",
  "rounds",
  "target",
] as const;
const RIGHT: ReadonlySet<string> = new Set(["value", "baseline value", "ratio"]);

function cells(figure: Measurement): string[] {
  const { besideValue, ratio, ratioRange } = figure;
  return [
    figure.workload,
    figure.figure,
    grouped(figure.value),
    figure.unit,
    figure.beside ?? "",
    besideValue === null ? "" : grouped(besideValue),
    ratio === null ? "" : ratio.toFixed(2),
    ratioRange === null ? "" : `${ratioRange[0].toFixed(2)}–${ratioRange[1].toFixed(2)}`,
    figure.target,
  ];
}

/** Formats four significant digits with thousands separators, such as `41,000` or `8.317`. */
function grouped(value: number): string {
  return rounded(value).toLocaleString("en-US", { maximumFractionDigits: 3 });
}

/** Returns the header row and one row per measurement, with each column padded to its widest cell. */
function alignedRows(measurements: readonly string[][]): string[][] {
  const rows = [[...COLUMNS], ...measurements];
  const widths = COLUMNS.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  return rows.map((row) =>
    row.map((cell, column) =>
      RIGHT.has(COLUMNS[column]!) ? cell.padStart(widths[column]!) : cell.padEnd(widths[column]!)
    )
  );
}

export function textTable(measurements: readonly Measurement[]): string {
  return alignedRows(measurements.map(cells)).map((row) => row.join("  ").trimEnd()).join("\n");
}
