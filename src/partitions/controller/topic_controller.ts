/**
 * Changes of topics, on the node that leads the metadata log. Each is decided by all that is committed, and is one record.
 * Those of one topic come one after another. Those of different topics wait for each other's records, and not for each
 * other's files.
 */
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId } from "../../base/ids.ts";
import type { MetadataLog, MetadataRecord } from "../../metadata/metadata_log.ts";
import { KeyedMutex, Mutex } from "../../base/async.ts";
import type { CreateTopicOptions, TopicChange } from "../types.ts";
import type { ReplicaReconciler } from "../replica_reconciler.ts";
import type { TopicChangeValidator } from "./topic_change_validator.ts";
import { collisionName } from "../../metadata/topic_name.ts";
import {
  assignRecord,
  changeRecord,
  deleteRecord,
  type PartitionMove,
  type TopicEntry,
  topicRecord,
  type WantedMove,
} from "../../metadata/topic_table.ts";
import { mustGet, type Topic } from "../topic_registry.ts";

export interface TopicControllerOptions {
  readonly metadata: MetadataLog;
  readonly changes: TopicChangeValidator;
  readonly local: ReplicaReconciler;
  readonly isAlone: boolean;
}

/** Each method fails with what is wrong in the request, and with `not_leader` on another node. */
export class TopicController {
  readonly #options: TopicControllerOptions;
  readonly #turns = new KeyedMutex();
  readonly #mutex = new Mutex();

  constructor(options: TopicControllerOptions) {
    this.#options = options;
  }

  /** Fails with `topic_exists`. */
  create(name: string, options: CreateTopicOptions): Promise<void> {
    return this.#inTurn(name, () => this.#create(name, options));
  }

  /** The same for a topic from a bucket. */
  restore(
    name: string,
    options: CreateTopicOptions,
    kept: Pick<TopicEntry, "topicId" | "firstOffsets">,
  ): Promise<void> {
    const decide = (): TopicEntry => ({ ...this.#options.changes.made(name, options), ...kept });
    return this.#inTurn(name, () => this.#put(decide, 0, topicRecord));
  }

  /** The topic, made now when it is not there; two at once get the same. */
  getOrCreate(name: string, options: CreateTopicOptions): Promise<Topic> {
    return this.#inTurn(name, async () => {
      if (!this.#options.local.topics.has(name)) await this.#create(name, options);
      return this.#get(name);
    });
  }

  alter(name: string, change: TopicChange): Promise<void> {
    return this.#inTurn(name, () => {
      const decide = (): TopicEntry => this.#options.changes.changed(this.#get(name).entry, change);
      return this.#put(decide, this.#get(name).entry.partitions, changeRecord);
    });
  }

  /** With a topic id only that incarnation. This node's files of it are gone when it resolves. */
  delete(name: string, topicId?: string): Promise<void> {
    const { local } = this.#options;
    return this.#inTurn(name, async () => {
      // Its rows first: files without them would be set aside after a crash, and not removed.
      await local.whenSettled(name);
      await this.#commit(() => {
        const { entry } = this.#get(name);
        if (topicId === undefined || topicId === entry.topicId) return deleteRecord(entry);
        throw new SentinelError("unknown_topic", `The topic ${name} with the id ${topicId} does not exist`);
      });
      await local.whenSettled(name);
    });
  }

  /**
   * Says where partitions belong from now on; null: where they were before the move that is under way. Their leaders take
   * them there.
   */
  reassign(name: string, wanted: readonly WantedMove[]): Promise<void> {
    return this.#assign(name, (topic) => this.#options.changes.begunMoves(topic, wanted));
  }

  /** The leaders of these partitions say that their replicas are where they belong. */
  finishMoves(name: string, finished: readonly WantedMove[]): Promise<void> {
    return this.#assign(name, ({ entry }) => this.#options.changes.finishedMoves(entry, finished));
  }

  /** Commits the broker config record that `decide` derives from the current metadata. */
  alterBrokerConfig(decide: () => MetadataRecord): Promise<void> {
    // No topic has the empty name, so these changes queue only behind each other.
    return this.#inTurn("", () => this.#commit(decide));
  }

  /** Resolves when the changes that were asked for so far have ended. */
  whenIdle(): Promise<void> {
    return this.#turns.whenAllDone();
  }

  #get(name: string): Topic {
    return mustGet(this.#options.local.topics, name);
  }

  /** Names that Kafka or a file system may take for one have one turn. */
  #inTurn<Result>(name: string, change: () => Promise<Result>): Promise<Result> {
    return this.#turns.run(collisionName(name).toLowerCase(), async () => {
      await this.#options.metadata.whenCurrent();
      return await change();
    });
  }

  /** `decide` sees all that was committed before; null: there is nothing to change. */
  #commit(decide: () => MetadataRecord | null): Promise<void> {
    const { metadata } = this.#options;
    return this.#mutex.run(async () => {
      await metadata.whenCurrent();
      const record = decide();
      if (record !== null) await metadata.append([record]);
    });
  }

  #create(name: string, options: CreateTopicOptions): Promise<void> {
    return this.#put(() => this.#options.changes.made(name, options), 0, topicRecord);
  }

  /** Partitions `from` and up are new. In a cluster the record comes first, and each node then makes its replicas. */
  async #put(
    decide: () => TopicEntry,
    from: PartitionId,
    recordOf: (entry: TopicEntry) => MetadataRecord,
  ): Promise<void> {
    const { local, changes: { pending }, isAlone } = this.#options;
    if (!isAlone) return await this.#commit(() => recordOf(decide()));
    const entry = decide();
    const count = (sign: number): void => {
      pending.topics += from === 0 ? sign : 0;
      pending.partitions += sign * (entry.partitions - from);
    };
    count(1);
    try {
      await local.prepare(entry, from, () => this.#commit(() => recordOf(entry)));
    } finally {
      count(-1);
    }
  }

  #assign(name: string, movesOf: (topic: Topic) => readonly PartitionMove[]): Promise<void> {
    return this.#inTurn(name, () =>
      this.#commit(() => {
        const topic = this.#get(name);
        const moves = movesOf(topic);
        return moves.length === 0 ? null : assignRecord(topic.entry, moves);
      }));
  }
}
