/**
 * Single brokers that share one bucket, as on a container platform. They overlap, are stopped, killed and paused, lose
 * their disks or get old ones back, and lose contact with the object store. Clients write to every broker that accepts
 * them.
 */
import type { DiskTiming } from "../../../adapters/simulation/disk_latency.ts";
import { SERVED, SimulatedObjectStore, SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import { SimulatedClock } from "../../../adapters/simulation/clock.ts";
import { afterPowerLoss } from "../../../adapters/simulation/power_loss.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import { type Settings, settingsWith } from "../../../src/base/settings.ts";
import { BUCKET_LIMITS } from "../../../src/base/tiered_storage_limits.ts";
import { decodeDocument, OWNER, type Owner, OWNER_KEY } from "../../../src/tiered_storage/manifests.ts";
import { verifyBucket } from "../../../src/tiered_storage/verify_bucket.ts";
import { Violation } from "../observation.ts";
import { Probes } from "../probes.ts";
import type { Script } from "../script.ts";
import { SimulatedRun } from "../simulated_run.ts";
import { Container, CONTAINER_PROBES, SECRET_KEYS } from "./container.ts";
import { Ledger } from "./ledger.ts";
import { ResumeClient } from "./resume_client.ts";
import { STORE_PROBES, StoreFaults } from "./store_faults.ts";

export const RESUME_PROBES = [...STORE_PROBES, ...CONTAINER_PROBES, "two brokers accepted clients at once"];

const FAULTS = ["kill", "power", "overlap", "old disk", "restore", "unreachable", "pause", "store"];
const CHECK_MS = 200;
/** Without a lease, a displaced broker that reaches the store stops within one poll and its requests. */
const DISPLACED_MS_MAX = 2 * CHECK_MS + 200;
const RECOVERY_MS_MAX = 90_000;

export class ResumeWorld extends SimulatedRun {
  readonly probes = new Probes<string>(RESUME_PROBES);
  readonly store = new SimulatedStore(this.scheduler);
  readonly diskTiming: DiskTiming;
  readonly faults: readonly string[];
  readonly #random = this.random.stream("platform");
  readonly #ledger = new Ledger();
  readonly #client = new ResumeClient(this.random.stream("client"), this.#ledger);
  readonly #storeFaults = new StoreFaults(this, this.random.stream("bucket"));
  readonly #clock = new SimulatedClock(this.scheduler);
  readonly #settings: Partial<Settings>;
  readonly #containers: Container[] = [];
  /** The disks of the containers that have exited, oldest first. */
  readonly #disks: Volume[] = [];
  readonly #collected = new Set<Container>();
  /** When each cluster id lost the bucket, and when a successor first accepted clients. */
  readonly #displaced = new Map<string, { readonly atMs: number; succeededMs: number }>();
  #owner: Owner | null = null;
  #ownerBytes: Uint8Array | undefined;
  #isTakeoverAllowed = false;

  constructor(script: Script) {
    const timing = { delayUsMin: 20, slowOneIn: 500, slowUs: 0, segmentBytesMax: 65_536 };
    super(script, new SimulatedRandom(script.seed), timing);
    const random = this.#random;
    this.faults = FAULTS.filter(() => random.chance(2, 3));
    this.diskTiming = { cachedUs: 20, syncUs: random.pick([200, 5_000]), stallOneIn: 1_000, stallUs: 0 };
    this.#settings = {
      data: "/data",
      // The broker only checks whether it is set.
      secretFile: "secret",
      bucket: "s3://simulated",
      bucketCheckMs: CHECK_MS,
      bucketHandoverMs: 2_000,
      bucketLease: random.pick([0, 5]),
      bucketUploadInterval: random.pick([1, 3, 600]),
      bucketBlockBytes: 4_000,
      bucketCacheBytes: 32_000,
      bucketChunkBytes: random.pick([2_000, 20_000]),
      shutdownTimeoutMs: random.pick([3_000, 30_000, 30_000]),
      journalBytes: random.pick([0, 32_768]),
      offsetsTopicPartitions: 1,
      segmentBytesMin: 100,
      retentionCheckMs: 1_000,
      compactionCheckMs: 500,
      scrubBytesPerSecond: 0,
    };
  }

  async run(): Promise<void> {
    if (this.hasFault("store")) this.store.outcomeOf = () => this.#storeFaults.draw();
    this.spawn(() => this.#runPlatform());
    this.spawn(() => this.#runClient());
    await this.endActorsAfter(this.#random.pick([15_000, 30_000]), () => this.#heal());
    await this.#finish();
    this.isDone = true;
  }

  /** Follows `owner.json`, to learn what each restore must contain. */
  checkInvariants(): void {
    const bytes = this.store.objects.get(OWNER_KEY)?.bytes;
    if (bytes === this.#ownerBytes) return;
    const [before, owner] = [this.#owner, decodeDocument(OWNER, this.#ownerBytes = bytes!)];
    if (typeof owner === "string") throw new Violation("I84", `owner.json cannot be read: ${owner}`);
    this.#owner = owner;
    if (owner.clusterId === before?.clusterId) return;
    if (this.#ledger.has(owner.clusterId)) throw new Violation("I83", `${owner.clusterId} took the bucket back`);
    if (before !== null && !this.#isTakeoverAllowed) throw new Violation("I83", "the bucket was taken over unasked");
    this.#ledger.begin(owner.clusterId, before?.clusterId ?? null, before?.savedMs ?? null);
    if (before !== null) this.#displaced.set(before.clusterId, { atMs: this.nowMs, succeededMs: Infinity });
  }

  end(): void {
    for (const container of this.#containers) container.kill();
  }

  // -- The platform ---------------------------------------------------------------------------------------------------

  get #live(): Container[] {
    return this.#containers.filter(({ hasExited }) => !hasExited);
  }

  #start(volume: Volume, flags: Partial<Settings> = {}): Container {
    this.#isTakeoverAllowed ||= flags.restore === true || flags.bucketTakeover === true;
    const settings = settingsWith({ ...this.#settings, ...flags });
    const container = new Container(this, `broker-${this.#containers.length}`, volume, settings);
    this.#containers.push(container);
    return container;
  }

  #collectDisks(): void {
    for (const container of this.#containers.filter((each) => each.hasExited && !this.#collected.has(each))) {
      this.#collected.add(container);
      this.#disks.push(container.volume);
    }
  }

  async #runPlatform(): Promise<void> {
    const random = this.#random;
    for (let step = 0; !this.isEnding; step += 1) {
      this.#collectDisks();
      const live = this.#live;
      const actions = ["stop", "stop", "stop", ...FAULTS.filter((name) => name !== "store" && this.hasFault(name))];
      const action = live.length === 0 ? "start" : random.pick(actions);
      if (action === "start" || this.decides(`platform ${step}`, action)) this.#act(action, live);
      // Short delays interrupt shutdowns and resumes.
      await this.sleep(random.pick([random.between(1, 150), random.between(1, 600), random.between(500, 3_000)]));
    }
  }

  #act(action: string, live: readonly Container[]): void {
    const random = this.#random;
    const isUnclean = this.#containers.at(-1)?.error?.includes("not cleanly closed.") === true;
    const flags = { bucketTakeover: isUnclean || (this.hasFault("restore") && random.chance(1, 4)) };
    if (action === "start") {
      // Scaled to zero for a day, so that garbage collection has something to do.
      if (random.chance(1, 3)) this.store.clockOffsetMs += BUCKET_LIMITS.orphanMs;
      return void this.#start((!isUnclean && random.chance(1, 2) ? this.#disks.pop() : null) ?? new Volume(), flags);
    }
    const target = random.pick(live);
    if (action === "stop") target.terminate();
    else if (action === "kill" || action === "power") {
      target.kill();
      if (action === "kill") return;
      this.#collected.add(target);
      this.#disks.push(afterPowerLoss(target.volume, { kind: "random", random, names: "subset" }));
    } else if (action === "unreachable" || action === "pause") {
      if (action === "pause") target.process.events.stop();
      else target.isUnreachable = true;
      void this.sleep(random.between(100, 12_000)).then(() => this.#reconnect(target));
    } else if (live.length >= 3) return;
    else if (action === "overlap") this.#start(new Volume(), flags);
    else if (action === "restore") this.#start(new Volume(), { restore: true });
    else this.#startOnOldDisk(flags);
  }

  /** Most disks are those of failed startups, so this picks among the ones that have served clients. */
  #startOnOldDisk(flags: Partial<Settings>): void {
    const used = this.#disks.filter((disk) => this.#containers.some((each) => each.volume === disk && each.isChecked));
    if (used.length > 0) this.#start(this.#disks.splice(this.#disks.indexOf(this.#random.pick(used)), 1)[0]!, flags);
  }

  #reconnect(container: Container): void {
    container.isUnreachable = false;
    if (!container.hasExited) container.process.events.resume();
  }

  #heal(): void {
    this.store.outcomeOf = () => SERVED;
    for (const container of this.#live) this.#reconnect(container);
  }

  // -- The client -----------------------------------------------------------------------------------------------------

  async #runClient(): Promise<void> {
    const random = this.random.stream("client timing");
    const busy = new Set<Container>();
    while (!this.isEnding) {
      await this.sleep(random.between(1, 60));
      const serving = this.#live.filter(({ broker }) => broker !== null);
      this.probes.sometimes("two brokers accepted clients at once", serving.length > 1);
      for (const container of serving.filter((each) => !busy.has(each))) {
        busy.add(container);
        void this.guard(async () => {
          await (container.isChecked ? this.#write(container) : this.#check(container));
          busy.delete(container);
        });
      }
    }
  }

  async #write(container: Container): Promise<void> {
    const { clusterId } = container.broker!.describeCluster();
    const [sentMs, wasClosed] = [this.nowMs, this.#owner!.isClosed && this.#owner!.clusterId === clusterId];
    const entry = await container.call((broker) => this.#client.write(broker, this.#ledger.entriesOf(clusterId)));
    if (entry === null) return;
    this.#ledger.acknowledge(clusterId, entry, this.#clock.nowMs());
    if (wasClosed) throw new Violation("I81", `${container.name} acknowledged a write while the bucket was closed`);
    const displaced = this.#displaced.get(clusterId);
    if (displaced === undefined) return;
    const late = `${container.name} acknowledged a write that was sent ${sentMs - displaced.atMs} ms after a takeover`;
    if (this.#settings.bucketLease! > 0 && sentMs > displaced.succeededMs) {
      throw new Violation("I83", `${late}, when its successor was already serving`);
    }
    // Without a lease, a broker that cannot reach the store keeps serving by design.
    const isReliable = !["store", "unreachable", "pause"].some((fault) => this.hasFault(fault));
    if (isReliable && sentMs > displaced.atMs + DISPLACED_MS_MAX) throw new Violation("I83", late);
  }

  async #check(container: Container): Promise<void> {
    const { clusterId } = container.broker!.describeCluster();
    if (!this.#ledger.has(clusterId)) throw new Violation("I81", `${container.name} serves without owning the bucket`);
    const twin = this.#live.find((other) =>
      other !== container && other.broker?.describeCluster().clusterId === clusterId
    );
    if (twin !== undefined) throw new Violation("I81", `${container.name} and ${twin.name} both serve ${clusterId}`);
    if (clusterId === this.#owner!.clusterId) {
      for (const displaced of this.#displaced.values()) {
        displaced.succeededMs = Math.min(displaced.succeededMs, this.nowMs);
      }
    }
    const expected = this.#ledger.entriesOf(clusterId);
    const found = await container.call((broker) => this.#client.readAll(broker));
    if (found === null) return;
    // The successor of a displaced broker owns its remote log, and may have replaced the end of it.
    if (!this.#displaced.has(clusterId)) this.#ledger.check(clusterId, expected, found, this.#clock.nowMs());
    container.isChecked = true;
  }

  // -- The end --------------------------------------------------------------------------------------------------------

  /** Whatever state the faults have left, a takeover works. After it, nothing is lost by a resume or by a restore. */
  async #finish(): Promise<void> {
    // Requests in flight have arrived by then, and displaced brokers have exited.
    await this.sleep(16_000);
    const stragglers = this.#live.filter(({ broker }) =>
      broker && this.#displaced.has(broker.describeCluster().clusterId)
    );
    if (stragglers.length > 0) throw new Violation("I83", `${stragglers[0]!.name} still serves after a takeover`);
    await this.#stopAll();
    const last = await this.#serve({ bucketTakeover: true });
    for (let count = 0; count < 5; count += 1) await this.#write(last);
    await this.#stopAll();
    if (last.error !== null) throw new Violation("I52", `a shutdown without faults failed: ${last.error}`);
    const { platform } = last.process;
    const { problems } = await verifyBucket(platform, new SimulatedObjectStore(this.store, this.#clock), SECRET_KEYS);
    if (problems.length > 0) throw new Violation("I84", problems[0]!);
    await this.#serve({});
    await this.#stopAll();
    await this.sleep(1);
    const acknowledged = this.#ledger.entriesOf(this.#owner!.clusterId).length;
    const restored = await this.#serve({ restore: true });
    if (acknowledged > 0 && this.#ledger.entriesOf(restored.broker!.describeCluster().clusterId).length === 0) {
      throw new Violation("I82", "the restore of a closed bucket is empty");
    }
  }

  async #stopAll(): Promise<void> {
    await this.sleep(2);
    for (const container of this.#live) container.terminate();
    await this.#until("a broker did not exit", () => this.#live.length === 0);
  }

  async #serve(flags: Partial<Settings>): Promise<Container> {
    const container = this.#start(new Volume(), { ...flags, shutdownTimeoutMs: 30_000 });
    await this.#until("a broker did not start", async () => {
      if (container.hasExited) throw new Violation("I84", `${container.name} did not start: ${container.error}`);
      if (container.broker !== null) await this.#check(container);
      return container.isChecked;
    });
    return container;
  }

  async #until(failure: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    for (const endMs = this.nowMs + RECOVERY_MS_MAX; !await condition(); await this.sleep(50)) {
      if (this.nowMs > endMs) throw new Violation("I52", `all faults are healed, but ${failure}`);
    }
  }
}
