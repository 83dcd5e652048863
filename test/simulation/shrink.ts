/**
 * Shrinks a failing run by removing everything that its violation does not depend on: first entire fault types, then
 * the time after the violation's cause, then individual decisions, in chunks that halve in size down to one.
 */
import type { RunOutcome } from "./run_script.ts";
import type { Script } from "./script.ts";

/** The default limit on the number of runs during shrinking. */
const RUNS_MAX = 400;

/** The smallest failing script that was found, and its outcome. */
export interface Shrunk {
  readonly script: Script;
  readonly outcome: RunOutcome;
}

export async function shrink(
  script: Script,
  outcome: RunOutcome,
  run: (script: Script) => Promise<RunOutcome>,
  runsMax = RUNS_MAX,
): Promise<Shrunk> {
  const target = nameOf(outcome);
  let runs = 0;
  let best: Shrunk = { script, outcome };
  /** Runs a modified script, and keeps it if it violates the same invariant. */
  const tryChange = async (change: Partial<Script>): Promise<boolean> => {
    if (runs >= runsMax) return false;
    runs += 1;
    const candidate = { ...best.script, ...change };
    const tried = await run(candidate);
    if (nameOf(tried) !== target) return false;
    best = { script: candidate, outcome: tried };
    return true;
  };
  for (const fault of outcome.faults) await tryChange({ faultsOff: [...best.script.faultsOff, fault] });
  for (let low = 0, high = best.outcome.events; high - low > Math.max(50, high >> 6);) {
    const middle = (low + high) >>> 1;
    if (await tryChange({ eventsMax: middle })) high = middle;
    else low = middle;
  }
  let size = Math.max(1, best.outcome.decisions.size >>> 1);
  while (runs < runsMax) {
    // Try the newest decisions first, because late decisions depend on early ones and rarely the reverse.
    const decisions = [...best.outcome.decisions.keys()].reverse();
    let hasShrunk = false;
    for (let at = 0; at < decisions.length; at += size) {
      const part = decisions.slice(at, at + size).filter((each) => best.outcome.decisions.has(each));
      if (part.length > 0 && await tryChange({ skipped: [...best.script.skipped, ...part] })) hasShrunk = true;
    }
    if (size === 1 && !hasShrunk) break;
    size = Math.max(1, size >>> 1);
  }
  return best;
}

/** Two violations are considered equal if they break the same invariant. */
function nameOf({ violation }: RunOutcome): string | null {
  if (violation === null) return null;
  return "invariant" in violation ? String(violation.invariant) : violation.name;
}
