/**
 * Sends Kafka requests of every API and version to a real in-memory broker. One broker serves many requests and
 * connections, so the groups, topics and producers that a request names often exist.
 */
import { memoryDisk } from "../../../adapters/memory/disk.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { FetchSessions } from "../../../src/protocols/kafka/fetch_sessions.ts";
import { HandlerRegistry } from "../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../../src/protocols/kafka/kafka_session.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { BROKER_SETTINGS } from "../../broker/broker_fixture.ts";
import { ManualClock } from "../../manual_clock.ts";
import { countIn, type Coverage } from "../coverage.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { checkResponse } from "./kafka_decoding.ts";
import { maybeMutate, rowOf, SUPPORTED_VERSIONS, validRequest } from "./kafka_inputs.ts";
import { closeAndCheckRestart } from "./restart_check.ts";

/**
 * Limits the in-memory disk, so that a topic with 10,000 partitions is rejected instead of exhausting the run's memory.
 */
const DISK_BYTES = 64 * 1024 * 1024;
/** A request that is still pending after this many microtasks is waiting for a native codec or for a timeout. */
const MICROTASKS_MAX = 400;
const TICKS_PER_CLOCK_ADVANCE = 8;
const WAIT_STEP_MS = 60_000;
/** One in this many requests is pipelined after a repeat of the previous request. */
const PIPELINED_EVERY = 8;
/** The number of member ids and numeric ids remembered from responses. */
const REMEMBERED_MAX = 8;

export const kafkaRequests: FuzzTarget = {
  name: "kafka_requests",
  weight: 16,
  inputsPerSubject: 4_000,
  async open() {
    const clock = new ManualClock();
    const random = new SimulatedRandom(1);
    const platform = {
      ...currentPlatform({ memory: true }),
      disk: memoryDisk({ capacityBytes: DISK_BYTES }),
      clock,
      // Use deterministic ids, so that a replay generates the same inputs.
      random,
    };
    const { broker } = await Broker.open(platform, BROKER_SETTINGS);
    broker.setEndpoints({ id: 1, host: "broker.test", port: 9092, http: null });
    const { topicId } = await broker.createTopic("orders", { partitions: 2 });
    await broker.createTopic("t", { partitions: 2, config: { "storage.engine": "lsm" } });
    const coverage: Coverage = new Map();
    const bugs: unknown[] = [];
    const onInternalError = (error: SentinelError): void => void bugs.push(error.cause ?? error);
    const fetchSessions = new FetchSessions({ clock, random });
    const services = { broker, clock, nodeId: 1, fetchSessions, onInternalError };
    const handlers = KAFKA_HANDLERS.map((handler) => ({
      ...handler,
      handle(...[request, context]: Parameters<typeof handler.handle>) {
        countIn(coverage, `${handler.api.name} v${context.apiVersion}`, "decoded");
        return handler.handle(request, context);
      },
    }));
    const registry = new HandlerRegistry(handlers);
    const known = { topicId, memberIds: [] as string[], numbers: [] as number[] };
    let session = new KafkaSession(services, registry, "10.0.0.1:5000");
    let before: Uint8Array | null = null;
    const checkOne = async (input: Uint8Array, handled: ReturnType<KafkaSession["handle"]>): Promise<void> => {
      const row = rowOf(input, registry);
      countIn(coverage, row, "inputs");
      const response = await settled(handled, clock);
      if (bugs.length > 0) throw bugs[0];
      if (response instanceof Error) {
        // Kafka also closes the connection in this case. Any other error is a bug.
        if (!(response instanceof SentinelError) || response.code !== "invalid_request") throw response;
        countIn(coverage, row, "closed");
        session.endWaits();
        session = new KafkaSession(services, registry, "10.0.0.1:5000");
        return;
      }
      countIn(coverage, row, response === null ? "no response" : "responded");
      if (response !== null) remember(checkResponse(input, concatBytes(response), registry), known);
    };
    return {
      coverage,
      generate: (rng) => maybeMutate(rng, validRequest(rng, rng.pick(SUPPORTED_VERSIONS), known), 2),
      async check(input) {
        const inputs = before !== null && input.length % PIPELINED_EVERY === 0 ? [before, input] : [input];
        before = input;
        const sent = inputs.map((each) => ({ each, handled: session.handle(each) }));
        // The results are checked in order, so suppress unhandled rejections of a later request while an earlier one
        // waits.
        for (const { handled } of sent) handled.catch(() => {});
        for (const { each, handled } of sent) await checkOne(each, handled);
      },
      async close() {
        session.endWaits();
        await closeAndCheckRestart(broker, platform);
      },
    };
  },
};

/**
 * Remembers the member id, generation, producer id and epoch, and fetch session id from a response, as a client would.
 */
function remember(response: object, known: { readonly memberIds: string[]; readonly numbers: number[] }): void {
  for (const [name, value] of Object.entries(response)) {
    if (name === "memberId" && value !== "") keep(known.memberIds, value as string);
    if (/^(generationId|producerId|producerEpoch|sessionId)$/.test(name) && value !== -1) {
      keep(known.numbers, value as number);
    }
  }
}

function keep<Value>(values: Value[], value: Value): void {
  if (values.includes(value)) return;
  values.push(value);
  if (values.length > REMEMBERED_MAX) values.shift();
}

/**
 * Returns the response or the error. Advances the clock while the request is pending, so that it cannot wait forever.
 */
async function settled(
  handled: Promise<readonly Uint8Array[] | null>,
  clock: ManualClock,
): Promise<readonly Uint8Array[] | null | Error> {
  let isDone = false;
  const done = handled.then(
    (response) => ((isDone = true), response),
    (thrown: unknown) => ((isDone = true), thrown instanceof Error ? thrown : new Error(String(thrown))),
  );
  for (let tick = 1; !isDone; tick += 1) {
    for (let left = MICROTASKS_MAX; left > 0 && !isDone; left -= 1) await undefined;
    if (isDone) break;
    await new Promise((resolve) => setImmediate(resolve));
    if (tick % TICKS_PER_CLOCK_ADVANCE === 0) clock.advance(WAIT_STEP_MS);
  }
  return await done;
}
