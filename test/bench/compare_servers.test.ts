import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { compareServers } from "../../bench/compare_servers.ts";
import type { ServerProcess } from "../../bench/server_process.ts";
import type { BenchContext } from "../../bench/workload.ts";
import { currentPlatform } from "../adapters/current.ts";

/** Returns a stub server that points at this process, and a client that does no I/O. */
function stubServer(): {
  readonly server: ServerProcess;
  readonly clients: { exchange(): Promise<void>; close(): void }[];
  closed: number;
} {
  const stub = {
    closed: 0,
    server: { addresses: {}, processId: process.pid, stop: () => Promise.resolve(), kill: () => Promise.resolve() },
    clients: [{
      exchange: () => new Promise<void>((resolve) => void setTimeout(resolve, 1)),
      close: () => void (stub.closed += 1),
    }],
  };
  return stub;
}

const context = (): BenchContext => ({
  platform: currentPlatform({ memory: true }),
  runtime: "bun",
  isSmoke: true,
  isShort: false,
  baselinePath: null,
  directory: "/nowhere",
  progress: () => {},
});
// The record count is a power of two, so that scaling by it adds no rounding error to the ratio.
const NAMES = { workload: "w", prefix: "single_", beside: "nothing", records: 8 };

test("compareServers() reports records per second relative to the baseline and closes all clients", async () => {
  const baseline = stubServer();
  const subject = stubServer();
  const measurements = await compareServers(
    context(),
    { ...NAMES, target: { of: "ratio", atLeast: 0.000_001 } },
    baseline,
    subject,
  );
  const rate = measurements[0]!;
  assert.equal(rate.figure, "single_records_per_s");
  assert.equal(rate.ratio, rate.value / rate.besideValue!);
  assert.equal(rate.target, "ratio ≥ 0.000001: yes");
  for (const cost of measurements.slice(1)) assert.equal(cost.figure, "single_server_us_per_record");
  assert.deepEqual([baseline.closed, subject.closed], [1, 1]);
});

test("compareServers() closes all clients when a request fails", async () => {
  const baseline = stubServer();
  const subject = stubServer();
  subject.clients[0]!.exchange = () => Promise.reject(new Error("request failed"));
  await assert.rejects(compareServers(context(), NAMES, baseline, subject), /request failed/);
  assert.deepEqual([baseline.closed, subject.closed], [1, 1]);
});
