/** Verifies the worker's slots, renewal, timeouts and shutdown, against a scripted broker and a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { webPlatform } from "../../../adapters/web/platform.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { ClientError } from "../../../src/client/http/client_error.ts";
import type { Job, WorkOptions } from "../../../src/client/http/client_interface.ts";
import { HttpClient } from "../../../src/client/http/http_client.ts";
import { failureOf, NonRetryable, RETRY_DELAY_MS_MAX, RetryAfter } from "../../../src/client/http/job.ts";
import { jsonCodec } from "../../../src/client/http/json_codec.ts";
import { UPDATES_MAX } from "../../../src/client/http/lease_updater.ts";
import { POLL_RECORDS_MAX } from "../../../src/client/http/queue_worker.ts";
import { ManualClock } from "../../manual_clock.ts";

type Body = Record<string, object[]>;
const FENCED = { problem: { code: "lease_fenced", status: 409 } };

/** Uses only microtasks, so that one turn of the event loop runs the worker until it waits. */
function responseOf(document: object, status = 200): Response {
  const bytes = new TextEncoder().encode(JSON.stringify(document));
  return { status, headers: new Headers(), arrayBuffer: async () => bytes.buffer } as Response;
}

/** A worker whose handlers finish, and whose polls return, when the test says so. */
class Script {
  readonly clock = new ManualClock();
  readonly polls: { max: number; wait: number; respond(response: Response): void }[] = [];
  readonly jobs: (PromiseWithResolvers<void> & { job: Job })[] = [];
  readonly errors: unknown[] = [];
  readonly worker;
  isDone = false;
  onUpdate = (body: Body): Response | Promise<Response> =>
    responseOf({ results: Object.values(body).flat().map(() => ({ ok: true })) });
  readonly #updates: Body[] = [];

  constructor(options: WorkOptions = {}) {
    const fetch = (url: string, { body, signal }: RequestInit) =>
      new Promise<Response>((respond, reject) => {
        signal!.addEventListener("abort", () => reject(signal!.reason));
        const parsed = JSON.parse(new TextDecoder().decode(body as Uint8Array));
        if (url.endsWith("/leases")) return void this.polls.push({ ...parsed, respond });
        this.#updates.push(parsed);
        Promise.resolve(this.onUpdate(parsed)).then(respond, reject);
      });
    const client = new HttpClient("http://broker", {}, jsonCodec, { ...webPlatform, clock: this.clock, fetch });
    const onError = (error: unknown) => this.errors.push((error as ClientError).code ?? (error as Error).message);
    this.worker = client.queue("jobs").work((job) => {
      this.jobs.push({ job, ...Promise.withResolvers<void>() });
      return this.jobs.at(-1)!.promise;
    }, { onError, ...options });
    this.worker.done.then(() => this.isDone = true, () => {});
  }

  /** Responds to the open poll with the lease `L`, or with none. */
  async grant(offsets: number[], ordering = "none", value = "{}"): Promise<void> {
    const records = offsets.map((offset) => ({ partition: 0, offset, timestamp: 0, value, headers: [] }));
    const leases = offsets.length === 0 ? [] : [{ lease: "L", topic: "jobs", partition: 0, attempt: 1, records }];
    this.polls.shift()!.respond(responseOf({ ordering, visibilityTimeoutMs: 30_000, leases }));
    await this.advance(0);
  }

  /** Returns the bodies of the updates that were sent since the last call. */
  async updates(): Promise<Body[]> {
    await setImmediate();
    return this.#updates.splice(0);
  }

  async advance(ms: number): Promise<void> {
    await setImmediate();
    this.clock.advance(ms);
    await setImmediate();
  }
}

test("work acquires only as many jobs as it has free slots, and batches their acks", async () => {
  const script = new Script({ concurrency: 3 });
  assert.equal(script.polls[0]!.max, 3);
  await script.grant([0, 1, 2]);
  assert.deepEqual([script.jobs.map(({ job }) => job.id), script.polls.length], [
    ["jobs:0:0", "jobs:0:1", "jobs:0:2"],
    0,
  ]);
  script.jobs[0]!.resolve();
  script.jobs[2]!.resolve();
  assert.deepEqual(await script.updates(), [{ acks: [{ lease: "L", offsets: [0, 2] }] }]);
  assert.deepEqual(script.polls.map(({ max, wait }) => [max, wait]), [[2, 25]]);
});

test("work polls while an ack is in flight, but not while acks pile up", async () => {
  const script = new Script();
  script.onUpdate = () => new Promise(() => {});
  for (const offset of [0, 1, 2]) {
    await script.grant([offset]);
    script.jobs[offset]!.resolve();
    await script.advance(0);
  }
  assert.equal(script.polls.length, 0);
});

test("work renews a lease at a third of its duration until the job is finished", async () => {
  const script = new Script();
  await script.grant([0]);
  for (let count = 0; count < 6; count++) {
    await script.advance(10_000);
    // Without `ms`, a visibility timeout that was shortened meanwhile would end the lease before the next renewal.
    assert.deepEqual(await script.updates(), [{ extends: [{ lease: "L", ms: 30_000 }] }]);
  }
  script.jobs[0]!.resolve();
  await script.advance(20_000);
  assert.deepEqual([await script.updates(), script.errors], [[{ acks: [{ lease: "L", offsets: [0] }] }], []]);
});

test("work turns what a handler throws into a nack", async () => {
  const script = new Script({ concurrency: 3 });
  await script.grant([0, 1, 2]);
  [new Error("SMTP 451"), new RetryAfter(1.5, "busy"), new NonRetryable("gone")].forEach((error, at) =>
    script.jobs[at]!.reject(error)
  );
  assert.deepEqual(await script.updates(), [{
    nacks: [
      { lease: "L", offsets: [0], reason: "SMTP 451" },
      { lease: "L", offsets: [1], reason: "busy", delayMs: 2 },
      { lease: "L", offsets: [2], reason: "gone", deadLetter: true },
    ],
  }]);
  assert.deepEqual(script.errors, ["SMTP 451", "gone"]);
});

test("failureOf limits the reason to 1 KiB of valid UTF-8, whatever was thrown", () => {
  for (const thrown of [new Error("€".repeat(2_000)), "😀".repeat(500), undefined, Object.create(null)]) {
    const { reason } = failureOf(thrown);
    assert.ok(reason.isWellFormed() && new TextEncoder().encode(reason).length <= 1_024);
  }
});

test("work dead-letters a record that is not JSON without calling the handler", async () => {
  const script = new Script();
  await script.grant([0], "none", "plain text");
  const [{ nacks } = {} as Body] = await script.updates();
  assert.deepEqual([script.jobs.length, (nacks![0] as { deadLetter: boolean }).deadLetter], [0, true]);
});

test("work sends the other updates again if dead-lettering is denied", async () => {
  const script = new Script({ concurrency: 2 });
  const accept = script.onUpdate;
  script.onUpdate = (body) => "nacks" in body ? responseOf({ code: "forbidden_topic" }, 403) : accept(body);
  await script.grant([0, 1]);
  script.jobs[0]!.reject(new NonRetryable("gone"));
  script.jobs[1]!.resolve();
  assert.deepEqual((await script.updates())[1], { acks: [{ lease: "L", offsets: [1] }] });
  assert.deepEqual(script.errors, ["gone", "forbidden_topic"]);
});

for (
  const [cause, onUpdate] of Object.entries({
    "is rejected": () => responseOf({ results: [FENCED] }),
    "gets no response": () => new Promise<Response>(() => {}),
  })
) {
  test(`work aborts a job whose renewal ${cause}, and keeps its slot`, async () => {
    const script = new Script();
    script.onUpdate = onUpdate;
    await script.grant([0]);
    await script.advance(10_000);
    await script.advance(20_000);
    assert.deepEqual([script.jobs[0]!.job.signal.aborted, script.errors, script.polls], [true, ["lease_fenced"], []]);
    script.jobs[0]!.reject(new Error("aborted"));
    await script.advance(0);
    assert.deepEqual([script.errors.length, script.polls.length], [1, 1]);
  });
}

test("work nacks a job that exceeds timeoutMs, and ignores its later result", async () => {
  const script = new Script({ timeoutMs: 5_000 });
  await script.grant([0]);
  await script.advance(5_000);
  assert.deepEqual((await script.updates()).map(Object.keys), [["nacks"]]);
  assert.deepEqual([script.jobs[0]!.job.signal.aborted, script.errors, script.polls], [true, ["timed_out"], []]);
  script.jobs[0]!.resolve();
  assert.deepEqual([await script.updates(), script.polls.length], [[], 1]);
});

test("work reports a duplicate ack as a lost lease, unless it was retrying", async () => {
  for (const isRetry of [false, true]) {
    const script = new Script();
    const responses = isRetry ? [responseOf({ code: "not_leader" }, 503)] : [];
    script.onUpdate = () => responses.shift() ?? responseOf({ results: [{ ok: true, duplicate: true }] });
    await script.grant([0]);
    script.jobs[0]!.resolve();
    await script.advance(1_000);
    assert.deepEqual(script.errors, isRetry ? [] : ["lease_fenced"]);
  }
});

test("work runs an ordered lease sequentially, and releases the jobs after a failure", async () => {
  const script = new Script({ concurrency: 4 });
  await script.grant([0, 1, 2, 3], "partition");
  assert.deepEqual([script.jobs.length, script.polls[0]!.max], [1, 3]);
  script.jobs[0]!.resolve();
  await script.updates();
  script.jobs[1]!.reject(new Error("no"));
  assert.deepEqual(await script.updates(), [{
    nacks: [{ lease: "L", offsets: [1], reason: "no" }],
    releases: [{ lease: "L", offsets: [2, 3] }],
  }]);
  assert.equal(script.jobs.length, 2);
});

test("stop releases unstarted jobs and those of the last poll, and waits for running ones", async () => {
  const script = new Script({ concurrency: 2 });
  await script.grant([0, 1], "partition");
  void script.worker.stop();
  await script.grant([7], "partition");
  assert.deepEqual((await script.updates()).flatMap(({ releases }) => releases), [
    { lease: "L", offsets: [1] },
    { lease: "L", offsets: [7] },
  ]);
  assert.equal(script.isDone, false);
  script.jobs[0]!.resolve();
  assert.deepEqual(await script.updates(), [{ acks: [{ lease: "L", offsets: [0] }] }]);
  assert.deepEqual([script.isDone, script.jobs.length, script.clock.pending], [true, 1, 0]);
});

test("stop aborts and nacks jobs after graceMs, and gives up on an unresponsive broker", async () => {
  const stop = new AbortController();
  const script = new Script({ concurrency: 2, graceMs: 2_000, signal: stop.signal });
  script.onUpdate = () => new Promise(() => {});
  await script.grant([0]);
  stop.abort();
  await script.advance(1_999);
  assert.equal(script.jobs[0]!.job.signal.aborted, false);
  await script.advance(1);
  assert.deepEqual([script.jobs[0]!.job.signal.aborted, (await script.updates()).map(Object.keys)], [true, [[
    "nacks",
  ]]]);
  await script.advance(4_000);
  assert.deepEqual([script.isDone, script.clock.pending], [true, 0]);
});

test("work with drain stops only when a poll that began with no unfinished job is empty", async () => {
  const script = new Script({ concurrency: 2, drain: true });
  await script.grant([0], "key");
  script.jobs[0]!.resolve();
  await script.updates();
  await script.grant([]);
  assert.deepEqual([script.isDone, script.polls[0]!.wait], [false, 0]);
  await script.grant([]);
  assert.deepEqual([script.isDone, script.clock.pending], [true, 0]);
});

test("work fails if its first poll is rejected, but reports later errors and continues", async () => {
  const denied = () => responseOf({ code: "unauthenticated" }, 401);
  const first = new Script();
  first.polls.shift()!.respond(denied());
  await assert.rejects(first.worker.done, { code: "unauthenticated" });
  const later = new Script();
  await later.grant([]);
  later.polls.shift()!.respond(denied());
  await later.advance(1_000);
  assert.deepEqual([later.errors, later.polls.length], [["unauthenticated"], 1]);
});

test("work rejects invalid options at once, and its limits match the broker's", () => {
  for (const options of [{ concurrency: 0 }, { concurrency: NaN }, { timeoutMs: -1 }, { concurency: 2 }]) {
    assert.throws(() => new Script(options), { code: "invalid_parameter" });
  }
  assert.deepEqual(
    [POLL_RECORDS_MAX, UPDATES_MAX, RETRY_DELAY_MS_MAX],
    [LIMITS.leaseRecordsMax, LIMITS.leaseChangesMax, LIMITS.leaseMsMax],
  );
});
