/**
 * The entry point for `deno test`. It imports every test file listed after `--` into one program. Otherwise Deno would
 * reload the entire broker for each file, which takes longer than most tests.
 */
import process from "node:process";
import { pathToFileURL } from "node:url";

for (const path of process.argv.slice(2)) await import(pathToFileURL(path).href);
