/**
 * Runs a handler for the jobs of a queue. The worker acquires only as many jobs as it has free slots, so that no lease
 * expires in a buffer, and renews each lease until all of its jobs are finished. See docs/queues.md.
 */
import type { Cancel, Clock } from "../../platform/clock.ts";
import { checkInteger, ClientError } from "./client_error.ts";
import type { Job, JobHandler, QueueWorker, StoredRecord, WorkOptions } from "./client_interface.ts";
import { failureOf, type JobFailure, jobOf } from "./job.ts";
import { LeaseUpdater } from "./lease_updater.ts";
import { decoded, type HttpTransport, jsonRequest, pause, WAIT_SECONDS } from "./transport.ts";

/** The broker's limit on records per poll. */
export const POLL_RECORDS_MAX = 1_000;
/** The default time limit of a handler. It matches the longest run of an AWS Lambda function or a Workers cron job. */
const TIMEOUT_MS = 900_000;
/** With `FLUSH_MS`, the default grace period fits in the 30 seconds that Kubernetes allows after SIGTERM. */
const GRACE_MS = 25_000;
/** How long the last updates may take after the grace period. */
const FLUSH_MS = 4_000;
/** How long `stop` waits for a long poll before aborting it. If a response is lost, each of its jobs loses an attempt. */
const POLL_LINGER_MS = 250;
/** The pause after a failed poll, and after a long poll that returned empty without waiting. */
const POLL_PAUSE_MS = 1_000;
/** Timers fire at once if their delay exceeds this. */
const TIMER_MS_MAX = 2 ** 31 - 1;

interface PollDocument {
  /** A coordinator that predates group settings omits these. It uses ordered leases of 30 seconds. */
  readonly ordering?: string;
  readonly visibilityTimeoutMs?: number;
  readonly leases: readonly {
    readonly lease: string;
    readonly topic: string;
    readonly partition: number;
    readonly attempt: number;
    readonly records: readonly unknown[];
  }[];
}

interface Lease<Data> {
  readonly token: string;
  readonly topic: string;
  readonly attempt: number;
  readonly durationMs: number;
  /** Whether the jobs run one after another in a single slot, to preserve the order of their partition. */
  readonly isSequential: boolean;
  /** The records whose handler has not started, in offset order. */
  readonly waiting: StoredRecord[];
  /** The started jobs that the worker has neither reported to the broker nor given up. */
  readonly running: Set<Run<Data>>;
  cancelTimer: Cancel;
}

interface Run<Data> {
  readonly offset: number;
  readonly aborter: AbortController;
  /** Undefined if the record is not JSON. */
  job: Job<Data> | undefined;
  cancelTimer: Cancel;
  /** Whether the lease could not be renewed. The broker accepts a late ack until it has redelivered the job. */
  isLost: boolean;
  /** Set while a transaction is acknowledging the job. Resolves when that has succeeded or failed. */
  transaction?: Promise<unknown> | undefined;
  /** Whether a transaction has acknowledged the job. */
  isCommitted?: true;
}

export class PollingWorker<Data> implements QueueWorker {
  readonly done: Promise<void>;
  readonly #transport: HttpTransport;
  readonly #clock: Clock;
  readonly #topic: string;
  readonly #group: string;
  readonly #groupPath: string;
  readonly #handler: JobHandler<Data>;
  readonly #options: WorkOptions<Data>;
  readonly #concurrency: number;
  readonly #timeoutMs: number;
  readonly #graceMs: number;
  readonly #updater: LeaseUpdater;
  readonly #leases = new Set<Lease<Data>>();
  /** Aborted in this order during a stop: no new polls, no waiting for the current poll, no further updates. */
  readonly #stopping = new AbortController();
  readonly #polling = new AbortController();
  readonly #updating = new AbortController();
  #stopTimers: Cancel[] = [];
  #isGraceOver = false;
  /** The occupied slots. A slot stays occupied until its handler settles, even if the job was given up. */
  #busy = 0;
  #hasPolled = false;
  /** Counts the events that `#until` waits for. */
  #changes = 0;
  #wake: (() => void) | null = null;

  constructor(
    transport: HttpTransport,
    { topic, group, groupPath }: Readonly<Record<"topic" | "group" | "groupPath", string>>,
    handler: JobHandler<Data>,
    options: WorkOptions<Data>,
  ) {
    if (typeof handler !== "function") throw new ClientError("invalid_parameter", "The job handler must be a function");
    this.#transport = transport;
    this.#clock = transport.platform.clock;
    this.#topic = topic;
    this.#group = group;
    this.#groupPath = groupPath;
    this.#handler = handler;
    this.#options = options;
    this.#concurrency = checkInteger("concurrency", options.concurrency ?? 1, 1);
    this.#timeoutMs = timerMs("timeoutMs", options.timeoutMs ?? TIMEOUT_MS, 1);
    this.#graceMs = timerMs("graceMs", options.graceMs ?? GRACE_MS, 0);
    this.#updater = new LeaseUpdater(transport, groupPath, this.#updating.signal, () => this.#notify());
    this.done = this.#run();
  }

  stop(): Promise<void> {
    this.#beginStop();
    return this.done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  async #run(): Promise<void> {
    const { signal } = this.#options;
    const stop = (): void => this.#beginStop();
    signal?.addEventListener("abort", stop);
    try {
      if (signal?.aborted !== true) await this.#pollUntilStopped();
    } finally {
      signal?.removeEventListener("abort", stop);
      stop();
      await this.#until(() => (this.#busy === 0 || this.#isGraceOver) && this.#updater.pending === 0);
      for (const cancel of this.#stopTimers) cancel();
    }
  }

  #beginStop(): void {
    if (this.#isStopping) return;
    const reason = new ClientError("closed", "The worker stopped before the job was finished");
    this.#stopping.abort(reason);
    for (const lease of this.#leases) this.#releaseWaiting(lease);
    const endGrace = (): void => {
      this.#isGraceOver = true;
      for (const lease of this.#leases) {
        for (const run of lease.running) this.#fail(lease, run, reason, { reason: reason.message, delayMs: 0 });
      }
      this.#notify();
    };
    // A poll that does not wait is about to return, and probably with jobs.
    const isLongPoll = this.#hasPolled && this.#options.drain !== true;
    const endMs = Math.min(this.#graceMs + FLUSH_MS, TIMER_MS_MAX);
    this.#stopTimers = [
      this.#clock.after(isLongPoll ? POLL_LINGER_MS : FLUSH_MS, () => this.#polling.abort(reason)),
      this.#clock.after(this.#graceMs, endGrace),
      this.#clock.after(endMs, () => this.#updating.abort(reason)),
    ];
    this.#notify();
  }

  // -- Polling ------------------------------------------------------------------------------------------------------

  async #pollUntilStopped(): Promise<void> {
    const { drain = false } = this.#options;
    // Polls overlap with acks, but must not outrun them: a job that is not acknowledged runs again.
    const canPoll = (): boolean => this.#busy < this.#concurrency && this.#updater.pending <= 2 * this.#concurrency;
    while (true) {
      if (!canPoll()) await this.#until(() => canPoll() || this.#isStopping);
      if (this.#isStopping) return;
      const wasIdle = this.#leases.size === 0 && this.#updater.pending === 0;
      const changes = this.#changes;
      const leases = await this.#pollOrPause(this.#hasPolled && !drain ? WAIT_SECONDS : 0);
      for (const lease of leases) this.#start(lease);
      if (leases.length > 0) await this.#gather();
      else if (drain && wasIdle) return;
      // A running job may hold back the next one of its key or partition.
      else if (drain) await this.#until(() => this.#changes !== changes);
    }
  }

  /** Waits briefly for handlers that finish at once. Otherwise their slots would be split over ever smaller polls. */
  async #gather(): Promise<void> {
    if (this.#busy >= this.#concurrency) return;
    let isOver = false;
    const cancel = this.#clock.after(0, () => {
      isOver = true;
      this.#notify();
    });
    await this.#until(() => isOver || this.#busy === 0);
    cancel();
  }

  /** Throws only if the worker must give up. Once a poll has succeeded, the address and the settings are correct. */
  async #pollOrPause(waitSeconds: number): Promise<Lease<Data>[]> {
    const startMs = this.#clock.monotonicMs();
    try {
      const leases = await this.#transport.retry(this.#stopping.signal, () => this.#poll(waitSeconds));
      this.#hasPolled = true;
      if (leases.length > 0 || waitSeconds === 0 || this.#clock.monotonicMs() - startMs >= POLL_PAUSE_MS) return leases;
    } catch (thrown) {
      if (this.#isStopping) return [];
      if (!this.#hasPolled || this.#options.drain === true) throw thrown;
      this.#report(thrown, undefined);
    }
    await pause(this.#clock, POLL_PAUSE_MS, this.#stopping.signal).catch(() => {});
    return [];
  }

  async #poll(wait: number): Promise<Lease<Data>[]> {
    const { codec } = this.#transport;
    const body = { topics: [this.#topic], max: Math.min(this.#concurrency - this.#busy, POLL_RECORDS_MAX), wait };
    const request = jsonRequest("POST", `${this.#groupPath}/leases`, body, this.#polling.signal);
    const headers = { ...request.headers, accept: codec.pageType };
    const { bytes } = await this.#transport.once({ ...request, headers, waitMs: wait * 1_000 });
    return decoded(() => {
      const { ordering = "partition", visibilityTimeoutMs = 30_000, leases } = codec.decode(bytes) as PollDocument;
      return leases.map(({ lease, topic, attempt, records }) => ({
        token: lease,
        topic,
        attempt,
        durationMs: visibilityTimeoutMs,
        isSequential: ordering === "partition",
        waiting: records.map((item) => codec.storedRecord(item)),
        running: new Set(),
        cancelTimer: () => {},
      }));
    });
  }

  // -- Jobs ---------------------------------------------------------------------------------------------------------

  #start(lease: Lease<Data>): void {
    if (this.#isStopping) return this.#releaseWaiting(lease);
    this.#leases.add(lease);
    this.#renewLater(lease);
    for (let slots = lease.isSequential ? 1 : lease.waiting.length; slots > 0; slots--) void this.#runSlot(lease);
  }

  async #runSlot(lease: Lease<Data>): Promise<void> {
    this.#busy += 1;
    while (lease.waiting.length > 0) {
      const record = lease.waiting.shift()!;
      const run = this.#beginRun(lease, record.offset);
      try {
        const id = jobId(this.#topic, lease.topic, record);
        const handler = this.#handler;
        const track = (committed: Promise<unknown>): void => this.#track(lease, run, committed);
        const receipt = { group: this.#group, lease: lease.token, offset: record.offset, track };
        await handler(run.job = jobOf({ id, attempt: lease.attempt, record, signal: run.aborter.signal, receipt }));
        if (run.transaction) await run.transaction;
        if (!run.isCommitted) this.#acknowledge(lease, run);
      } catch (thrown) {
        if (run.transaction) await run.transaction;
        if (run.isCommitted) this.#report(thrown, run.job);
        else this.#fail(lease, run, thrown, failureOf(thrown));
      }
    }
    this.#busy -= 1;
    this.#notify();
  }

  #beginRun(lease: Lease<Data>, offset: number): Run<Data> {
    const run: Run<Data> = { offset, aborter: new AbortController(), job: undefined, cancelTimer() {}, isLost: false };
    lease.running.add(run);
    if (this.#timeoutMs === TIMER_MS_MAX) return run;
    run.cancelTimer = this.#clock.after(this.#timeoutMs, () => {
      const error = new ClientError("timed_out", `The job did not finish within timeoutMs (${this.#timeoutMs} ms)`);
      this.#fail(lease, run, error, failureOf(error));
    });
    return run;
  }

  #track(lease: Lease<Data>, run: Run<Data>, committed: Promise<unknown>): void {
    run.transaction = committed.then(() => {
      run.isCommitted = true;
      this.#endRun(lease, run);
    }, () => run.transaction = undefined);
  }

  #acknowledge(lease: Lease<Data>, run: Run<Data>): void {
    if (!this.#endRun(lease, run) && !run.isLost) return;
    const settle = (error: unknown): void => void (error !== null && !run.isLost && this.#report(error, run.job));
    this.#updater.add({ kind: "acks", lease: lease.token, offsets: [run.offset], settle });
  }

  /** Nacks the job, unless it was already given up. */
  #fail(lease: Lease<Data>, run: Run<Data>, error: unknown, failure: JobFailure): void {
    if (!this.#endRun(lease, run)) return;
    const settle = (nackError: unknown): void => void (nackError !== null && this.#report(nackError, run.job));
    this.#updater.add({ kind: "nacks", lease: lease.token, offsets: [run.offset], failure, settle });
    if (lease.isSequential) this.#releaseWaiting(lease);
    run.aborter.abort(error);
    if (Object(error).name !== "RetryAfter") this.#report(error, run.job);
  }

  /** Returns false if the run has already ended. */
  #endRun(lease: Lease<Data>, run: Run<Data>): boolean {
    run.cancelTimer();
    if (!lease.running.delete(run)) return false;
    this.#forgetIfFinished(lease);
    return true;
  }

  // -- Leases -------------------------------------------------------------------------------------------------------

  /** Returns the unstarted jobs without using up an attempt. If that fails, they return when the lease expires. */
  #releaseWaiting(lease: Lease<Data>): void {
    const offsets = lease.waiting.splice(0).map(({ offset }) => offset);
    if (offsets.length > 0) this.#updater.add({ kind: "releases", lease: lease.token, offsets, settle() {} });
    this.#forgetIfFinished(lease);
  }

  #forgetIfFinished(lease: Lease<Data>): void {
    if (lease.running.size > 0 || lease.waiting.length > 0) return;
    lease.cancelTimer();
    this.#leases.delete(lease);
  }

  /** Renews the lease after a third of its duration. It is lost unless the broker confirms within the remaining time. */
  #renewLater(lease: Lease<Data>, remainingMs = lease.durationMs): void {
    const delayMs = Math.min(lease.durationMs, remainingMs) / 3;
    lease.cancelTimer = this.#clock.after(delayMs, () => {
      const sentMs = this.#clock.monotonicMs();
      const expiresMs = sentMs + remainingMs - delayMs;
      lease.cancelTimer = this.#clock.after(remainingMs - delayMs, () => {
        this.#lose(lease, new ClientError("lease_fenced", "The lease expired before the broker confirmed its renewal"));
      });
      const settle = (error: unknown): void => {
        if (!this.#leases.has(lease)) return;
        lease.cancelTimer();
        const leftMs = (error === null ? sentMs + lease.durationMs : expiresMs) - this.#clock.monotonicMs();
        const isFenced = error instanceof ClientError && error.code === "lease_fenced";
        if (isFenced || (error !== null && leftMs < POLL_PAUSE_MS)) this.#lose(lease, error);
        else this.#renewLater(lease, leftMs);
      };
      this.#updater.add({ kind: "extends", lease: lease.token, ms: lease.durationMs, settle });
    });
  }

  #lose(lease: Lease<Data>, error: unknown): void {
    this.#releaseWaiting(lease);
    for (const run of lease.running) {
      // The broker rejects the renewal of records that a transaction has taken.
      if (run.transaction) continue;
      this.#endRun(lease, run);
      run.isLost = true;
      run.aborter.abort(error);
      this.#report(error, run.job);
    }
    this.#notify();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /** Calls `onError`, whose own failure must not stop the worker. */
  async #report(error: unknown, job: Job<Data> | undefined): Promise<void> {
    const { logError } = this.#transport.platform;
    const subject = job === undefined ? `The worker of ${this.#topic}` : `Job ${job.id}, attempt ${job.attempt},`;
    try {
      if (this.#options.onError === undefined) logError(`${subject} failed:`, error);
      else await this.#options.onError(error, job);
    } catch (thrown) {
      logError(`${subject} failed, and onError threw:`, thrown);
    }
  }

  #notify(): void {
    this.#changes += 1;
    this.#wake?.();
    this.#wake = null;
  }

  /** Only `#run` waits, so there is one waiter at most. */
  async #until(isMet: () => boolean): Promise<void> {
    while (!isMet()) await new Promise<void>((resolve) => this.#wake = resolve);
  }
}

/** A redriven job is leased from the dead-letter topic, but keeps its id. Push delivery uses the same ids. */
function jobId(topic: string, leasedTopic: string, { partition, offset, headers }: StoredRecord): string {
  if (leasedTopic !== topic) {
    const origin = `${headers.get("dead-letter-partition")}:${headers.get("dead-letter-offset")}`;
    if (/^\d{1,16}:\d{1,16}$/.test(origin)) return `${topic}:${origin}`;
  }
  return `${leasedTopic}:${partition}:${offset}`;
}

/** Validates a duration. Fractions are rounded up, and Infinity becomes the longest timer. */
function timerMs(name: string, ms: number, min: number): number {
  return checkInteger(name, Math.min(Math.ceil(ms), TIMER_MS_MAX), min);
}
