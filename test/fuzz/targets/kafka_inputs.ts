/** Generates almost valid Kafka request bodies for every supported API and version. */
import type { HandlerRegistry, KafkaHandler } from "../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { requestFrame } from "../../protocols/kafka/request_frame.ts";
import { randomStruct } from "../../schema/random_value.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { nearlyTopic } from "../grammar.ts";
import { mutate, randomBytes } from "../mutation.ts";
import { anyBatch } from "./batches.ts";

/** Every supported pair of API and version. Inputs are drawn uniformly from this list. */
export const SUPPORTED_VERSIONS: readonly { readonly handler: KafkaHandler; readonly version: number }[] =
  KAFKA_HANDLERS.flatMap(
    (handler) => {
      const { min, max } = handler.versions;
      return Array.from({ length: max - min + 1 }, (_, at) => ({ handler, version: min + at }));
    },
  );

/** Identifiers from earlier responses, which later requests refer to. */
export interface KnownNames {
  readonly topicId: string;
  readonly memberIds: readonly string[];
  readonly numbers: readonly number[];
}

/** Suggests a plausible field value: usually an existing topic, group or member, or a small number. */
function suggest(random: SeededRandom, known: KnownNames, type: string, name: string): unknown {
  if (random.below(10) === 0) return undefined;
  if (type === "records") return anyBatch(random);
  if (type === "uuid") return random.below(3) === 0 ? undefined : known.topicId;
  if (type === "string") {
    if (/topic|^name$/i.test(name)) return nearlyTopic(random);
    if (/memberid/i.test(name) && known.memberIds.length > 0 && random.below(4) > 0) {
      return random.pick(known.memberIds);
    }
    return random.pick(["g", "g", "h", "m", "consumer", "range", "a"]);
  }
  if (type === "int32" && /timeout/i.test(name)) return random.pick([0, 6_000, 10_000, 300_000]);
  if (/maxwait/i.test(name)) return random.pick([0, 0, 5]);
  if (/bytes/i.test(name) && /^int/.test(type)) return random.pick([0, 1, 1_000, 1_048_576]);
  if (!/^u?int/.test(type)) return undefined;
  if (known.numbers.length > 0 && random.below(6) === 0) return random.pick(known.numbers) | 0;
  return random.pick([0, 0, 1, 2, -1, -2, 3, 7]);
}

/** Generates a well-formed request, without its length prefix. */
export function validRequest(
  random: SeededRandom,
  { handler, version }: (typeof SUPPORTED_VERSIONS)[number],
  known: KnownNames,
): Uint8Array {
  const value = randomStruct(random, handler.api.request.fields, {
    version,
    suggest: (type, name) => suggest(random, known, type, name),
  });
  return requestFrame(handler.api, version, value as never, { correlationId: 7 }).subarray(4);
}

const SAMPLES_PER_VERSION = 12;
let samples: readonly (readonly Uint8Array[])[] | null = null;

/**
 * Returns well-formed requests for each entry of `SUPPORTED_VERSIONS`. They are deterministic and cached, because
 * generating a request is much slower than mutating one.
 */
export function sampleRequests(): readonly (readonly Uint8Array[])[] {
  if (samples !== null) return samples;
  const random = new SeededRandom(9092);
  const known = { topicId: "AAAAAAAAAAAAAAAAAAAAAQ", memberIds: [], numbers: [] };
  return samples = SUPPORTED_VERSIONS.map((supported) =>
    Array.from({ length: SAMPLES_PER_VERSION }, () => validRequest(random, supported, known))
  );
}

/**
 * Returns the request unchanged once in `intactOneIn` calls, occasionally random bytes, and otherwise a mutated copy.
 */
export function maybeMutate(random: SeededRandom, body: Uint8Array, intactOneIn: number): Uint8Array {
  if (random.below(40) === 0) return randomBytes(random, random.below(60));
  return random.below(intactOneIn) === 0 ? body : mutate(random, body);
}

/** Returns the coverage row for the API and version in a request's header. */
export function rowOf(body: Uint8Array, registry: HandlerRegistry): string {
  if (body.length < 8) return "too short for a header";
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  const handler = registry.get(view.getInt16(0));
  if (handler === undefined) return "unsupported API";
  const version = view.getInt16(2);
  const { min, max } = handler.versions;
  return version >= min && version <= max ? `${handler.api.name} v${version}` : "unsupported version";
}
