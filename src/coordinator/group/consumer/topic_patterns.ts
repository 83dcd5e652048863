/**
 * Resolves regex subscriptions to topic names. Results are cached by pattern, and only the topics that have changed since
 * are matched again. Compiled patterns are not cached, because each can hold megabytes of automaton states.
 *
 * One compilation or match can block the event loop for 100 ms or more. All scans therefore take turns, and each turn is
 * followed by an equally long pause, so that patterns use at most half of the node's time.
 *
 * Internal topics never match, as with Kafka's default of `exclude.internal.topics`.
 */
import { SentinelError } from "../../../base/errors.ts";
import { FairShare, type Owner } from "../../../base/fair_share.ts";
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { isInternalTopic } from "../../../metadata/internal_topics.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Pattern, Regex } from "../../../platform/regex.ts";
import type { Authorizer } from "../../../security/authorizer.ts";

export interface TopicPatternsOptions {
  readonly topics: { names(): readonly string[]; get(name: string): object | undefined };
  readonly regex: Regex;
  readonly clock: Clock;
  /** Changes whenever an ACL does. */
  readonly aclVersion: () => number;
}

/** The permissions of a member. */
export type TopicViewer = Pick<Authorizer, "allows" | "authenticationError">;

interface CacheEntry {
  /** Sorted. The array is replaced when its contents change. */
  matches: readonly string[];
  /** The topics that were created or deleted since `matches` was computed, or null if all must be matched. */
  changed: Set<string> | null;
  scan: Promise<void> | null;
}

interface Visible {
  readonly matches: readonly string[];
  readonly aclVersion: number;
  readonly topics: readonly string[];
}

export class TopicPatterns {
  readonly #options: TopicPatternsOptions;
  /** The least recently used pattern comes first. */
  readonly #cache = new Map<string, CacheEntry>();
  readonly #visible = new WeakMap<TopicViewer, Visible>();
  readonly #scans = new FairShare(CONSUMER_LIMITS.regexScansMax, "regex subscriptions that are being resolved");
  /** Resolves when all queued turns have ended. Each scan queues one at a time. */
  #turns: Promise<unknown> = Promise.resolve();
  /** When the pause after the latest turn ends, on the monotonic clock. */
  #nextTurnMs = -Infinity;

  constructor(options: TopicPatternsOptions) {
    this.#options = options;
  }

  onTopicChanged(name: string): void {
    for (const entry of this.#cache.values()) {
      if (entry.changed !== null && entry.changed.add(name).size > CONSUMER_LIMITS.regexChangedTopicsMax) {
        entry.changed = null;
      }
    }
  }

  /**
   * Returns the sorted names of the topics that match `source` entirely and that `viewer` may describe. A null viewer may
   * describe all. Rejects with `invalid_regular_expression`, or with `overloaded` if `owner` has too many scans running.
   */
  async resolve(source: string, viewer: TopicViewer | null, owner: Owner): Promise<readonly string[]> {
    const entry = this.#cache.get(source) ?? { matches: [], changed: null, scan: null };
    if (entry.scan === null && entry.changed?.size !== 0) {
      checkCompileCost(source);
      if (!this.#scans.tryAdd(owner)) throw this.#scans.error(owner, "Retry later");
      entry.scan = this.#scan(source, entry, owner);
    }
    this.#cache.delete(source);
    this.#cache.set(source, entry);
    await entry.scan;
    return viewer === null ? entry.matches : this.#visibleTo(viewer, entry.matches);
  }

  async #scan(source: string, entry: CacheEntry, owner: Owner): Promise<void> {
    const { topics } = this.#options;
    try {
      const pattern = await this.#inTurn(() => this.#compile(source));
      const { changed } = entry;
      entry.changed = new Set();
      const matches = changed === null ? [] : entry.matches.filter((name) => !changed.has(name));
      const names = [...changed ?? topics.names()];
      const matchSome = (): void => {
        for (let steps = 0; names.length > 0 && steps < CONSUMER_LIMITS.regexStepsPerTurnMax;) {
          const name = names.pop()!;
          if (topics.get(name) === undefined || isInternalTopic(name)) continue;
          if (pattern.matches(name)) matches.push(name);
          steps += pattern.programSize * name.length;
        }
      };
      while (names.length > 0) {
        await this.#inTurn(matchSome);
        if (names.length > 0) await this.#sleep(0);
      }
      entry.matches = matches.sort();
      this.#evict();
    } catch (thrown) {
      this.#cache.delete(source);
      throw thrown;
    } finally {
      entry.scan = null;
      this.#scans.release(owner);
    }
  }

  #inTurn<Result>(work: () => Result | Promise<Result>): Promise<Result> {
    const { clock } = this.#options;
    const result = this.#turns.then(async () => {
      const pauseMs = this.#nextTurnMs - clock.monotonicMs();
      if (pauseMs > 0) await this.#sleep(pauseMs);
      const startMs = clock.monotonicMs();
      try {
        return await work();
      } finally {
        const endMs = clock.monotonicMs();
        this.#nextTurnMs = endMs + (endMs - startMs);
      }
    });
    this.#turns = result.then(() => {}, () => {});
    return result;
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#options.clock.after(delayMs, resolve));
  }

  async #compile(source: string): Promise<Pattern> {
    const pattern = await this.#options.regex.compile(source).catch((thrown: unknown) => {
      throw invalidPattern(source, thrown instanceof Error ? thrown.message.slice(0, 200) : String(thrown));
    });
    if (pattern.programSize <= CONSUMER_LIMITS.regexProgramSizeMax) return pattern;
    const reason =
      `it compiles to ${pattern.programSize} instructions, and the limit is ${CONSUMER_LIMITS.regexProgramSizeMax}`;
    throw invalidPattern(source, reason);
  }

  #evict(): void {
    let names = 0;
    for (const { matches } of this.#cache.values()) names += matches.length;
    for (const [source, { matches, scan }] of this.#cache) {
      if (this.#cache.size <= CONSUMER_LIMITS.regexCachedPatternsMax && names <= CONSUMER_LIMITS.regexCachedNamesMax) {
        return;
      }
      if (scan !== null) continue;
      this.#cache.delete(source);
      names -= matches.length;
    }
  }

  #visibleTo(viewer: TopicViewer, matches: readonly string[]): readonly string[] {
    const aclVersion = this.#options.aclVersion();
    const known = this.#visible.get(viewer);
    if (known?.matches === matches && known.aclVersion === aclVersion) return known.topics;
    // Credentials that expired during the scan allow nothing, which must not be mistaken for a change of subscription.
    const error = viewer.authenticationError();
    if (error !== null) throw error;
    const topics = matches.filter((name) => viewer.allows("describe", "topic", name));
    this.#visible.set(viewer, { matches, aclVersion, topics });
    return topics;
  }
}

/** Rejects the patterns whose compilation alone would block the event loop, since it cannot be interrupted. */
function checkCompileCost(source: string): void {
  if (source.length > CONSUMER_LIMITS.regexCharsMax || !source.isWellFormed()) {
    throw invalidPattern(
      source,
      `it has ${source.length} characters, and the limit is ${CONSUMER_LIMITS.regexCharsMax}`,
    );
  }
  // Folding the case of a Unicode class visits each of its code points.
  if (/\(\?[a-zA-Z-]*i/.test(source) && /\\[pP]|\\x\{|[^ -~]/.test(source)) {
    throw invalidPattern(source, "the flag i cannot be combined with Unicode classes. Topic names are ASCII");
  }
  const classes = source.match(/\\[pP]/g)?.length ?? 0;
  if (classes > CONSUMER_LIMITS.regexUnicodeClassesMax) {
    const reason = `it has ${classes} Unicode classes, and the limit is ${CONSUMER_LIMITS.regexUnicodeClassesMax}`;
    throw invalidPattern(source, `${reason}. Topic names are ASCII, so use a class such as [a-zA-Z]`);
  }
  // Counted repetitions are compiled by copying. Only those of groups can nest, and RE2 limits their product to 1,000.
  let ofGroups = 1;
  let ofAtoms = 1;
  for (const [, groupEnd, min, max] of source.matchAll(/(\)|\\E)?\{(\d+)(?:,(\d*))?\}/g)) {
    const count = Math.min(Math.max(1, Number(min), Number(max ?? 0)), 1_000);
    if (groupEnd === undefined) ofAtoms = Math.max(ofAtoms, count);
    else ofGroups = Math.min(ofGroups * count, 1_000);
  }
  if (source.length * Math.min(ofGroups * ofAtoms, 1_000) > CONSUMER_LIMITS.regexExpandedCharsMax) {
    throw invalidPattern(source, "its counted repetitions are too large. Use * or + instead");
  }
}

function invalidPattern(source: string, reason: string): SentinelError {
  const detail = `Invalid SubscribedTopicRegex ${JSON.stringify(source.slice(0, 100))}: ${reason}`;
  return new SentinelError("invalid_regular_expression", detail.toWellFormed());
}
