/** Verifies Raft's election and commit rules. Each script demonstrates one rule; `scripts/README.md` lists them. */
import { runScripts } from "../scripts/run_scripts.ts";
import { ScriptInterpreter } from "./script_interpreter.ts";

runScripts("../raft/scripts", () => {
  const interpreter = new ScriptInterpreter();
  return (command, words) => interpreter.run(command, words);
});
