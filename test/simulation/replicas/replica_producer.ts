/** An idempotent producer. It resends unacknowledged batches to any replica that claims to be the leader. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { NOW_MS } from "../../storage/log_fixture.ts";
import { bytesOf } from "../../storage/lsm_fixture.ts";
import type { RunningReplica } from "./replica_host.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

const KEYS = 16;

export class ReplicaProducer {
  lastFailure = "";
  readonly #world: ReplicasWorld;
  readonly #producerId: bigint;
  #sequence = 0;
  /**
   * The highest epoch in which a batch was acknowledged. Like Kafka's clients, the producer never returns to an older
   * leader.
   */
  #epoch = 0;
  #unacknowledged: RecordBatch[] = [];

  constructor(world: ReplicasWorld, id: number) {
    this.#world = world;
    this.#producerId = BigInt(id);
  }

  get isDone(): boolean {
    return this.#unacknowledged.length === 0;
  }

  /** Creates one more batch, unless the in-flight limit is reached. Some records are tombstones. */
  createBatch(random: SimulatedRandom): void {
    if (this.#unacknowledged.length === LIMITS.producerBatchesMax) return;
    const producer = { producerId: this.#producerId, producerEpoch: 0, baseSequence: this.#sequence };
    const records = Array.from({ length: random.between(1, 3) }, () => {
      const value = bytesOf(`${this.#producerId}:${this.#sequence++}`);
      return { key: bytesOf(`k${random.skewed(2, KEYS)}`), value: random.chance(1, 4) ? null : value, headers: [] };
    });
    this.#unacknowledged.push(buildRecordBatch(records, { nowMs: NOW_MS, ...producer }));
  }

  send({ replica, watched }: RunningReplica): void {
    const world = this.#world;
    const { epoch } = replica;
    if (epoch < this.#epoch) return;
    try {
      for (const batch of this.#unacknowledged) {
        const { first, acknowledged, original } = replica.append([new RecordBatch(batch.bytes.slice())]);
        world.probes.sometimes("a retried batch was deduplicated", original !== undefined);
        acknowledged.then(() => {
          world.notifyCheckers((checker) => checker.acknowledged?.(watched, first, batch));
          world.probes.sometimes("a batch was acknowledged");
          this.#epoch = Math.max(this.#epoch, epoch);
          this.#unacknowledged = this.#unacknowledged.filter(({ baseSequence }) => baseSequence > batch.baseSequence);
        }, (thrown) => this.#onRejected(thrown));
      }
    } catch (thrown) {
      this.#onRejected(thrown);
    }
  }

  #onRejected(thrown: unknown): void {
    if (!(thrown instanceof SentinelError)) return this.#world.fail(thrown);
    this.lastFailure = thrown.message;
    if (!thrown.definition.retryable) this.#world.violate("I21", `a batch was permanently rejected: ${thrown.message}`);
  }
}
