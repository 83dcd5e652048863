import { PlatformError } from "../base/errors.ts";
import { isSameReplica, type Offset, type ReplicaId } from "../base/ids.ts";
import { isFromLeader, type RaftMessage, type RequestVote } from "../raft/messages.ts";
import type { StoredReplica } from "../storage/node_state.ts";
import type { VoteStore } from "./vote_store.ts";

const EMPTY_REPLY = { matchOffset: 0, endOffset: 0, startOffset: 0, round: 0, isFull: true, diverging: null };

export interface CorruptReplicaOptions {
  readonly group: string;
  readonly votes: VoteStore;
  /** The lost log had committed records below this offset; 0 if that is not known. */
  readonly committedOffset: Offset;
  readonly send: (to: ReplicaId, fromIncarnation: number, message: RaftMessage) => void;
  /** Called once, when a leader has contacted the replica. The log may be rebuilt from then on. */
  readonly onLeader: () => void;
}

/**
 * Stands in for a replica whose log is corrupt or missing, until it is rebuilt.
 *
 * Its files are left alone until a leader makes contact, because until then they may hold the only copy of some
 * records. Meanwhile it casts suspect votes, so that an election that needs every voter can finish without it having
 * a log. It never campaigns.
 */
export class CorruptReplica {
  readonly #options: CorruptReplicaOptions;
  #hasLeader = false;

  constructor(options: CorruptReplicaOptions) {
    this.#options = options;
  }

  receive(from: ReplicaId, toIncarnation: number, message: RaftMessage): void {
    const { group, votes, committedOffset, send, onLeader } = this.#options;
    const row = votes.get(group);
    if (row === null) return;
    const stored = { ...row, minEndOffset: Math.max(row.minEndOffset ?? 0, committedOffset) };
    if (message.kind === "RequestVote") {
      if (toIncarnation === stored.incarnation) this.#vote(from, message, stored);
      else send(from, stored.incarnation, { kind: "Present" });
    } else if (isFromLeader(message) && message.epoch < stored.epoch) {
      // The reply's epoch makes the leader step down. Its successor can then repair this replica.
      const reply = { kind: "AppendReply", epoch: stored.epoch, ...EMPTY_REPLY } as const;
      this.#store(stored, () => send(from, stored.incarnation, reply));
    } else if (isFromLeader(message) && !this.#hasLeader) {
      this.#hasLeader = true;
      const commitOffset = message.kind === "AppendEntries" ? message.commitOffset : message.snapshot.startOffset;
      this.#store({ ...stored, minEndOffset: Math.max(stored.minEndOffset, commitOffset) }, () => {});
      onLeader();
    }
  }

  #vote(from: ReplicaId, { epoch, endOffset, isPreVote }: RequestVote, stored: StoredReplica): void {
    const reply = (message: RaftMessage): void => this.#options.send(from, stored.incarnation, message);
    const isFree = epoch > stored.epoch ||
      (!isPreVote && epoch === stored.epoch && isSameReplica(stored.votedFor ?? from, from));
    if (!isFree || endOffset < (stored.minEndOffset ?? 0)) {
      // Like any epoch that a replica reveals, this one must be durable first.
      this.#store(stored, () => reply({ kind: "VoteReply", epoch: stored.epoch, isPreVote, isGranted: false }));
    } else if (isPreVote) reply({ kind: "SuspectVote", epoch, isPreVote });
    else this.#store({ ...stored, epoch, votedFor: from }, () => reply({ kind: "SuspectVote", epoch, isPreVote }));
  }

  /** If the write fails, no reply is sent and the candidate retries. */
  #store(stored: StoredReplica, onStored: () => void): void {
    this.#options.votes.put(this.#options.group, stored).then(onStored, (thrown: unknown) => {
      if (!(thrown instanceof PlatformError)) throw thrown;
    });
  }
}
