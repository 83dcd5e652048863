import assert from "node:assert/strict";
import { test } from "node:test";
import { settingsWith } from "../../src/base/settings.ts";
import { PlatformError, type PlatformErrorCode } from "../../src/base/errors.ts";
import { DiskErrorLogger } from "../../src/server/disk_error_logger.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

test("DiskErrorLogger logs a full disk once, and again after a recovery", () => {
  const clock = new ManualClock();
  const lines: string[] = [];
  const writes = new DiskErrorLogger(clock, (level, message) => lines.push(`${level} ${message}`));
  const full = new PlatformError("no_space", "write", "/data/orders-0/0.log");
  const expected = "error Rejecting produce requests until disk space or file descriptors are available: " +
    "Cannot write /data/orders-0/0.log: no space";
  writes.onSuccess();
  for (let count = 0; count < 3; count++) {
    writes.onFailure(full);
    // A small write can still succeed.
    writes.onSuccess();
    clock.advance(9_999);
  }
  assert.deepEqual(lines, [expected]);
  clock.advance(1);
  writes.onSuccess();
  writes.onSuccess();
  writes.onFailure(full);
  assert.deepEqual(lines, [expected, "info Disk writes recovered; accepting produce requests", expected]);
});

async function linesOf(code: PlatformErrorCode, operation: "write" | "sync"): Promise<string[]> {
  const disk = new FaultyDisk();
  const lines: string[] = [];
  const settings = settingsWith({ data: "/data", port: 0, httpPort: 0 });
  const log = (_level: string, message: string) => void lines.push(message);
  const server = await startServer({ ...currentPlatform(), disk }, settings, { log });
  await server.broker.createTopic("orders");
  disk.before = (effect) => {
    const isHit = effect.operation === operation && effect.path.includes("orders-0") && effect.path.endsWith(".log");
    return isHit ? Promise.reject(new PlatformError(code, operation, effect.path)) : Promise.resolve();
  };
  const record = { key: null, value: new Uint8Array(3), headers: [] };
  const [outcome] = await server.broker.produceRecords("orders", [{ record }], { acks: "all" });
  assert.equal(outcome!.ok, false);
  await server.stop(1_000);
  return lines;
}

test("server logs why records could not be stored", async () => {
  const [full] = await linesOf("no_space", "write");
  assert.match(full!, /^Rejecting produce requests .*: Cannot write \/data\/orders-0\/.*: no space$/);
  const [failed] = await linesOf("io", "sync");
  assert.match(failed!, /^Disk error; .* may reject writes .*: Cannot sync \/data\/orders-0\/.*: io$/);
});
