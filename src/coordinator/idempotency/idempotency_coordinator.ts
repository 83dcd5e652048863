/** Producing with an idempotency key (docs/http-api.md): finds what coordinates the key, which does the rest. */
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { InternalFormat } from "../../cluster/internal_batch.ts";
import { CoordinatorRuntime, type CoordinatorRuntimeOptions } from "../runtime/coordinator_runtime.ts";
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
    decodeIdempotencyRecord(stored) ?? { fault: "Not a valid intent or result of an idempotency key" },
};

export class IdempotencyCoordinator {
  readonly #options: IdempotencyCoordinatorOptions;
  readonly #coordinators: CoordinatorRuntime<IdempotencyRecord, IdempotencyStateMachine>;

  constructor(options: IdempotencyCoordinatorOptions) {
    this.#options = options;
    this.#coordinators = new CoordinatorRuntime({
      ...options,
      topic: IDEMPOTENCY_TOPIC,
      partitions: 1,
      config: IDEMPOTENCY_TOPIC_CONFIG,
      format: FORMAT,
      make: (log) => new IdempotencyStateMachine(log, options),
    });
  }

  /** Reads what is kept, once the topics are open. A broker whose keys are damaged serves all but requests with keys. */
  async open(): Promise<void> {
    this.#coordinators.open();
    await this.#coordinators.whenLoaded();
  }

  /** The node that takes requests with keys; null: none is known now. */
  coordinatorOf(key: string): NodeId | null {
    return this.#coordinators.coordinatorOf(key);
  }

  /** `not_coordinator` where another node must be asked. */
  async produce(
    name: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    assertNotInternal(name);
    assertIdempotencyKey(key);
    if (options.acks === "none") {
      throw new SentinelError("invalid_parameter", "With an idempotency key acks must be leader or all");
    }
    const hash = requestHash(records, options.expectedOffset);
    const { topics, producing } = this.#options;
    const topic = topics.get(name) ?? await producing.createFor(name, records);
    if (!this.#coordinators.isOpen) await this.#coordinators.prepare();
    if (this.#coordinators.isLoading) await this.#coordinators.whenLoaded();
    const machine = this.#coordinators.of(key);
    if (typeof machine !== "string") {
      return await machine.produce({ topic, scopedKey: scopedKey(topic.entry.topicId, key), hash, records, options });
    }
    throw new SentinelError(machine, `Idempotency keys cannot be looked up on this node: ${machine}`);
  }
}
