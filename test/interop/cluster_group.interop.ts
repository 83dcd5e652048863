/** Verifies that librdkafka consumers keep sharing a consumer group while its coordinators are killed. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { GROUP, killCoordinators, SESSION_MS, TOPIC } from "../processes/coordinator_kills.ts";
import { cacheDirectory, CannotRun, debianProgram } from "./suite.mjs";

const SETTINGS = [
  "auto.offset.reset=earliest",
  "auto.commit.interval.ms=100",
  "heartbeat.interval.ms=100",
  `session.timeout.ms=${SESSION_MS}`,
  "reconnect.backoff.max.ms=200",
];

try {
  const kcat = debianProgram(cacheDirectory(), "kcat", ["kcat", "librdkafka1", "libyajl2"]);
  await killCoordinators(async (addresses, onRead) => {
    const args = ["-b", addresses.join(","), "-G", GROUP, "-E", "-q", "-u", "-f", "%p %s\\n"];
    const settings = SETTINGS.flatMap((setting) => ["-X", setting]);
    const child = spawn(kcat.command, [...args, ...settings, TOPIC], {
      env: kcat.env,
      stdio: ["ignore", "pipe", "inherit"],
    });
    createInterface(child.stdout).on("line", (line) => {
      const at = line.indexOf(" ");
      onRead(Number(line.slice(0, at)), line.slice(at + 1));
    });
    const exited = once(child, "close");
    return {
      async [Symbol.asyncDispose]() {
        child.kill("SIGTERM");
        await exited;
      },
    };
  });
  console.log("1 passed, 0 failed");
} catch (thrown) {
  if (!(thrown instanceof CannotRun)) throw thrown;
  console.log(`cannot run: ${thrown.message}`);
}
process.exit(0);
