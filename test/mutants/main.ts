/** `npm run mutants -- [--mutant PART_OF_NAME] [--seeds N]`: injects each mutant and reports what detects it. */
import process from "node:process";
import { parseArgs } from "node:util";
import { RUNS } from "../crash/runs.ts";
import { MUTANTS } from "./mutants.ts";
import type { Mutant } from "./mutant.ts";
import { findMutant } from "./run_mutant.ts";

/** Each mutant must be detected within this many seeds. */
const SEEDS_MAX = "500";
const CONTROL_SEEDS = 2;

const { values } = parseArgs({
  options: { mutant: { type: "string", default: "" }, seeds: { type: "string", default: SEEDS_MAX } },
});
/** A run without a mutant. A real bug would otherwise make every mutant look detected. */
const control: Mutant = { name: "none", edits: [], scenarios: RUNS.map(({ name }) => name) };
const bug = values.mutant === "" ? await findMutant(control, CONTROL_SEEDS) : null;
if (bug !== null) {
  console.log(`The unmodified source has a violation in seed ${bug.seeds} of ${bug.scenario}: ${bug.text}`);
  process.exit(1);
}
const chosen = MUTANTS.filter(({ name }) => name.includes(values.mutant));
let found = 0;
for (const mutant of chosen) {
  const finding = await findMutant(mutant, Number(values.seeds));
  if (finding === null) {
    console.log(`SURVIVED  ${mutant.name}: ${values.seeds} seeds of ${mutant.scenarios.join(", ")}`);
    continue;
  }
  found += 1;
  const { scenario, seeds, images, text } = finding;
  const effort = images === 0 ? `seed ${seeds}` : `seed ${seeds}, ${images} images`;
  console.log(`found     ${mutant.name}: ${scenario}, ${effort}: ${text.slice(0, 160)}`);
}
console.log(`${chosen.length} mutants, ${found} found`);
process.exit(found === chosen.length && found > 0 ? 0 : 1);
