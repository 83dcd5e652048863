/** Verifies compatibility with kafka-python, the pure-Python Kafka client. */
import { join } from "node:path";
import { ROOT } from "../../tools/paths.mjs";
import { CODECS } from "../clients/checks.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { runSuite } from "./suite.mjs";

const VERSION = "3.0.12";
const CODEC_PACKAGES = ["lz4==4.4.5", "python-snappy==0.7.3", "zstandard==0.26.0"];

await runSuite("kafka-python", {
  prepare: (cache) => ({ version: VERSION, env: pythonEnvironment(cache, `kafka-python==${VERSION}`, CODEC_PACKAGES) }),
  run: (clientRun, address, { env }) =>
    clientRun.program("python3", [join(ROOT, "test/interop/programs/kafka_python_checks.py"), address], { env }),
  codecs: Object.fromEntries(CODECS.map((codec) => [`kafka-python-codec-${codec}`, codec])),
});
