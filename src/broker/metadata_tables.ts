import type { MetadataRecord, MetadataState } from "../cluster/metadata_log.ts";
import type { Access } from "./access/access.ts";
import type { ClusterNodes } from "./placement/cluster_nodes.ts";
import type { ProducerIds } from "./produce/producer_ids.ts";
import type { DynamicBrokerConfigs } from "./topics/dynamic_broker_configs.ts";
import type { TopicTable } from "./topics/topic_table.ts";

interface Tables {
  readonly table: TopicTable;
  readonly producerIds: ProducerIds;
  readonly access: Access;
  readonly brokerConfigs: DynamicBrokerConfigs;
  /** Null: the broker is alone. */
  readonly nodes: ClusterNodes | null;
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

  /** Fails with `storage_error` at a record that no table knows. */
  apply(records: readonly MetadataRecord[]): void {
    const { table, producerIds, access, nodes, brokerConfigs } = this.#tables;
    for (const record of records) {
      if (brokerConfigs.apply(record)) {
        table.markAllChanged();
        continue;
      }
      const isTaken = producerIds.apply(record) || access.apply(record) || nodes?.apply(record) === true;
      if (!isTaken) table.apply(record);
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
}
