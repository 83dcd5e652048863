/** The seeds' commands as their users type them: `scripts/` has what is typed and what must come. */
import { deepTest } from "../test_size.ts";
import { runScript } from "./script_run.ts";
import { ownKind } from "./sentinel_command.ts";

deepTest("the quick start", () => runScript("quick_start", ownKind));
deepTest("a restart keeps the broker's data", () => runScript("restart", ownKind));
deepTest(
  "what is refused, with which words and exit code",
  () => runScript("refusals", ownKind),
);
