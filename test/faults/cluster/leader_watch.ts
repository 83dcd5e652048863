/** Tracks the partition leaders of a topic by polling every node for metadata. The highest leader epoch wins. */
import { setTimeout as pause } from "node:timers/promises";
import { metadataApi } from "../../../src/protocols/kafka/wire/messages/metadata.ts";
import { KafkaConnection } from "../kafka_connection.ts";

const METADATA_VERSION = 9;
const POLL_INTERVAL_MS = 50;

interface Leader {
  /** `host:port`. */
  readonly address: string;
  readonly epoch: number;
}

export class LeaderWatch {
  /** Listeners called when the leader of a partition changes. */
  readonly onLeaderChange = new Set<(partition: number) => void>();
  readonly #topic: string;
  readonly #password: string | undefined;
  readonly #leaders = new Map<number, Leader>();
  #connections: KafkaConnection[] = [];
  #isClosed = false;

  constructor(topic: string, addresses: readonly string[], password?: string) {
    this.#password = password;
    this.#topic = topic;
    for (const address of addresses) void this.watch(address);
  }

  /** Returns `host:port` of the latest known leader, or null if no node has reported one yet. */
  addressOf(partition: number): string | null {
    return this.#leaders.get(partition)?.address ?? null;
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections) connection.close();
  }

  /** Polls the node at `address` until the watch is closed. */
  async watch(address: string): Promise<void> {
    while (!this.#isClosed) {
      const connection = await KafkaConnection.open(address, this.#password).catch(() => null);
      if (connection !== null) {
        this.#connections.push(connection);
        // Polling fails when the node exits or `close` is called.
        await this.#poll(connection).catch(() => {});
        this.#connections = this.#connections.filter((other) => other !== connection);
      }
      await pause(POLL_INTERVAL_MS);
    }
  }

  async #poll(connection: KafkaConnection): Promise<void> {
    while (!this.#isClosed) {
      const request = {
        topics: [{ name: this.#topic }],
        allowAutoTopicCreation: false,
        includeClusterAuthorizedOperations: false,
        includeTopicAuthorizedOperations: false,
      };
      const { brokers, topics } = await connection.call(metadataApi, METADATA_VERSION, request);
      for (const { partitionIndex, leaderId, leaderEpoch } of topics[0]!.partitions) {
        const leader = brokers.find(({ nodeId }) => nodeId === leaderId);
        if (leader !== undefined) {
          this.#updateLeader(partitionIndex, { address: `${leader.host}:${leader.port}`, epoch: leaderEpoch });
        }
      }
      await pause(POLL_INTERVAL_MS);
    }
  }

  #updateLeader(partition: number, leader: Leader): void {
    const known = this.#leaders.get(partition);
    if (known !== undefined && known.epoch >= leader.epoch) return;
    this.#leaders.set(partition, leader);
    if (known?.address !== leader.address) { for (const listener of this.onLeaderChange) listener(partition); }
  }
}
