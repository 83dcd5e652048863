/** Verifies the consumer group routes, and that their committed offsets match what other protocols report. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connectNative } from "../../src/client/native/native_client.ts";
import { metricOf, startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";

async function open() {
  const platform = currentPlatform({ memory: true });
  const broker = await startTestBroker(platform, { partitions: 2 });
  const request = async (path: string, init?: RequestInit) => {
    const response = await fetch(broker.http + path, init);
    // deno-lint-ignore no-explicit-any
    return { status: response.status, body: await response.json() as any };
  };
  const put = (path: string, body: unknown) =>
    request(path, { method: "PUT", body: JSON.stringify(body), headers: { "content-type": "application/json" } });
  await request("/v1/topics/t", { method: "PUT" });
  await request("/v1/topics/t/records", {
    method: "POST",
    body: JSON.stringify({ records: [1, 2, 3].map((value) => ({ value, partition: 1 })) }),
    headers: { "content-type": "application/json" },
  });
  const [host = "", port = ""] = broker.kafka.split(":");
  const client = await connectNative(platform.network, platform.clock, { host, port: Number(port) });
  const close = async () => {
    client.close();
    await broker.stop();
  };
  return { http: broker.http, request, put, client, [Symbol.asyncDispose]: close };
}

test("group offsets can be committed and fetched, and report lag", async () => {
  await using fixture = await open();
  const { http, request, put, client } = fixture;
  assert.equal((await request("/v1/groups/g/offsets")).status, 404);
  const response = await put("/v1/groups/g/offsets", {
    offsets: [{ topic: "t", partition: 1, offset: 1, metadata: "here" }],
  });
  assert.equal(response.status, 200, JSON.stringify(response.body));
  const [entry] = response.body.offsets;
  assert.equal(typeof entry.timestamp, "number");
  const { timestamp: _, advancedAt: __, lagMs: ___, ...rest } = entry;
  assert.deepEqual(rest, { topic: "t", partition: 1, offset: 1, metadata: "here", end: 3, lag: 2 });
  assert.equal(response.body.state, "Empty");
  const [committed] = await client.groups.committed("g");
  assert.deepEqual(committed, {
    topic: "t",
    partition: 1,
    offset: 1,
    leaderEpoch: -1,
    metadata: "here",
    advancedMs: entry.advancedAt,
  });
  await client.groups.commit("g", [{ topic: "t", partition: 0, offset: 0 }]);
  const shown = await request("/v1/groups/g/offsets?topic=t");
  assert.deepEqual(shown.body.offsets.map((each: { partition: number; lag: number }) => [each.partition, each.lag]), [[
    0,
    0,
  ], [1, 2]]);
  const labels = '{group="g",topic="t",partition="1"}';
  assert.equal(await metricOf(http, `sentinel_group_lag${labels}`), 2);
  assert.equal(await metricOf(http, `sentinel_group_committed_offset${labels}`), 1);
});

test("GET /v1/groups pages through groups by name, with members and lag", async () => {
  await using fixture = await open();
  const { request, put, client } = fixture;
  assert.deepEqual((await request("/v1/groups")).body, { groups: [] });
  for (const group of ["b", "a", "c ä"]) {
    await put(`/v1/groups/${encodeURIComponent(group)}/offsets`, {
      offsets: [{ topic: "t", partition: 1, offset: 1 }],
    });
  }
  const joined = await client.groups.join({
    group: "a",
    topics: ["t"],
    sessionTimeoutMs: 10_000,
    rebalanceTimeoutMs: 10_000,
  });
  const { groups, nextPageToken } = (await request("/v1/groups?limit=2")).body;
  const { advancedAt, ...first } = groups[0];
  assert.ok(advancedAt > 0);
  assert.deepEqual(first, {
    group: "a",
    type: "classic",
    state: "CompletingRebalance",
    protocolType: "consumer",
    members: 1,
    topics: ["t"],
    lag: 2,
  });
  const rest = (await request(`/v1/groups?limit=1&pageToken=${nextPageToken}`)).body;
  assert.deepEqual(rest.groups.map(({ group }: { group: string }) => group), ["c ä"]);
  assert.equal("nextPageToken" in rest, false);
  assert.equal((await request("/v1/groups?limit=1001")).status, 422);
  assert.equal((await request("/v1/groups?pageToken=x!")).status, 422);

  const partitions = [{ topic: "t", partition: 0 }, { topic: "t", partition: 1 }];
  const { memberId, generation } = joined;
  await client.groups.sync({ group: "a", memberId, generation }, new Map([[memberId, partitions]]));
  const shown = (await request("/v1/groups/a")).body;
  assert.equal(shown.state, "Stable");
  const [member] = shown.members;
  assert.deepEqual(member, { ...member, memberId, host: "127.0.0.1", partitions, advancedAt });
  assert.equal((await request("/v1/groups/nobody")).status, 404);
});

test("group offsets report time lag, and recommitting the same offset does not count as progress", async () => {
  await using fixture = await open();
  const { request, put } = fixture;
  const commit = async (offset: number) => {
    const { body } = await put("/v1/groups/g/offsets", { offsets: [{ topic: "t", partition: 1, offset }] });
    return body.offsets[0];
  };
  const first = await commit(1);
  assert.ok(first.lagMs >= 0 && first.lagMs < 600_000);
  assert.equal(first.advancedAt, first.timestamp);
  let again = await commit(1);
  while (again.timestamp === first.timestamp) again = await commit(1);
  assert.equal(again.advancedAt, first.advancedAt);
  const last = await commit(3);
  assert.equal(last.advancedAt, last.timestamp);
  assert.deepEqual([last.lag, last.lagMs], [0, 0]);
  assert.equal((await request("/v1/groups/g/offsets?topic=other")).body.offsets.length, 0);
});

test("PUT group offsets rejects the entire request if one offset is invalid", async () => {
  await using fixture = await open();
  const { request, put } = fixture;
  const good = { topic: "t", partition: 0, offset: 0 };
  for (
    const [bad, status, code, pointer] of [
      [{ topic: "t", partition: 2, offset: 0 }, 404, "unknown_partition", "/offsets/1"],
      [{ topic: "nothing", partition: 0, offset: 0 }, 404, "unknown_partition", "/offsets/1"],
      [{ ...good, metadata: "m".repeat(4_097) }, 413, "offset_metadata_too_large", "/offsets/1/metadata"],
      [{ ...good, offset: -7 }, 422, "invalid_parameter", "/offsets/1/offset"],
      [{ ...good, metadata: "\ud800" }, 422, "invalid_parameter", "/offsets/1/metadata"],
      [{ ...good, more: 1 }, 422, "invalid_parameter", "/offsets/1"],
    ] as const
  ) {
    const { status: actualStatus, body } = await put("/v1/groups/g/offsets", { offsets: [good, bad] });
    assert.deepEqual([actualStatus, body.code, body.errors[0].pointer], [status, code, pointer]);
  }
  assert.equal((await request("/v1/groups/g/offsets")).status, 404);
  assert.equal(
    (await put(`/v1/groups/${"x".repeat(1_025)}/offsets`, { offsets: [good] })).body.code,
    "invalid_group_id",
  );
});

test("PUT group offsets returns group_not_empty while the group has members", async () => {
  await using fixture = await open();
  const { put, client } = fixture;
  const joined = await client.groups.join({
    group: "g",
    topics: ["t"],
    sessionTimeoutMs: 10_000,
    rebalanceTimeoutMs: 10_000,
  });
  await client.groups.sync({ group: "g", memberId: joined.memberId, generation: joined.generation });
  const rejected = await put("/v1/groups/g/offsets", { offsets: [{ topic: "t", partition: 0, offset: 0 }] });
  assert.deepEqual([rejected.status, rejected.body.code], [409, "group_not_empty"]);
});
