import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { currentRuntime } from "./current.ts";

const CHILD = fileURLToPath(new URL("./terminal_child.ts", import.meta.url));

/** Removes any `SENTINEL_*` variables inherited from the test environment. */
function withoutSentinelVariables(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(environment).filter(([name]) => !name.startsWith("SENTINEL_")));
}

function start(work: string): { child: ChildProcess; error: () => string; declared: (text: string) => Promise<void> } {
  const before = currentRuntime === "deno" ? ["run", "-A", "--no-check"] : [];
  const child = spawn(process.execPath, [...before, CHILD, work], {
    stdio: ["pipe", "pipe", "pipe"],
    env: { ...withoutSentinelVariables(process.env), SENTINEL_PORT: "1", OTHER: "2" },
  });
  let error = "";
  let onText: () => void = () => {};
  child.stderr!.on("data", (chunk) => {
    error += String(chunk);
    onText();
  });
  const declared = async (text: string): Promise<void> => {
    while (!error.includes(text)) await new Promise<void>((resolve) => onText = resolve);
  };
  return { child, error: () => error, declared };
}

test("Terminal copies standard input to standard output byte for byte", { timeout: HANG_MS_MAX }, async () => {
  const { child } = start("copy");
  const bytes = Buffer.from(Uint8Array.from({ length: 1_000_000 }, (_, at) => Math.imul(at, 2654435761) >>> 24));
  const chunks: Uint8Array[] = [];
  child.stdout!.on("data", (chunk) => chunks.push(chunk));
  child.stdin!.end(bytes);
  await once(child, "close");
  assert.equal(Buffer.compare(Buffer.concat(chunks), bytes), 0);
});

test("writeOut() waits for a slow reader and returns false on EPIPE", { timeout: HANG_MS_MAX }, async () => {
  const { child, error, declared } = start("flood");
  await declared("wrote 16384\n");
  // Nothing reads the pipe, so writes stop once it is full.
  for (let before = "", same = 0; same < 20; same = error() === before ? same + 1 : 0) {
    before = error();
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  assert.ok(!error().includes("wrote 1064960\n"), "more than 1 MiB was written without being read");
  child.stdout!.destroy();
  await declared("reader gone");
  const [code] = await once(child, "close");
  assert.equal(code, 0);
});

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  test(
    `onStop() handles ${signal} instead of exiting, and only SENTINEL_ variables are visible`,
    { timeout: HANG_MS_MAX },
    async () => {
      const { child, error, declared } = start("signal");
      await declared("\n");
      assert.equal(error(), `ready [["SENTINEL_PORT","1"]] false ${child.pid}\n`);
      // With `child.kill`, Deno would report the child as killed regardless of how it exits.
      process.kill(child.pid!, signal);
      const [code] = await once(child, "close");
      assert.equal(code, 0);
      assert.match(error(), new RegExp(`got ${signal}`));
    },
  );
}

test("exitNow() exits with the given code", { timeout: HANG_MS_MAX }, async () => {
  const [code] = await once(start("exit").child, "close");
  assert.equal(code, 7);
});
