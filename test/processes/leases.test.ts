/** Tests leases with a curl-based worker while the broker is killed. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { bySize, deepTest } from "../test_size.ts";
import { type BrokerProcess, startBroker } from "./broker_process.ts";

const RECORDS = bySize(20, 120, 600);
const KILLS = bySize(1, 3, 6);
const run = promisify(execFile);

// deno-lint-ignore no-explicit-any
type Body = any;

/** Returns the response body, or null if the request failed. */
async function curl(url: string, body: object): Promise<Body> {
  const json = ["-H", "content-type: application/json", "-d", JSON.stringify(body)];
  try {
    const { stdout } = await run("curl", ["-sS", "--fail-with-body", "--max-time", "60", url, ...json]);
    return JSON.parse(stdout);
  } catch {
    return null;
  }
}

/** Long enough that a lease never expires on a busy host. */
const LEASE_MS = 600_000;

for (const mode of ["ordered", "share"]) {
  deepTest(
    `leases (${mode}) deliver each record once to a curl worker through ${KILLS} broker kills`,
    async () => {
      await using directory = await createTemporaryDirectory();
      let broker: BrokerProcess = await startBroker({ dataPath: directory.path });
      const done = new Set<number>();
      try {
        const records = Array.from({ length: RECORDS }, (_, value) => ({ value }));
        assert.ok(await curl(`${broker.http}/v1/topics/work/records`, { records }) !== null);
        for (let kills = 0; done.size < RECORDS;) {
          const request = { topics: ["work"], mode, max: 5, leaseMs: LEASE_MS, wait: 25 };
          const { leases } = await curl(`${broker.http}/v1/groups/curl/leases`, request);
          assert.ok(leases.length > 0, `${done.size} of ${RECORDS} records were done, and no more come`);
          for (const { lease, records: given } of leases) {
            for (const { offset } of given) {
              assert.ok(!done.has(offset), `record ${offset} comes again after it was done`);
            }
            const response = curl(`${broker.http}/v1/groups/curl/ack`, { acks: [{ lease }] });
            if (kills < KILLS && done.size >= (RECORDS * (kills + 1)) / (KILLS + 2)) {
              kills += 1;
              await broker.kill();
            }
            if (await response === null) {
              broker = await startBroker({ dataPath: directory.path });
              // The lease survives the restart, and so does an acknowledgment whose response was lost.
              const [again] = (await curl(`${broker.http}/v1/groups/curl/ack`, { acks: [{ lease }] })).results;
              assert.equal(again.ok, true, JSON.stringify(again));
            } else if (broker.hasExited) {
              broker = await startBroker({ dataPath: directory.path });
            }
            for (const { offset } of given) done.add(offset);
          }
        }
        const more = await curl(`${broker.http}/v1/groups/curl/leases`, { topics: ["work"], mode });
        assert.deepEqual(more, { leases: [] });
      } finally {
        await broker.kill();
      }
    },
  );
}
