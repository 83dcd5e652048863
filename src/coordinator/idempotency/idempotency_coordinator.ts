/**
 * Produces with an idempotency key (docs/http-api.md) by passing the request to the state machine that owns the key.
 */
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { InternalFormat } from "../../cluster/internal_batch.ts";
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  type LeaderLookup,
} from "../runtime/coordinator_runtime.ts";
import { assertNotInternal, IDEMPOTENCY_TOPIC, IDEMPOTENCY_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import type { IdempotentResult, ProduceOptions, ProducerRecord } from "../../partitions/types.ts";
import { decodeIdempotencyRecord, encodeIdempotencyRecord, type IdempotencyRecord } from "./idempotency_records.ts";
import { IdempotencyStateMachine, type IdempotencyStateMachineOptions } from "./idempotency_state_machine.ts";
import { assertIdempotencyKey, requestHash, scopedKey } from "./idempotent_request.ts";

export type IdempotencyCoordinatorOptions =
  & IdempotencyStateMachineOptions
  & Pick<CoordinatorRuntimeOptions<IdempotencyRecord, IdempotencyStateMachine>, "compression">;

const FORMAT: InternalFormat<IdempotencyRecord> = {
  encode: encodeIdempotencyRecord,
  decode: (stored) =>
    decodeIdempotencyRecord(stored) ?? { invalidReason: "Not a valid intent or result for an idempotency key" },
};

export class IdempotencyCoordinator {
  readonly #options: IdempotencyCoordinatorOptions;
  readonly #runtime: CoordinatorRuntime<IdempotencyRecord, IdempotencyStateMachine>;

  constructor(options: IdempotencyCoordinatorOptions) {
    this.#options = options;
    this.#runtime = new CoordinatorRuntime({
      ...options,
      topic: IDEMPOTENCY_TOPIC,
      partitions: 1,
      config: IDEMPOTENCY_TOPIC_CONFIG,
      format: FORMAT,
      createStateMachine: (log) => new IdempotencyStateMachine(log, options),
    });
  }

  /**
   * Loads the stored keys after the topics are open. If the load fails, only requests with idempotency keys are
   * affected.
   */
  async open(): Promise<void> {
    this.#runtime.open();
    await this.#runtime.whenLoaded();
  }

  /** The node that coordinates the idempotency key, or null if unknown. */
  coordinatorOf(key: string, leaderOf?: LeaderLookup): NodeId | null {
    return this.#runtime.coordinatorOf(key, leaderOf);
  }

  /** Fails with `not_coordinator` if another node coordinates the key. */
  async produce(
    name: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    assertNotInternal(name);
    assertIdempotencyKey(key);
    if (options.acks === "none") {
      throw new SentinelError("invalid_parameter", "An idempotency key requires acks to be leader or all");
    }
    const hash = requestHash(records, options.expectedOffset);
    const { topics, produceService } = this.#options;
    const topic = topics.get(name) ?? await produceService.createFor(name, records);
    if (!this.#runtime.isOpen) await this.#runtime.prepare();
    if (this.#runtime.isLoading) await this.#runtime.whenLoaded();
    const machine = this.#runtime.of(key);
    if (typeof machine !== "string") {
      return await machine.produce({ topic, scopedKey: scopedKey(topic.entry.topicId, key), hash, records, options });
    }
    throw new SentinelError(machine, `Idempotency keys cannot be looked up on this node: ${machine}`);
  }
}
