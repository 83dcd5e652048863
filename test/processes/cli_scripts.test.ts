/** Runs the CLI sessions in `scripts/`, which list commands and their expected output. */
import { deepTest } from "../test_size.ts";
import { runScript } from "./script_run.ts";
import { ownKind } from "./sentinel_command.ts";

deepTest("CLI script: quick start", () => runScript("quick_start", ownKind));
deepTest("CLI script: data survives a restart", () => runScript("restart", ownKind));
deepTest(
  "CLI script: error messages and exit codes",
  () => runScript("errors", ownKind),
);
