import { parseArgs } from "node:util";

/** The parsed command line of `npm run bench`. */
export interface BenchArguments {
  readonly workloads: readonly string[];
  readonly isSmoke: boolean;
  readonly isShort: boolean;
  readonly isJson: boolean;
  /** The path of another Sentinel binary to compare with. */
  readonly baselinePath: string | null;
  /** The file to which results are appended, one line of JSON each. */
  readonly outPath: string | null;
  /** Merge this file into `bench/results.jsonl` and regenerate the page and charts, without running a workload. */
  readonly tablePath: string | null;
}

/** Parses the command line, or returns an error message. `all` selects every workload that is not in `except`. */
export function parseBenchArguments(
  args: readonly string[],
  names: readonly string[],
  except: readonly string[],
): BenchArguments | { readonly error: string } {
  let parsed;
  try {
    parsed = parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        smoke: { type: "boolean", default: false },
        short: { type: "boolean", default: false },
        baseline: { type: "string" },
        json: { type: "boolean", default: false },
        out: { type: "string" },
        table: { type: "string" },
      },
    });
  } catch (thrown) {
    return { error: thrown instanceof Error ? thrown.message : String(thrown) };
  }
  const { values, positionals } = parsed;
  const unknown = positionals.filter((name) => name !== "all" && !names.includes(name));
  if (unknown.length > 0) return { error: `Unknown workload: ${unknown.join(", ")}` };
  let workloads: readonly string[] = positionals;
  if (positionals.includes("all")) workloads = names.filter((name) => !except.includes(name));
  else if (positionals.length === 0 && values.smoke === true) workloads = names;
  return {
    workloads,
    isSmoke: values.smoke === true,
    isShort: values.short === true,
    isJson: values.json === true,
    baselinePath: values.baseline ?? null,
    outPath: values.out ?? null,
    tablePath: values.table ?? null,
  };
}
