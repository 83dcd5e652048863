import { SentinelError } from "../base/errors.ts";
import type { MetadataRecord, MetadataState } from "../metadata/metadata_log.ts";
import type { Access } from "../security/security_store.ts";
import { failClosed, type Fallback } from "../security/fail_closed.ts";
import type { ClusterNodes } from "../metadata/node_registry.ts";
import type { ProducerIds } from "../metadata/producer_ids.ts";
import type { DynamicBrokerConfigs } from "../metadata/dynamic_broker_configs.ts";
import type { TopicTable } from "../metadata/topic_table.ts";

interface Tables {
  readonly table: TopicTable;
  readonly producerIds: ProducerIds;
  readonly access: Access;
  readonly brokerConfigs: DynamicBrokerConfigs;
  /** Null: the broker is alone. */
  readonly nodes: ClusterNodes | null;
  /** Reports an invalid committed record. */
  readonly onError?: (error: SentinelError) => void;
}

/** All that the metadata log tells of. Each kind of record has one table. */
export class MetadataTables implements MetadataState {
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#tables.table.size + this.#tables.access.size;
  }

  /** Returns why `apply` would reject the record in the current state, or null. Changes nothing. */
  validate(record: MetadataRecord): string | null {
    const { table, producerIds, access, nodes, brokerConfigs } = this.#tables;
    try {
      const isHandled = brokerConfigs.validate(record) || producerIds.validate(record) || access.validate(record) ||
        nodes?.validate(record) === true;
      if (!isHandled) table.validate(record);
      return null;
    } catch (thrown) {
      if (thrown instanceof SentinelError) return thrown.message;
      throw thrown;
    }
  }

  /** Applies committed records. Throws `storage_error` at an invalid record that has no safe fallback. */
  apply(records: readonly MetadataRecord[]): void {
    const { nodes, onError } = this.#tables;
    for (const record of records) {
      try {
        this.#applyRecord(record);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
        const fallback = this.#fallbackFor(record);
        if (fallback === null) throw thrown;
        for (const substitute of fallback.records) this.#applyRecord(substitute);
        onError?.(new SentinelError("storage_error", `${thrown.message}. ${fallback.consequence}`));
      }
    }
    nodes?.follow();
  }

  records(): readonly MetadataRecord[] {
    const { table, producerIds, access, nodes, brokerConfigs } = this.#tables;
    return [
      ...brokerConfigs.snapshot(),
      ...table.snapshot(),
      ...producerIds.snapshot(),
      ...access.snapshot(),
      ...nodes?.snapshot() ?? [],
    ];
  }

  #applyRecord(record: MetadataRecord): void {
    const { table, producerIds, access, nodes, brokerConfigs } = this.#tables;
    if (brokerConfigs.apply(record)) return table.markAllChanged();
    const isTaken = producerIds.apply(record) || access.apply(record) || nodes?.apply(record) === true;
    if (!isTaken) table.apply(record);
  }

  /**
   * Returns what to apply instead of an invalid record. The result depends only on the log, so all nodes agree.
   *
   * Returns null if continuing could lose data. Without the record that creates a topic, the node would delete the topic's
   * files; without a block of producer ids or a node record, it could assign an id twice; and an unknown record type comes
   * from a later version.
   */
  #fallbackFor(record: MetadataRecord): Fallback | null {
    if (record.type !== "change" && record.type !== "assign") return failClosed(record);
    const name = this.#tables.table.nameOf(String(record["id"]));
    if (name === undefined) return null;
    return { records: [], consequence: `The record is skipped, and topic ${name} is unchanged` };
  }
}
