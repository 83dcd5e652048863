/**
 * A single partition log, on either storage engine, as the system under test. Covers operations that only a replica
 * performs.
 */
import { SentinelError } from "../../src/base/errors.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import { createLog, type LogLocation } from "../../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../src/storage/tail_cache.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import { hasTransactionalRecords } from "../../src/records/transaction_marker.ts";
import { createDurableLog, createJournalDirectory, openJournal } from "../storage/journal_fixture.ts";
import { own } from "../storage/log_fixture.ts";
import type { Observed, ObservedPartition } from "./observed.ts";
import {
  APPENDED_VALUE,
  messageOf,
  observedRecords,
  storedRecords,
  type SutFactory,
  type SystemUnderTest,
} from "./system_under_test.ts";

/** The topic name under which the log is reported. */
export const LOG_TOPIC = "log";
const READ_BYTES = 1_000;

export const LOG_SETTINGS: LogSettings = {
  segmentBytes: 600,
  segmentMs: Number.MAX_SAFE_INTEGER,
  indexIntervalBytes: 100,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: 1_048_588,
};

/** An open log and its underlying store. */
export interface HostedLog {
  readonly log: PartitionLog;
  /** Returns a description of each violation in the metadata that is stored with the batches. */
  inspect(): Promise<string[]>;
  /** Makes everything that has been written durable. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

/** Creates and opens a log in one storage engine. */
export interface LogHost {
  /** Durably creates an empty log. */
  create(platform: Platform): Promise<void>;
  open(platform: Platform, settings: LogSettings): Promise<HostedLog>;
}

function logLocation({ disk, clock }: Platform): LogLocation {
  const identity = Uint8Array.from({ length: 20 }, (_, index) => index);
  return { disk, clock, directory: `/data/${LOG_TOPIC}-0`, identity };
}

export const SEGMENTS_HOST: LogHost = {
  create: async (platform) => {
    await createLog(logLocation(platform));
    await platform.disk.syncDirectory("/data");
    await platform.disk.syncDirectory("/");
  },
  open: async (platform, settings) => {
    // No cache, so that reads come from the files.
    const { log } = await openSegmentLog(logLocation(platform), settings, new TailCacheBudget(0));
    return { log: own(log, false), inspect: async () => [], sync: async () => {}, close: () => log.close() };
  },
};

export const JOURNALED_HOST: LogHost = {
  create: async (platform) => {
    await createJournalDirectory(platform.disk);
    await createDurableLog(logLocation(platform));
  },
  open: async (platform, settings) => {
    const journal = await openJournal(platform.disk, platform.clock);
    const { log } = await openSegmentLog({ ...logLocation(platform), journal }, settings, new TailCacheBudget(0));
    const close = (): Promise<void> => log.close().then(() => journal.close());
    return { log: own(log, false), inspect: async () => [], sync: async () => {}, close };
  },
};

export function logSut(host: LogHost): SutFactory {
  return async (platform) => {
    let hosted: HostedLog;
    try {
      hosted = await host.open(platform, LOG_SETTINGS);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      return offline(thrown.message);
    }
    // There are no other replicas, so everything that was recovered is committed.
    const log = own(hosted.log);
    return {
      observe: () => observeLog(hosted, platform.clock.monotonicMs()),
      append: async () => {
        const value = new TextEncoder().encode(APPENDED_VALUE);
        const batch = buildRecordBatch([{ key: null, value, headers: [], timestamp: 1_000 }], { nowMs: 1_000 });
        log.appendAsLeader(batch, Math.max(0, log.epochAt(log.endOffset)) + 1);
        await log.flush();
        return [];
      },
      close: () => hosted.close(),
    };
  };
}

/** Reports a log that fails to open as an offline partition, as a broker does. */
function offline(error: string): SystemUnderTest {
  const partition: ObservedPartition = { partition: 0, start: 0, end: 0, records: [], error, contradictions: [] };
  const observed: Observed = { topics: [{ name: LOG_TOPIC, topicId: "", config: {}, partitions: [partition] }] };
  return { observe: async () => observed, append: async () => [error], close: async () => {} };
}

async function observeLog({ log, inspect }: HostedLog, nowMs: number): Promise<Observed> {
  const batches: RecordBatch[] = [];
  let error: string | null = null;
  try {
    for (let next = log.startOffset; next < log.endOffset; next = batches.at(-1)!.endOffset) {
      batches.push(...await log.read(next, { maxBytes: READ_BYTES, upTo: log.endOffset }));
    }
  } catch (thrown) {
    error = messageOf(thrown);
  }
  const partition: ObservedPartition = {
    partition: 0,
    start: log.startOffset,
    end: log.endOffset,
    records: observedRecords(batches, log.startOffset),
    error,
    contradictions: error === null
      ? [
        ...epochContradictions(log, batches),
        ...await searchByTime(log, batches),
        ...producerContradictions(log, batches, nowMs),
        ...await transactionContradictions(log, batches),
        ...await inspect(),
      ]
      : [],
  };
  return { topics: [{ name: LOG_TOPIC, topicId: "", config: {}, partitions: [partition] }] };
}

/** I27: the epoch checkpoint agrees with the batches. */
function epochContradictions(log: PartitionLog, batches: readonly RecordBatch[]): string[] {
  const contradictions: string[] = [];
  for (const [at, { baseOffset, lastOffset, leaderEpoch }] of batches.entries()) {
    const offset = Math.max(baseOffset, log.startOffset);
    if (log.epochAt(offset) !== leaderEpoch || log.epochAt(lastOffset) !== leaderEpoch) {
      contradictions.push(
        `the batch at ${offset} has epoch ${leaderEpoch}, but the checkpoint has ${log.epochAt(offset)}`,
      );
    }
    const next = batches[at + 1];
    if (next?.leaderEpoch === leaderEpoch) continue;
    const end = next?.baseOffset ?? log.endOffset;
    const reported = log.endOffsetForEpoch(leaderEpoch);
    // Compaction may have removed the batches around the end of the epoch.
    const isInGap = reported !== null && reported > lastOffset && reported < end;
    if (reported !== end && !isInGap) {
      contradictions.push(
        `epoch ${leaderEpoch} ends at ${end}, but the checkpoint has ${log.endOffsetForEpoch(leaderEpoch)}`,
      );
    }
  }
  return contradictions;
}

async function searchByTime(log: PartitionLog, batches: readonly RecordBatch[]): Promise<string[]> {
  const contradictions: string[] = [];
  const withRecords = batches.filter(({ recordCount }) => recordCount > 0);
  for (const { maxTimestamp } of withRecords) {
    const first = withRecords.find((batch) => batch.maxTimestamp >= maxTimestamp)!;
    const found = await log.batchForTimestamp(maxTimestamp, log.endOffset);
    if (found?.baseOffset !== first.baseOffset) {
      contradictions.push(
        `the first batch at or after ${maxTimestamp} is ${first.baseOffset}, but the lookup returned ${found?.baseOffset}`,
      );
    }
  }
  const last = batches.at(-1);
  const ends = last?.endOffset ?? log.endOffset;
  const isComplete = last !== undefined && last.recordCount === last.lastOffsetDelta + 1;
  if (isComplete && storedRecords(last, 0).at(-1)!.offset + 1 !== ends) {
    contradictions.push(`the last batch does not end at ${ends}`);
  }
  return contradictions;
}

/** The last stable offset and committed reads must match the batches. See `LogScript.appendTransactional`. */
async function transactionContradictions(log: PartitionLog, batches: readonly RecordBatch[]): Promise<string[]> {
  const data = batches.filter(hasTransactionalRecords);
  if (!batches.some(({ isTransactional }) => isTransactional)) return [];
  const open = data.find(({ producerId, baseOffset }) =>
    !batches.some((other) => other.isControl && other.producerId === producerId && other.baseOffset > baseOffset)
  );
  const lastStable = open?.baseOffset ?? log.endOffset;
  if (log.lastStableOffset !== lastStable) {
    return [`the last stable offset is ${log.lastStableOffset}, expected ${lastStable}`];
  }
  const read: RecordBatch[] = [];
  for (let next = log.startOffset; next < lastStable; next = read.at(-1)!.endOffset) {
    read.push(...await log.committed.read(next, READ_BYTES));
  }
  const isCommitted = (batch: RecordBatch): boolean =>
    new TextDecoder().decode(storedRecords(batch, 0)[0]!.value!).startsWith("committed");
  const [found, expected] = [read.filter(hasTransactionalRecords), data.filter(isCommitted)]
    .map((each) => each.map(({ baseOffset }) => baseOffset));
  const stable = expected!.filter((offset) => offset < lastStable);
  return found!.join() === stable.join() ? [] : [`a committed read returns the batches ${found}, expected ${stable}`];
}

/** The producer state must match the log. It may include trimmed batches, but not truncated ones. */
function producerContradictions(log: PartitionLog, batches: readonly RecordBatch[], nowMs: number): string[] {
  const contradictions: string[] = [];
  const last = new Map(
    batches.filter(({ baseSequence }) => baseSequence >= 0).map((batch) => [batch.producerId, batch]),
  );
  for (const [id, { lastOffset }] of last) {
    const known = log.producers.get(id, nowMs)?.batches.at(-1)?.lastOffset;
    if (known !== lastOffset) {
      contradictions.push(`the last batch of producer ${id} ends at ${lastOffset}, but its state has ${known}`);
    }
  }
  for (const { producerId, batches: known } of log.producers.active(nowMs)) {
    const { lastOffset } = known.at(-1)!;
    if (lastOffset >= log.startOffset && !last.has(producerId)) {
      contradictions.push(`the state of producer ${producerId} has a batch ending at ${lastOffset} that is missing`);
    }
  }
  return contradictions;
}
