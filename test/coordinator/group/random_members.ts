/** Group members that send random valid and invalid requests. A model checks every response. */
import assert from "node:assert/strict";
import { readAssignment } from "../../../src/coordinator/group/consumer_protocol.ts";
import type { GroupResult, JoinResult, SyncResult, TopicPartition } from "../../../src/coordinator/group/types.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { GROUP_SETTINGS, GroupHarness } from "./group_harness.ts";

const PARTITIONS: readonly TopicPartition[] = [0, 1, 2, 3, 4].map((partition) => ({ topic: "t", partition }));
const SESSION_MS = 10_000;
const REBALANCE_MS = 20_000;
/** The longest that an undisturbed rebalance can take: the initial delay, plus rebalance and session timeouts. */
const SETTLE_MS = 3_000 + 2 * REBALANCE_MS + 2 * SESSION_MS;
const STEP_MS = 1_000;

interface Member {
  readonly name: string;
  readonly instanceId: string | null;
  memberId: string;
  generation: number;
  /** `owner`: the member has an assignment that it believes is current. */
  state: "out" | "joining" | "joined" | "syncing" | "owner" | "silent";
  joined: JoinResult | null;
  isNewStyle: boolean;
}

interface Commit {
  readonly partition: number;
  readonly offset: number;
}

export class RandomMembers {
  readonly #harness = new GroupHarness({ ...GROUP_SETTINGS, groupMaxSize: 8 });
  readonly #random: SeededRandom;
  readonly #members: Member[];
  readonly #callbacks = new Map<number, (result: GroupResult) => void>();
  /** The member that was assigned each partition, by generation. */
  readonly #owners = new Map<number, Map<number, string>>();
  /** The last acknowledged offset of each partition. */
  readonly #acknowledged = new Map<number, number>();
  /** The accepted commits that are still in flight, in order. */
  #inFlightCommits: Commit[] = [];
  #generationMax = 0;
  #offset = 0;
  readonly seen = { stable: 0, restarts: 0, fenced: 0, failedAppends: 0, commits: 0 };

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#members = ["A", "B", "C", "D", "E"].map((name, at) => ({
      name,
      instanceId: at < 2 ? `static-${name}` : null,
      memberId: "",
      generation: -1,
      state: "out",
      joined: null,
      isNewStyle: at !== 4,
    }));
    this.#harness.onResponse = (requestId, result) => {
      const onResult = this.#callbacks.get(requestId);
      this.#callbacks.delete(requestId);
      onResult?.(result);
    };
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      this.#step();
      this.#drainEffects();
      this.#check();
    }
    this.#stabilize();
  }

  #step(): void {
    const choice = this.#random.below(100);
    const member = this.#random.pick(this.#members);
    if (choice < 62) this.#act(member);
    else if (choice < 78) this.#harness.advance(this.#random.below(4_000), () => this.#drainEffects());
    else if (choice < 92) this.#settleOne(null);
    else if (choice < 94) member.state = "silent";
    else if (choice < 96) this.#leave(member);
    else if (choice < 97) this.#zombie(member);
    else if (choice < 98) this.#settleOne("coordinator_unavailable");
    else if (choice < 99) this.#restart();
    else this.#replace(member);
  }

  /** Performs the client's next protocol step. */
  #act(member: Member): void {
    switch (member.state) {
      case "out":
        return this.#join(member);
      case "joined":
        return this.#sync(member);
      case "owner":
        if (this.#random.below(2) === 0) this.#heartbeat(member);
        else this.#commit(member);
        return;
      default:
        return;
    }
  }

  #join(member: Member): void {
    member.state = "joining";
    const requestId = this.#harness.join(member.name, {
      memberId: member.memberId,
      instanceId: member.instanceId,
      sessionMs: SESSION_MS,
      rebalanceMs: REBALANCE_MS,
      protocols: this.#random.below(8) === 0 ? ["sticky", "range"] : ["range", "sticky"],
      requiresKnownMemberId: member.isNewStyle,
      supportsSkippingAssignment: this.#random.below(2) === 0,
    });
    this.#callbacks.set(requestId, (result) => this.#onJoined(member, result as JoinResult));
  }

  #onJoined(member: Member, result: JoinResult): void {
    if (member.state !== "joining") return;
    member.state = "out";
    if (result.error === "member_id_required") member.memberId = result.memberId;
    else if (result.error === "unknown_member" || result.error === "member_fenced") this.#resetMemberId(member);
    if (result.error !== null) return;
    assert.ok(result.generation >= this.#generationMax, `generation ${result.generation} after ${this.#generationMax}`);
    member.memberId = result.memberId;
    member.generation = result.generation;
    member.joined = result;
    member.state = "joined";
  }

  #sync(member: Member): void {
    const { joined } = member;
    assert.ok(joined !== null);
    member.state = "syncing";
    const assignments = new Map<string, TopicPartition[]>(joined.members.map(({ memberId }) => [memberId, []]));
    if (!joined.skipAssignment && joined.members.length > 0) {
      PARTITIONS.forEach((partition, at) =>
        assignments.get(joined.members[at % joined.members.length]!.memberId)!.push(partition)
      );
    }
    const identity = { memberId: member.memberId, generation: member.generation, instanceId: member.instanceId };
    const { generation } = member;
    this.#callbacks.set(
      this.#harness.sync(identity, assignments),
      (result) => this.#onSynced(member, generation, result as SyncResult),
    );
  }

  #onSynced(member: Member, generation: number, result: SyncResult): void {
    if (result.error === null) this.#own(member, generation, result);
    if (member.state !== "syncing" || member.generation !== generation) return;
    member.state = result.error === null ? "owner" : "out";
    if (result.error === "unknown_member" || result.error === "member_fenced") this.#resetMemberId(member);
  }

  /** I29: a partition has at most one owner per generation. Also checks that the generation is stored. */
  #own(member: Member, generation: number, result: SyncResult): void {
    this.#generationMax = Math.max(this.#generationMax, generation);
    const partitions = readAssignment(result.assignment);
    assert.ok(partitions !== null);
    let owners = this.#owners.get(generation);
    if (owners === undefined) this.#owners.set(generation, owners = new Map());
    const owner = member.instanceId ?? member.name;
    for (const { partition } of partitions) {
      const other: string = owners.get(partition) ?? owner;
      assert.equal(other, owner, `partition ${partition} has two owners in generation ${generation}`);
      owners.set(partition, owner);
    }
    const stored = this.#harness.records.some((record) =>
      record.type === "group" && record.value?.generation === generation
    );
    assert.ok(stored, `generation ${generation} was sent to a member before it was stored`);
  }

  #heartbeat(member: Member): void {
    const { memberId, generation, instanceId } = member;
    const error = this.#harness.group.membership.heartbeat({ memberId, generation, instanceId }, this.#harness.now);
    if (error === null) return;
    if (error === "unknown_member" || error === "member_fenced" || error === "illegal_generation") {
      this.#resetMemberId(member);
    }
    member.state = "out";
  }

  #commit(member: Member): void {
    const { memberId, generation } = member;
    this.#tryCommit(memberId, generation, (error) => {
      if (error !== null && member.generation === generation) member.state = "out";
      if (error === "unknown_member" || error === "illegal_generation") this.#resetMemberId(member);
    });
  }

  /** Commits with a stale generation or an unknown member id. `#tryCommit` decides whether that may succeed. */
  #zombie(member: Member): void {
    const memberId = this.#random.below(2) === 0 ? `${member.name}-0` : member.memberId;
    this.#tryCommit(memberId, Math.max(0, member.generation - 1), (error) => {
      if (error !== null) this.seen.fenced += 1;
    });
  }

  /** I30: a commit is accepted only with a current member id and generation, and is visible once it is acknowledged. */
  #tryCommit(memberId: string, generation: number, onResult: (error: string | null) => void): void {
    const { group } = this.#harness;
    const { state, generation: current, members } = group.describe(this.#harness.now);
    const isMember = members.some((each) => each.memberId === memberId) && generation === current;
    const mayCommit = (isMember && state !== "CompletingRebalance") || (generation < 0 && state === "Empty");
    const commit = { partition: this.#random.below(PARTITIONS.length), offset: ++this.#offset };
    const requestId = this.#harness.commit(
      { memberId, generation },
      { topic: "t", partition: commit.partition },
      commit.offset,
    );
    if (mayCommit) this.#inFlightCommits.push(commit);
    let isSettled = false;
    this.#callbacks.set(requestId, (result) => {
      isSettled = true;
      this.#inFlightCommits = this.#inFlightCommits.filter((each) => each !== commit);
      if (result.error === null) {
        assert.ok(mayCommit, `a commit of ${memberId} in generation ${generation} was accepted`);
        this.#acknowledged.set(commit.partition, commit.offset);
        this.seen.commits += 1;
      }
      onResult(result.error);
    });
    this.#drainEffects();
    assert.equal(isSettled, !mayCommit, `a commit of ${memberId} in generation ${generation} in ${state}`);
  }

  #leave(member: Member): void {
    if (member.memberId === "") return;
    this.#harness.group.membership.leave(
      [{ memberId: member.memberId, instanceId: member.instanceId }],
      this.#harness.now,
    );
    this.#resetMemberId(member);
    member.state = "out";
  }

  /** Simulates a client restart, which loses the member id. */
  #replace(member: Member): void {
    this.#resetMemberId(member);
    member.state = "out";
  }

  #resetMemberId(member: Member): void {
    member.memberId = "";
    member.generation = -1;
  }

  #settleOne(failure: "coordinator_unavailable" | null): void {
    if (this.#harness.pending.size === 0) return;
    if (failure !== null) this.seen.failedAppends += 1;
    this.#harness.completeAppend(failure);
  }

  /** Simulates a coordinator crash. A prefix of the unacknowledged appends may survive. */
  #restart(): void {
    const survivors = [...this.#harness.pending.values()].slice(0, this.#random.below(this.#harness.pending.size + 1));
    for (const records of survivors) this.#harness.records.push(...records);
    for (const record of survivors.flat()) {
      if (record.type === "offset" && record.value !== null) {
        this.#acknowledged.set(record.partition, record.value.offset);
      }
    }
    this.#inFlightCommits = [];
    this.#callbacks.clear();
    this.#harness.restart();
    for (const member of this.#members) {
      if (member.state === "joining" || member.state === "syncing") member.state = "out";
    }
    this.seen.restarts += 1;
  }

  #drainEffects(): void {
    while (this.#harness.drainEffects().length > 0);
  }

  #check(): void {
    const { group } = this.#harness;
    if (group.state === "Stable") this.seen.stable += 1;
    for (const { partition } of PARTITIONS) {
      const expected = this.#acknowledged.get(partition) ?? null;
      assert.equal(
        group.offsets.get("t", partition)?.offset ?? null,
        expected,
        `the committed offset of partition ${partition}`,
      );
    }
  }

  /** I31: once the faults stop, every partition gets an owner within a bounded time. */
  #stabilize(): void {
    for (const member of this.#members) if (member.state === "silent") member.state = "out";
    for (let elapsedMs = 0; elapsedMs < SETTLE_MS; elapsedMs += STEP_MS) {
      for (const member of this.#members) {
        if (member.state === "owner") this.#heartbeat(member);
        else this.#act(member);
        this.#drainEffects();
        while (this.#harness.pending.size > 0) {
          this.#harness.completeAppend(null);
          this.#drainEffects();
        }
      }
      this.#harness.advance(STEP_MS, () => this.#drainEffects());
    }
    const description = this.#harness.group.describe(this.#harness.now);
    assert.equal(description.state, "Stable");
    const owned = description.members.flatMap(({ partitions }) => partitions.map(({ partition }) => partition));
    assert.deepEqual(owned.sort(), PARTITIONS.map(({ partition }) => partition));
    assert.equal(description.members.length, this.#members.length);
  }
}
