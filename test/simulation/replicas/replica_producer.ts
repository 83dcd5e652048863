/** An idempotent producer: it sends what is not acknowledged again and again, to anybody who says that he leads. */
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
  /** The newest in which a batch was acknowledged: as Kafka's clients, it goes back to no older leader. */
  #epoch = 0;
  #unanswered: RecordBatch[] = [];

  constructor(world: ReplicasWorld, id: number) {
    this.#world = world;
    this.#producerId = BigInt(id);
  }

  get isDone(): boolean {
    return this.#unanswered.length === 0;
  }

  /** One batch more, if there is room for it. Some records are tombstones. */
  make(random: SimulatedRandom): void {
    if (this.#unanswered.length === LIMITS.producerBatchesMax) return;
    const producer = { producerId: this.#producerId, producerEpoch: 0, baseSequence: this.#sequence };
    const records = Array.from({ length: random.between(1, 3) }, () => {
      const value = bytesOf(`${this.#producerId}:${this.#sequence++}`);
      return { key: bytesOf(`k${random.skewed(2, KEYS)}`), value: random.chance(1, 4) ? null : value, headers: [] };
    });
    this.#unanswered.push(buildRecordBatch(records, { nowMs: NOW_MS, ...producer }));
  }

  send({ replica, watched }: RunningReplica): void {
    const world = this.#world;
    const { epoch } = replica;
    if (epoch < this.#epoch) return;
    try {
      for (const batch of this.#unanswered) {
        const { first, acknowledged, original } = replica.append([new RecordBatch(batch.bytes.slice())]);
        world.probes.sometimes("a batch that was sent again was found in the log", original !== undefined);
        acknowledged.then(() => {
          world.tell((checker) => checker.acknowledged?.(watched, first, batch));
          world.probes.sometimes("a batch was acknowledged");
          this.#epoch = Math.max(this.#epoch, epoch);
          this.#unanswered = this.#unanswered.filter(({ baseSequence }) => baseSequence > batch.baseSequence);
        }, (thrown) => this.#refused(thrown));
      }
    } catch (thrown) {
      this.#refused(thrown);
    }
  }

  #refused(thrown: unknown): void {
    if (!(thrown instanceof SentinelError)) return this.#world.fail(thrown);
    this.lastFailure = thrown.message;
    if (!thrown.definition.retryable) this.#world.violate("I21", `a batch is refused for good: ${thrown.message}`);
  }
}
