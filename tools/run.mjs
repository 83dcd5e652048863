/** The entry point of every npm script. Installs missing dependencies and then runs the requested command. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { compile } from "./compile.mjs";
import { crash } from "./crash.mjs";
import { buildDashboard, captureScreenshot } from "./dashboard.mjs";
import { faults } from "./faults.mjs";
import { runInForeground } from "./foreground.mjs";
import { fuzz } from "./fuzz.mjs";
import { runInterop } from "./interop.mjs";
import { mutants } from "./mutants.mjs";
import { buildPackage } from "./package.mjs";
import { BUN, DENO, ROOT } from "./paths.mjs";
import { release } from "./release.mjs";
import { setUp } from "./setup.mjs";
import { simulate } from "./simulate.mjs";
import { bench, start } from "./start.mjs";
import { runChecks, runTests } from "./test.mjs";

const COMMANDS = {
  start,
  bench,
  simulate,
  crash,
  faults,
  fuzz,
  mutants,
  compile: () => process.exit(compile()),
  dashboard: ([option]) => process.exit(option === "--picture" ? captureScreenshot() : buildDashboard()),
  docs: () => runInForeground(BUN, [join(ROOT, "tools/docs/main.ts")]),
  package: () => console.log(buildPackage()),
  release: () => process.exit(release()),
  test: async (args) => process.exit(await runTests("quick", args)),
  "test:deep": async (args) => process.exit(await runTests("deep", args)),
  "test:release": async (args) => process.exit(await runTests("release", args)),
  "test:interop": async (args) => process.exit(await runInterop(args)),
  check: async () => process.exit(await runChecks()),
  format: () => process.exit(spawnSync(DENO, ["fmt", "--quiet"], { cwd: ROOT, stdio: "inherit" }).status ?? 1),
};

const [name = "", ...args] = process.argv.slice(2);
if (!Object.hasOwn(COMMANDS, name)) {
  console.error(`Usage: node tools/run.mjs ${Object.keys(COMMANDS).join("|")} [arguments]`);
  process.exit(2);
}
await setUp();
await COMMANDS[name](args);
