/** Verifies compatibility with rskafka, the pure-Rust Kafka client. */
import { CODECS } from "../clients/checks.mjs";
import { buildRustProgram } from "./rust_program.mjs";
import { runSuite } from "./suite.mjs";

await runSuite("rskafka", {
  prepare: buildRustProgram,
  run: (clientRun, address, { program }) => clientRun.program(program, [address]),
  codecs: Object.fromEntries(CODECS.map((codec) => [`rskafka-codec-${codec}`, codec])),
});
