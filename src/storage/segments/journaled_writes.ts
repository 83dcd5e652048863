/** Tracks which writes of one log are durable through the journal, and which need a sync of the active segment. */
import type { Journal, JournalPin } from "./journal.ts";
import { entryPrefixOf, type WritePlace } from "./journal_format.ts";
import type { JournalGroup } from "./journal_ring.ts";

/** A log, as the journal sees it. */
export interface JournalClient {
  readonly directory: string;
  /** Syncs the active segment and advances the recovery point. Never rejects: the log handles its own failure. */
  checkpoint(): Promise<void>;
}

export class JournaledWrites {
  readonly #journal: Journal;
  readonly #client: JournalClient;
  readonly #prefix: Uint8Array;
  /** The number of writes so far, and their number at the last write of each kind. */
  #writes = 0;
  #lastJournaled = 0;
  #lastBypassed = 0;
  #lastSynced = 0;
  #lastGroup: JournalGroup | null = null;
  /** Protects the entries that were added since the last sync of the segment started. */
  #pin: JournalPin | null = null;

  constructor(journal: Journal, client: JournalClient, identity: Uint8Array) {
    this.#journal = journal;
    this.#client = client;
    this.#prefix = entryPrefixOf(client.directory.slice(client.directory.lastIndexOf("/") + 1), identity);
  }

  /** Whether some writes may be durable only in the journal. */
  get isSegmentBehind(): boolean {
    return this.#lastJournaled > this.#lastSynced;
  }

  /** Call it after each successful write to the segment. A write that no one waits for bypasses the journal. */
  onWritten(place: WritePlace, slices: readonly Uint8Array[], isSyncRequested: boolean): void {
    this.#writes += 1;
    const group = isSyncRequested ? this.#journal.add(this.#prefix, place, slices) : null;
    if (group === null) {
      this.#lastBypassed = this.#writes;
      return;
    }
    this.#lastJournaled = this.#writes;
    this.#lastGroup = group;
    this.#pin ??= this.#journal.pin(this.#client, group);
  }

  /**
   * Resolves with true when the journal has made all writes so far durable. If the result is null or resolves with false,
   * the segment must be synced. That includes small writes after a bypassed one, which would be replayed behind a hole.
   */
  sync(): Promise<boolean> | null {
    return this.#lastBypassed > this.#lastSynced || !this.isSegmentBehind ? null : this.#lastGroup!.isDurable;
  }

  /**
   * Runs `sync`, which syncs the active segment, and releases the entries that it covers. If it fails, the journal keeps
   * them for the next startup. Calls must not overlap.
   */
  async syncSegment(sync: () => Promise<void>): Promise<void> {
    const [writes, pin] = [this.#writes, this.#pin];
    this.#pin = null;
    await sync();
    this.#lastSynced = writes;
    if (pin !== null) this.#journal.unpin(pin);
  }
}
