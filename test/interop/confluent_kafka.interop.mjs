/**
 * Verifies compatibility with confluent-kafka-python. This covers the latest librdkafka, which confluent-kafka-go,
 * -javascript and -dotnet also use.
 */
import { join } from "node:path";
import { ROOT } from "../../tools/paths.mjs";
import { CODECS } from "../clients/checks.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { install, runSuite } from "./suite.mjs";

const VERSION = "2.16.1";

await runSuite("confluent-kafka-python", {
  prepare(cache) {
    const env = pythonEnvironment(cache, `confluent-kafka==${VERSION}`);
    const code =
      "import confluent_kafka as c; print(c.version()[0] if isinstance(c.version(), tuple) else c.version(), " +
      "c.libversion()[0])";
    const [version, library] = install("python3", ["-c", code], { env }).trim().split(" ");
    return { version: `${version}, librdkafka ${library}`, env };
  },
  async run(clientRun, address, { env }) {
    await clientRun.program("python3", [join(ROOT, "test/interop/programs/confluent_kafka_checks.py"), address], {
      env,
    });
  },
  codecs: Object.fromEntries(CODECS.map((codec) => [`confluent-codec-${codec}`, codec])),
});
