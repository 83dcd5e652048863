/**
 * Runs Durable Streams through random nodes. Each session creates or forks one stream, appends to it with an idempotent
 * producer while a reader follows it, and then closes it, deletes it or lets it expire. A producer fixes the order of its
 * messages, so the model knows what belongs at every position, whichever responses are lost.
 *
 * I90  Every read returns exactly the model's messages, and an append is stored once, at its position.
 * I91  A read includes every append that was acknowledged before it started.
 * I92  A fork starts with its source's prefix, and a deleted source stays reserved while the fork exists.
 * I93  A stream disappears only by deletion or after its TTL, and never returns. A closed one stays closed.
 * I94  Compaction removes the messages of deleted and expired streams from the log, and no others.
 */
import { SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { StreamPage } from "../../../src/coordinator/streams/types.ts";
import { STREAMS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

/** Replaces `STREAM_LIMITS`, so that a short run has shared partitions, appends outside the index, and sweeps. */
export const LOWERED_STREAM_LIMITS = { partitions: 2, inlineBytesMax: 40, sweepMs: 500 };
const COMPACTION = { "segment.bytes": "2000", "max.compaction.lag.ms": "1000", "delete.retention.ms": "1000" };
const TTL_MS = 2_000;
const EMPTY = new Uint8Array(0);
const PLAIN = { contentType: "text/plain", body: EMPTY, closes: false };

interface Session {
  readonly name: string;
  readonly source: Session | null;
  readonly hasTtl: boolean;
  /** The inherited appends, then those that have been sent. */
  readonly appends: string[];
  readonly inherited: number;
  id: string;
  acknowledged: number;
  /** When the last successful request that resets the TTL was sent. */
  touchedMs: number;
  /** `sent` while the outcome is unknown. */
  closed: "no" | "sent" | "yes";
  deleted: "no" | "sent" | "yes";
  /** A request without a response can still take effect later. */
  hasLostRequest: boolean;
}

export class StreamSessions {
  readonly #client: ClusterClient;
  readonly #sessions: Session[] = [];
  #names = 0;
  #lastFailure = "";

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "streams", true);
  }

  /** Runs one session after another. A name is reused if no request for it can still be in flight. */
  async run(lane: string): Promise<void> {
    const { world, random } = this.#client;
    let last: Session | null = null;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2 * world.configuration.thinkMs));
      if (!world.decides(`${lane} ${step}`, "uses a stream")) continue;
      const isFree: boolean = last?.deleted === "yes" && !last.hasLostRequest;
      const session: Session | null = last = await this.#create(isFree ? last!.name : `s${this.#names++}`);
      if (session === null) continue;
      if (step === 0) await this.#configure();
      let isWriting = true;
      world.spawn(() => this.#follow(session, () => isWriting));
      for (let rounds = random.below(5); rounds > 0 && !world.isEnding; rounds--) await this.#write(session);
      isWriting = false;
      if (random.chance(1, 3)) await this.#close(session);
      const victim = random.pick([session, session, random.pick(this.#sessions)]);
      if (random.chance(1, 2) && (victim === session || victim.closed === "yes")) await this.#delete(victim);
      await this.#read(random.pick(this.#sessions), 0, 0);
    }
  }

  /** Checks every stream and the log. Call it once the cluster has recovered. */
  async finish(): Promise<void> {
    const { world } = this.#client;
    if (this.#sessions.length === 0) return;
    const eventually = (what: string, condition: () => Promise<boolean>): Promise<void> =>
      world.eventually(() => `${what}: ${this.#lastFailure}`, condition);
    await eventually(`${STREAMS_TOPIC} cannot be configured`, () => this.#configure());
    for (const session of this.#sessions) {
      if (session.deleted === "sent") await eventually("a stream cannot be deleted", () => this.#delete(session));
    }
    await world.sleep(3 * TTL_MS);
    for (const session of this.#sessions) {
      if (session.hasTtl) await eventually(`${session.name} does not expire`, () => this.#hasExpired(session));
      await eventually(`${session.name} cannot be read`, async () => await this.#read(session, 0, 0) !== null);
    }
    const kept = this.#sessions.filter(({ deleted }) => deleted === "no");
    for (const { name, source } of kept) {
      if (source?.deleted !== "yes") continue;
      const outcome = await this.#call(source, ({ streams }) => streams.describe(source.name));
      if (outcome === "unknown_stream") world.violate("I92", `${source.name} was freed while its fork ${name} exists`);
    }
    const deadlineMs = world.nowMs + 30_000;
    for (let problem; (problem = await this.#logProblem()) !== null; await world.sleep(500)) {
      if (world.nowMs > deadlineMs) return world.violate("I94", problem);
    }
  }

  async #create(name: string): Promise<Session | null> {
    const { world, random } = this.#client;
    const sources = this.#sessions.filter(({ deleted, hasTtl }) => deleted === "no" && !hasTtl);
    const source = sources.length > 0 && random.chance(1, 3) ? random.pick(sources) : null;
    const position = random.below((source?.acknowledged ?? 0) + 1);
    const subOffset = source !== null && position < source.acknowledged ? random.below(3) : 0;
    const appends = source?.appends.slice(0, position) ?? [];
    if (subOffset > 0) appends.push(source!.appends[position]!.slice(0, subOffset));
    const [hasTtl, inherited] = [random.chance(1, 3), appends.length];
    const session: Session = {
      ...{ name, source, hasTtl, appends, inherited, id: "", acknowledged: inherited, touchedMs: world.nowMs },
      ...{ closed: "no", deleted: "no", hasLostRequest: false },
    };
    const fork = source && { source: source.name, position, subOffset };
    const request = { ...PLAIN, fork, ttlSeconds: hasTtl ? TTL_MS / 1_000 : undefined };
    // A request is not repeated, because a late copy could create the stream again after its deletion.
    const created = await this.#call(session, ({ streams }) => streams.create(name, request));
    // The source's name may belong to another stream by now.
    if (typeof created === "string" || (source !== null && source.deleted !== "no")) return null;
    if (created.end !== inherited) world.violate("I92", `${name} has ${created.end} appends, expected ${inherited}`);
    session.id = created.id;
    this.#sessions.push(session);
    return session;
  }

  /** Sends up to three appends at once, and repeats each until it is acknowledged. */
  async #write(session: Session): Promise<void> {
    const { world, random } = this.#client;
    const send = async (): Promise<void> => {
      const position = session.appends.length;
      const text = `${session.id} ${position}${" ".repeat(random.pick([0, 30]))};`;
      session.appends.push(text);
      const producer = { id: "writer", epoch: 0, seq: position - session.inherited };
      const request = { ...PLAIN, body: new TextEncoder().encode(text), producer, streamSeq: null };
      for (; !world.isEnding; await world.sleep(20)) {
        const [sentMs, isNext] = [world.nowMs, session.acknowledged >= position];
        const result = await this.#call(session, ({ streams }) => streams.append(session.name, request));
        if (result === "unknown_stream" || result === "stream_gone") return this.#onMissing(session);
        if (result === "out_of_order_sequence" && isNext) {
          world.violate("I90", `${session.name} has forgotten its producer`);
        }
        if (typeof result === "string") continue;
        if (result.hasAppended ? result.end !== position + 1 : result.end <= position) {
          world.violate("I90", `Append ${position} of ${session.name} was acknowledged with end ${result.end}`);
        }
        session.acknowledged = Math.max(session.acknowledged, position + 1);
        session.touchedMs = Math.max(session.touchedMs, sentMs);
        return;
      }
    };
    if (session.deleted === "no") await Promise.all(Array.from({ length: random.between(1, 3) }, send));
    await world.sleep(random.below(session.hasTtl ? TTL_MS : 100));
  }

  async #close(session: Session): Promise<void> {
    if (session.deleted !== "no") return;
    session.closed = "sent";
    const request = { ...PLAIN, closes: true, producer: null, streamSeq: null };
    const result = await this.#call(session, ({ streams }) => streams.append(session.name, request));
    if (typeof result !== "string") session.closed = "yes";
  }

  async #delete(session: Session): Promise<boolean> {
    if (session.deleted === "yes") return true;
    // Two requests could overlap, and the second could delete a later stream with this name.
    session.hasLostRequest ||= session.deleted === "sent";
    session.deleted = "sent";
    const result = await this.#call(session, ({ streams }) => streams.delete(session.name));
    if (result !== undefined && result !== "unknown_stream" && result !== "stream_gone") return false;
    session.deleted = "yes";
    return true;
  }

  async #follow(session: Session, isWriting: () => boolean): Promise<void> {
    const { world } = this.#client;
    for (let from = 0; isWriting() && session.deleted === "no"; await world.sleep(10)) {
      from = await this.#read(session, from, 1_500) ?? from;
    }
  }

  /** Checks one page. Returns the next position, or null if the read failed. */
  async #read(session: Session, from: number, waitMs: number): Promise<number | null> {
    const { world, random } = this.#client;
    const { name, id, acknowledged, closed, deleted } = session;
    const sentMs = world.nowMs;
    const request = {
      from,
      waitMs,
      bytesMax: waitMs > 0 ? random.pick([1, 1e6]) : 1e6,
      mayExceed: true,
      streamId: null,
    };
    const page: StreamPage | string = await this.#call(null, ({ streams }) => streams.read(name, request).result);
    if (page === "unknown_stream" || page === "stream_gone" || (typeof page !== "string" && page.id !== id)) {
      this.#onMissing(session);
      return from;
    }
    if (page === "invalid_request" && session.deleted === "no") world.violate("I91", `${name} ends before ${from}`);
    if (typeof page === "string") return null;
    if (deleted === "yes") world.violate("I93", `${name} can be read after it had disappeared`);
    if (page.isClosed ? session.closed === "no" : closed === "yes") {
      world.violate("I93", `${name} has isClosed ${page.isClosed}`);
    }
    if (page.end < acknowledged) {
      world.violate("I91", `${name} ends at ${page.end}, and ${acknowledged} was acknowledged`);
    }
    const [found, expected] = [new TextDecoder().decode(page.body), session.appends.slice(from, page.next).join("")];
    if (found !== expected || page.end > session.appends.length) {
      world.violate(from < session.inherited ? "I92" : "I90", `${name} from ${from} has "${found}", not "${expected}"`);
    }
    session.touchedMs = Math.max(session.touchedMs, sentMs);
    session.acknowledged = Math.max(session.acknowledged, page.end);
    return page.next;
  }

  #onMissing(session: Session): void {
    const { world } = this.#client;
    const idleMs = world.nowMs - session.touchedMs;
    // A host's monotonic clock can run slightly fast.
    if (session.deleted === "no" && !(session.hasTtl && idleMs >= 0.9 * TTL_MS)) {
      world.violate("I93", `${session.name} disappeared ${idleMs} ms after it was last used`);
    }
    // Requests of the session may still be in flight.
    session.hasLostRequest ||= session.deleted !== "yes";
    session.deleted = "yes";
  }

  async #hasExpired(session: Session): Promise<boolean> {
    const info = await this.#call(null, ({ streams }) => streams.describe(session.name));
    const isMissing = typeof info === "string"
      ? info === "unknown_stream" || info === "stream_gone"
      : info.id !== session.id;
    if (isMissing) this.#onMissing(session);
    return isMissing;
  }

  /** Compares the messages in the log with the model. Returns null if they agree. */
  async #logProblem(): Promise<string | null> {
    const stored = new Set<string>();
    for (let partition = 0; partition < LOWERED_STREAM_LIMITS.partitions; partition++) {
      for (let offset = 0;;) {
        const partitions = [{ topic: STREAMS_TOPIC, partition, offset, maxBytes: 1e6 }];
        const request = { partitions, minBytes: 0, waitMs: 0, maxBytes: 1e6 };
        const fetched = await this.#call(null, (broker) => broker.fetch(request).result);
        if (typeof fetched === "string" || fetched[0]!.error !== undefined) return `${STREAMS_TOPIC} cannot be read`;
        const { batches } = fetched[0]!;
        if (batches.length === 0) break;
        for (const { key, value } of batches.flatMap((batch) => readRecords(batch) as StoredRecord[])) {
          stored.add([key, value].map((bytes) => new TextDecoder().decode(bytes ?? EMPTY)).join());
        }
        offset = batches.at(-1)!.endOffset;
      }
    }
    for (const { name, appends, inherited, acknowledged, deleted } of this.#sessions) {
      const isKept = deleted === "no";
      const wrong = appends.slice(inherited, acknowledged).find((text) => stored.has(`${name},${text}`) !== isKept);
      if (wrong !== undefined) return `The log ${isKept ? "lacks" : "still has"} "${wrong}" of ${name}`;
    }
    return null;
  }

  async #configure(): Promise<boolean> {
    return typeof await this.#call(null, (broker) => broker.alterTopic(STREAMS_TOPIC, { config: COMPACTION })) !==
      "string";
  }

  /** Returns the result, or the name of the error. `session` is the one that the request may change. */
  async #call<Result>(session: Session | null, work: (broker: BrokerApi) => Promise<Result>): Promise<Result | string> {
    const { world, random } = this.#client;
    try {
      return await this.#client.call(random.pick(world.hosts), work);
    } catch (thrown) {
      this.#lastFailure = String(failureOf(thrown));
      const isRejection = thrown instanceof SentinelError && thrown.definition.httpStatus < 429;
      if (session !== null && !isRejection) session.hasLostRequest = true;
      return thrown instanceof SentinelError ? thrown.code : "no response";
    }
  }
}
