/** The format of `bench/results.jsonl` and of the files that `--out` writes: one result per line, as JSON. */
import { spawnSync } from "node:child_process";
import { totalmem } from "node:os";
import { type Result, rounded } from "../report.ts";
import { ROOT } from "../runtime.ts";

export interface RecordedResult extends Result {
  /** The day of the measurement in UTC, as `YYYY-MM-DD`. */
  readonly date: string;
  /** The machine's memory, file system and installed Java and Redis versions. Older results lack it. */
  readonly environment?: string;
  /** A sentence about this run that the page prints below its results. It is added to the file by hand. */
  readonly remark?: string;
}

export function parseResults(text: string): RecordedResult[] {
  return text.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line) as RecordedResult);
}

/** Formats results as lines, with numbers rounded to four significant digits. */
export function formatResults(results: readonly RecordedResult[]): string {
  const round = (_key: string, value: unknown) => typeof value === "number" ? rounded(value) : value;
  return results.map((result) => `${JSON.stringify(result, round)}\n`).join("");
}

/**
 * Replaces all stored results of each workload that was measured again on the same runtime (Bun or Deno, in any
 * version), and keeps the others. If `fresh` holds several runs of a workload, the last one wins.
 */
export function mergeResults(stored: readonly RecordedResult[], fresh: readonly RecordedResult[]): RecordedResult[] {
  const runOf = ({ workload, runtime }: Result) => `${runtime.split(" ")[0]} ${workload}`;
  const measured = new Set(fresh.map(runOf));
  const latest = new Map(fresh.map((result) => [`${runOf(result)} ${result.figure}`, result]));
  const merged = [...stored.filter((result) => !measured.has(runOf(result))), ...latest.values()];
  return merged.sort((left, right) => Number(runOf(left) > runOf(right)) - Number(runOf(left) < runOf(right)));
}

/** Adds today's date and a description of this machine's environment to results that were just measured. */
export function recordResults(results: readonly Result[]): RecordedResult[] {
  const date = new Date().toISOString().slice(0, 10);
  const parts = [
    `${Math.round(totalmem() / 2 ** 30)} GiB of memory`,
    findInOutput("", /^(\S+)\n$/, "findmnt", "--noheadings", "--output", "FSTYPE", "--target", ROOT),
    findInOutput("Java ", /^\S+ (\S+)/, "java", "--version"),
    findInOutput("Redis ", / v=(\S+)/, "redis-server", "--version"),
  ];
  const environment = parts.filter((part) => part !== null).join(", ");
  return results.map((result) => ({ ...result, date, environment }));
}

/** Returns `prefix` and the pattern's first group, or null if the program is not installed. */
function findInOutput(prefix: string, pattern: RegExp, program: string, ...args: string[]): string | null {
  const { error, stdout } = spawnSync(program, args, { encoding: "utf8" });
  const found = error === undefined ? pattern.exec(stdout)?.[1] : undefined;
  return found === undefined ? null : prefix + found;
}
