/** Verifies compatibility with segmentio/kafka-go. */
import { CODECS } from "../clients/checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { runSuite } from "./suite.mjs";

await runSuite("segmentio/kafka-go", {
  prepare: (cache) => buildGoProgram(cache, "kafka_go", "github.com/segmentio/kafka-go"),
  run: (clientRun, address, { program }) => clientRun.program(program, [address]),
  codecs: Object.fromEntries(CODECS.map((codec) => [`kafka-go-codec-${codec}`, codec])),
});
