import { type ErrorCode, ERRORS } from "../../src/base/errors.ts";
import type { LeaseChange, LeaseMode } from "../../src/coordinator/group/lease/types.ts";
import { formatRecord } from "../coordinator/group/group_harness.ts";
import { LeaseHarness, PARTITION, type WorkerLease } from "../coordinator/group/lease/lease_harness.ts";
import { runScripts } from "./run_scripts.ts";

/**
 * Interprets the lease scripts. A worker name stands for the first lease of its latest non-empty response.
 *
 * - `records N` appends N records to the partition
 * - `acquire NAME [share] [max=N] [ms=N] [attempts=N]`, `extend NAME MS`
 * - `ack NAME [upTo=N] [offsets=N,N]`, `nack NAME [offsets=N,N] [delay=MS] [dead]`
 * - `join` joins a Kafka protocol member, and `reset N` commits offset N externally
 * - `committed`, `leases` and `dead` print the committed offset, the leases and the dead letters
 * - `slow` holds each append until `stored` or `fail CODE`; otherwise appends complete immediately
 * - `advance MS` passes time, and `clock MS` adjusts only the wall clock
 * - `crash [N]` restarts the coordinator, keeping the first N in-flight appends
 */
class LeaseInterpreter {
  readonly #harness = new LeaseHarness();
  readonly #leases = new Map<string, WorkerLease>();
  #lines: string[] = [];
  #isSlow = false;

  run(command: string, args: readonly string[]): Promise<string> {
    this.#lines = [];
    const output = this.#execute(command, args);
    this.#drainEffects();
    return Promise.resolve([...(output === "" ? [] : [output]), ...this.#lines].join("\n"));
  }

  #execute(command: string, [name = "", ...args]: readonly string[]): string {
    const options = new Map(args.map((arg) => arg.split("=", 2) as [string, string | undefined]));
    const number = (option: string, otherwise: number) => Number(options.get(option) ?? otherwise);
    const offsets = options.get("offsets")?.split(",").map(Number);
    switch (command) {
      case "records":
        this.#harness.end += Number(name);
        return "";
      case "acquire": {
        const mode: LeaseMode = options.has("share") ? "share" : "ordered";
        const attemptsMax = options.has("attempts") ? number("attempts", 0) : null;
        const terms = { mode, leaseMs: number("ms", 30_000), attemptsMax };
        this.#harness.acquire(terms, number("max", 100), (leases) => this.#onAcquired(name, leases));
        return "";
      }
      case "ack": {
        const upTo = options.has("upTo") ? number("upTo", 0) : undefined;
        return this.#change(name, { kind: "ack", claim: this.#claimOf(name), upTo, offsets });
      }
      case "nack": {
        const change = { delayMs: number("delay", 0), isDead: options.has("dead") };
        return this.#change(name, { kind: "nack", claim: this.#claimOf(name), offsets, ...change });
      }
      case "extend":
        return this.#change(name, { kind: "extend", claim: this.#claimOf(name), ms: Number(args[0]) });
      default:
        return this.#control(command, name);
    }
  }

  #control(command: string, arg: string): string {
    const { groups } = this.#harness;
    const { group, now } = groups;
    switch (command) {
      case "join":
        groups.join("member", { memberId: "", requiresKnownMemberId: false });
        return "";
      case "reset":
        groups.commit({ memberId: "", generation: -1 }, PARTITION, Number(arg));
        return "";
      case "committed":
        return String(group.offsets.get(PARTITION.topic, PARTITION.partition)?.offset ?? "none");
      case "leases":
        return group.leases.describe(now).map(({ generation, first, last, attempt, state }) =>
          `lease ${generation}: ${first} to ${last}, attempt ${attempt}, ${state}`
        ).join("\n");
      case "dead":
        return this.#harness.dead.join(", ");
      case "advance":
        groups.advance(Number(arg), () => this.#drainEffects());
        return "";
      case "slow":
        this.#isSlow = true;
        return "";
      case "stored":
        groups.completeAppend(null);
        return "";
      case "fail":
        if (!Object.hasOwn(ERRORS, arg)) throw new Error(`Unknown error code ${arg}`);
        groups.completeAppend(arg as ErrorCode);
        return "";
      case "clock":
        groups.clockOffsetMs += Number(arg);
        return "";
      case "crash":
        this.#harness.restart(Number(arg));
        return "";
      default:
        throw new Error(`Unknown command ${command}`);
    }
  }

  #change(name: string, change: LeaseChange): string {
    this.#harness.change(change, ({ error }) => this.#lines.push(`${change.kind} ${name}: ${error ?? "done"}`));
    return "";
  }

  #onAcquired(name: string, leases: readonly WorkerLease[] | ErrorCode): void {
    if (typeof leases === "string") return void this.#lines.push(`${name}: ${leases}`);
    if (leases.length === 0) this.#lines.push(`${name}: nothing`);
    else this.#leases.set(name, leases[0]!);
    for (const { claim, offsets, attempt } of leases) {
      this.#lines.push(`${name}: lease ${claim.generation} with ${offsets.join(", ")}, attempt ${attempt}`);
    }
  }

  #claimOf(name: string) {
    return this.#leases.get(name)?.claim ?? null;
  }

  #drainEffects(): void {
    const { groups } = this.#harness;
    for (let effects = groups.drainEffects(); effects.length > 0; effects = groups.drainEffects()) {
      for (const effect of effects) {
        if (effect.kind === "append") this.#lines.push(`append: ${effect.records.map(formatRecord).join("; ")}`);
        else if (effect.result.kind === "join") this.#lines.push(`join: ${effect.result.error ?? "joined"}`);
      }
      while (!this.#isSlow && groups.pending.size > 0) groups.completeAppend(null);
    }
  }
}

runScripts("leases", () => {
  const interpreter = new LeaseInterpreter();
  return (command, args) => interpreter.run(command, args);
});
