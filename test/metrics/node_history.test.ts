import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { LatencyHistogram } from "../../src/partitions/counters.ts";
import { EventLoopDelay } from "../../src/metrics/event_loop_delay.ts";
import { NodeHistory, quantileMs } from "../../src/metrics/node_history.ts";
import { ManualClock } from "../manual_clock.ts";
import { FakeBroker } from "../protocols/fake_broker.ts";

function open() {
  const clock = new ManualClock(1_000_000);
  const broker = new FakeBroker();
  const eventLoop = new EventLoopDelay(clock);
  return { clock, broker, eventLoop, history: new NodeHistory({ clock, broker, eventLoop }) };
}

test("NodeHistory computes each sample's rates over its own interval", () => {
  const { clock, broker, history } = open();
  broker.counters.recordsProduced = 100;
  const cancel = history.start();
  clock.advance(LIMITS.nodeHistoryStepMs);
  broker.counters.recordsProduced = 110;
  broker.produceLatency.record(3);
  clock.advance(LIMITS.nodeHistoryStepMs);
  const steps = history.since(0);
  assert.deepEqual(steps.map(({ recordsIn }) => recordsIn), [50, 5]);
  assert.equal(steps[0]!.produceMs, null);
  assert.ok(steps[1]!.produceMs! > 2.5 && steps[1]!.produceMs! <= 5);
  assert.deepEqual(history.since(steps[0]!.timeMs), [steps[1]]);
  cancel();
  assert.equal(clock.pending, 0);
});

test("NodeHistory evicts the oldest samples beyond nodeHistoryStepsMax", () => {
  const { clock, history } = open();
  history.start();
  clock.advance(LIMITS.nodeHistoryStepsMax * LIMITS.nodeHistoryStepMs);
  const [first] = history.since(0);
  assert.equal(history.since(0).length, LIMITS.nodeHistoryStepsMax);
  clock.advance(LIMITS.nodeHistoryStepMs);
  assert.equal(history.since(0).length, LIMITS.nodeHistoryStepsMax);
  assert.ok(history.since(0)[0]!.timeMs > first!.timeMs);
});

test("quantileMs() interpolates within the bucket", () => {
  const latency = new LatencyHistogram();
  const at = (quantile: number) => quantileMs(latency.counts, latency.boundsMs, quantile);
  assert.equal(at(0.5), null);
  for (let count = 0; count < 90; count++) latency.record(0.4);
  for (let count = 0; count < 10; count++) latency.record(40);
  assert.ok(at(0.5)! > 0.25 && at(0.5)! <= 0.5);
  assert.ok(at(0.99)! > 25 && at(0.99)! <= 50);
  latency.record(1e9);
  assert.equal(at(1), latency.boundsMs.at(-1));
});

test("EventLoopDelay measures how late its timer fires", () => {
  let monotonicMs = 0;
  const timers: (() => void)[] = [];
  const clock = {
    nowMs: () => 0,
    monotonicMs: () => monotonicMs,
    after: (_ms: number, run: () => void) => (timers.push(run), () => {}),
  };
  const eventLoop = new EventLoopDelay(clock);
  eventLoop.start();
  for (const lateMs of [0, 30, 5]) {
    monotonicMs += LIMITS.eventLoopCheckMs + lateMs;
    timers.shift()!();
  }
  assert.equal(eventLoop.readAndResetMaxMs(), 30);
  assert.equal(eventLoop.readAndResetMaxMs(), 0);
  assert.equal(eventLoop.histogram.sumMs, 35);
});
