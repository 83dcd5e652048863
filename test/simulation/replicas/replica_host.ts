/**
 * A host with one replica of the partition. It runs the broker's real log, vote store, Raft driver and `LocalReplica`,
 * without the layers above them.
 */
import { SimulatedDisk } from "../../../adapters/simulation/disk.ts";
import { overwrite } from "../../../adapters/simulation/disk_corruption.ts";
import type { SimulatedProcess } from "../../../adapters/simulation/platform.ts";
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { BLOCK_BYTES, Volume } from "../../../adapters/simulation/volume.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { RaftDriver } from "../../../src/cluster/raft_driver.ts";
import { firstReplica, newReplica, recoveryGuardOf, type VoteStore } from "../../../src/cluster/vote_store.ts";
import { LocalReplica } from "../../../src/cluster/local_replica.ts";
import { decodeRaftFrame } from "../../../src/cluster/raft_frames.ts";
import { isCorruption } from "../../../src/storage/corruption.ts";
import { NODE_STATE_FILE, NodeState } from "../../../src/storage/node_state.ts";
import type { StoredVote } from "../../../src/raft/messages.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { joined } from "../../cluster/memory_peers.ts";
import { YieldingClock } from "../../storage/compaction/compaction_fixture.ts";
import type { OpenEngine } from "../../storage/log_engines.ts";
import { DATA_PATH, Host } from "../hosts/host.ts";
import { powerLoss } from "../nemesis.ts";
import type { ReplicasWorld } from "./replicas_world.ts";
import { WatchedReplica } from "./watched_replica.ts";

const GROUP = { id: "orders-0", name: "orders-0" };
const CORRUPT_PAGE = new Uint8Array(BLOCK_BYTES).fill(0xaa);

export interface RunningReplica {
  readonly engine: OpenEngine;
  readonly driver: RaftDriver;
  readonly replica: LocalReplica;
  readonly watched: WatchedReplica;
}

export class ReplicaHost extends Host<RunningReplica> {
  readonly node: NodeId;
  readonly #world: ReplicasWorld;
  /** The kind of replica that the next startup creates on the empty disk, or null if the replica exists. */
  #toCreate: "first" | "later" | null;
  /** The epoch of the last message that this process sent. */
  #sentEpoch = -1;
  /**
   * The Raft driver of the current process. It exists before `running` is set, while a corrupt replica waits for a
   * leader.
   */
  driver: RaftDriver | null = null;
  /** Whether the host's files may be corrupt. Cleared when a rebuild replaces them. */
  isCorrupt = false;
  /** The replica of the latest process that opened this disk. */
  latest: WatchedReplica | null = null;

  constructor(world: ReplicasWorld, node: NodeId, toCreate: "first" | "later") {
    super(world, `n${node}`);
    this.#world = world;
    this.node = node;
    this.#toCreate = toCreate;
  }

  get isLeading(): boolean {
    return this.running?.replica.isLeader === true;
  }

  get isListening(): boolean {
    return this.process !== null && this.driver !== null;
  }

  override kill(): void {
    super.kill();
    this.#world.network.notifyStopped(this);
  }

  loseDisk(): void {
    this.kill();
    this.volume = new Volume();
    this.isCorrupt = false;
    this.latest = null;
    this.#toCreate = "later";
    this.start();
  }

  /**
   * Passes the checkers the log that a power loss would leave now. This takes no virtual time. A host with corrupt
   * files is skipped, unless all its records have been read since (`isVerified`).
   */
  async audit(random: SimulatedRandom, { isVerified = false } = {}): Promise<void> {
    if (this.running === null || (this.isCorrupt && !isVerified)) return;
    const { watched } = this.running;
    const { engine, log: settings } = this.#world.configuration;
    const image = afterPowerLoss(this.volume, powerLoss(random));
    image.capacityBytes = Infinity;
    const options = { clock: new YieldingClock(), commits: false };
    const { log } = await engine.open(new SimulatedDisk(image), settings, options).catch((thrown: unknown) => {
      // Reads cannot detect corruption below the log start offset or in files that only recovery opens. Rejecting such
      // a log is what I44 requires: the replica is then rebuilt. A log that does open gets all checks.
      if (this.isCorrupt && isCorruption(thrown)) return { log: null };
      throw thrown;
    });
    if (log === null) return;
    const batches: RecordBatch[] = [];
    for (let next = log.startOffset; next < log.endOffset; next = batches.at(-1)!.endOffset) {
      const read = await log.read(next, { maxBytes: 100_000, upTo: log.endOffset });
      if (read.length === 0) break;
      batches.push(...read);
    }
    this.#world.notifyCheckers((checker) => checker.recovered?.(watched, log, false));
    this.#world.notifyCheckers((checker) => checker.audited?.(watched, log, batches));
  }

  protected async open(process: SimulatedProcess): Promise<RunningReplica> {
    const { disk, clock, platform: { random } } = process;
    const [world, node] = [this.#world, this.node];
    const { log: settings, cacheBytes } = world.configuration;
    this.driver = null;
    if (this.#toCreate !== null) await this.#create(this.#toCreate);
    const votes = await this.#openVotes(disk, false);
    this.#sentEpoch = -1;
    let watched: WatchedReplica | null = null;
    const peers = {
      hasCapacity: (to: NodeId) => world.network.reaches(this, world.hostOf(to)),
      send: (to: NodeId, slices: readonly Uint8Array[]) => {
        if (!disk.isHalted) this.#send(watched, to, joined(slices));
      },
    };
    const leaderContacted = Promise.withResolvers<void>();
    const driver = this.driver = new RaftDriver({
      node,
      clock,
      random,
      peers,
      votes: this.#watchVotes(votes, () => watched),
      // A replica that detects corruption at runtime is rebuilt by the next process.
      onRebuild: () => watched === null ? leaderContacted.resolve() : void world.guard(() => this.#restart(votes)),
      onError: (error) => error.code === "internal" ? world.fail(error.cause) : undefined,
    });
    const openLog = () => {
      const guard = recoveryGuardOf(votes, GROUP.id);
      return world.configuration.engine.open(disk, settings, { clock, cacheBytes, commits: false, guard });
    };
    let engine = votes.get(GROUP.id)!.integrity === "corrupt" ? null : await openLog().catch((thrown: unknown) => {
      if (this.isCorrupt && thrown instanceof SentinelError && !this.needsRestart) return null;
      throw thrown;
    });
    if (engine === null) {
      driver.markCorrupt(GROUP.id, 0);
      await leaderContacted.promise;
      engine = await this.#rebuild(process, votes).then(openLog).catch((thrown: unknown) => {
        // The new files were corrupted too. The next process starts over.
        this.needsRestart ||= this.isCorrupt;
        throw thrown;
      });
    }
    const stored = votes.get(GROUP.id)!;
    watched = this.latest = new WatchedReplica(world, { node, incarnation: stored.incarnation }, engine.log, stored);
    const join = (nodes: readonly NodeId[]) => watched!.commitPolicy = driver.join(GROUP, engine.log, nodes);
    const replica = new LocalReplica(engine.log, {
      node,
      topic: "orders",
      partition: 0,
      clock,
      flushIntervalMs: 1,
      join,
      settings: { durability: "fsync", log: settings },
      ...(world.hosts.length === 1 ? {} : { commitPolicy: join(world.members) }),
    });
    return { engine, driver, replica, watched };
  }

  protected async close({ engine, driver, replica, watched }: RunningReplica): Promise<void> {
    await driver.transferLeadership(LIMITS.raftElectionMs);
    watched.isClosed = true;
    await replica.close(new SentinelError("not_leader", "The node is shutting down"));
    await engine.close();
  }

  async #restart(votes: VoteStore): Promise<void> {
    const { process } = this;
    await votes.put(GROUP.id, votes.get(GROUP.id)!).catch(() => {});
    if (this.process !== process) return;
    this.kill();
    this.start();
  }

  /** Performs the steps of `PartitionStore.rebuild`, except for the quarantine. */
  async #rebuild({ disk, clock }: SimulatedProcess, votes: VoteStore): Promise<void> {
    const { configuration: { engine, log }, probes } = this.#world;
    await votes.put(GROUP.id, { ...votes.get(GROUP.id)!, integrity: "corrupt" });
    this.isCorrupt = false;
    for (const path of this.volume.filePaths()) if (!path.includes(NODE_STATE_FILE)) await disk.remove(path);
    await (await engine.open(disk, log, { clock, isNew: true })).close();
    probes.sometimes("a corrupt replica was rebuilt");
    await votes.put(GROUP.id, { ...votes.get(GROUP.id)!, integrity: "suspect" });
  }

  /** Creates the replica in zero virtual time. The cluster world covers crashes during replica creation. */
  async #create(when: "first" | "later"): Promise<void> {
    const { configuration: { engine, log }, members, random } = this.#world;
    this.#toCreate = null;
    const disk = new SimulatedDisk(this.volume);
    await (await engine.open(disk, log, { clock: new YieldingClock(), isNew: true })).close();
    const stored = when === "first" ? firstReplica(members) : newReplica(random);
    await (await this.#openVotes(disk, true)).put(GROUP.id, stored);
    this.#world.notifyCheckers((checker) => checker.created?.({ node: this.node, incarnation: stored.incarnation }));
  }

  /** Wraps the vote store to detect when a running replica takes a new id. */
  #watchVotes(votes: VoteStore, current: () => WatchedReplica | null): VoteStore {
    const world = this.#world;
    const put: VoteStore["put"] = (group, stored) => {
      const watched = current();
      if (watched !== null && stored.incarnation !== watched.id.incarnation) {
        watched.become({ node: this.node, incarnation: stored.incarnation });
        world.ledger.replicas.set(watched.name, watched);
        world.notifyCheckers((checker) => checker.created?.(watched.id));
        world.probes.sometimes("a learner was behind a dropped tombstone");
      }
      return votes.put(group, stored);
    };
    return { get: (group) => votes.get(group), put };
  }

  #send(watched: WatchedReplica | null, node: NodeId, frame: Uint8Array): void {
    const world = this.#world;
    for (const { fromIncarnation, toIncarnation: incarnation, message } of decodeRaftFrame(frame)) {
      const sent = { to: { node, incarnation }, message };
      if (watched !== null) world.notifyCheckers((checker) => checker.sent?.(watched, sent));
      if (
        message.kind === "Present" || ("isPreVote" in message ? message.isPreVote : message.epoch === this.#sentEpoch)
      ) continue;
      this.#sentEpoch = message.epoch;
      const id = { node: this.node, incarnation: fromIncarnation };
      void world.guard(async () => {
        const durable = await this.#durableVote();
        world.notifyCheckers((checker) => checker.promised?.(id, sent.to, message, durable));
      });
    }
    world.network.send(this, world.hostOf(node), frame);
  }

  /**
   * Returns the vote that recovery would find if a power loss dropped all unsynced writes and one of the two copies
   * were corrupt.
   */
  async #durableVote(): Promise<StoredVote | null> {
    const { random } = this.#world;
    const image = afterPowerLoss(this.volume, { kind: "all-lost" });
    const position = random.below(2) * BLOCK_BYTES;
    // The other copy may be corrupt already.
    if (!this.#world.victims.has(this)) overwrite(image, `${DATA_PATH}/${NODE_STATE_FILE}`, position, CORRUPT_PAGE);
    return (await this.#openVotes(new SimulatedDisk(image), false)).get(GROUP.id);
  }

  #openVotes(disk: SimulatedDisk, isNew: boolean): Promise<NodeState> {
    return NodeState.open(disk, this.#world.random, { path: DATA_PATH, directoryId: this.name, isNew });
  }
}
