/** Verifies compatibility with aiokafka, the Kafka client for asyncio. */
import { join } from "node:path";
import { ROOT } from "../../tools/paths.mjs";
import { CODECS } from "../clients/checks.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { runSuite } from "./suite.mjs";

const VERSION = "0.14.0";

await runSuite("aiokafka", {
  prepare: (cache) => ({ version: VERSION, env: pythonEnvironment(cache, `aiokafka[lz4,snappy,zstd]==${VERSION}`) }),
  run: (clientRun, address, { env }) =>
    clientRun.program("python3", [join(ROOT, "test/interop/programs/aiokafka_checks.py"), address], { env }),
  codecs: Object.fromEntries(CODECS.map((codec) => [`aiokafka-codec-${codec}`, codec])),
});
