import { type ErrorCode, ERRORS } from "../../src/base/errors.ts";
import type { LeaseChange, LeaseMode } from "../../src/coordinator/group/lease/types.ts";
import { formatRecord } from "../coordinator/group/group_harness.ts";
import { LeaseDriver, PLACE, type ToldLease } from "../coordinator/group/lease/lease_harness.ts";
import { runScripts } from "./run_scripts.ts";

/**
 * `records N` (the partition gets so many more) · `take NAME [share] [max=N] [ms=N] [attempts=N]` · `ack NAME [upTo=N]
 * [offsets=N,N]` · `nack NAME [offsets=N,N] [delay=MS] [dead]` · `extend NAME MS` · `join` (a member of Kafka's protocol) ·
 * `reset N` (somebody sets the position) · `position` · `leases` · `dead` · `advance MS` · `slow` (appends wait for
 * `stored` or `refused CODE`; without it they are stored at once) · `clock MS` (somebody sets it so much further) ·
 * `crash [N]` (N of the appends that wait are there).
 * A name stands for the first lease that it was told last.
 */
class LeaseInterpreter {
  readonly #driver = new LeaseDriver();
  readonly #told = new Map<string, ToldLease>();
  #lines: string[] = [];
  #isSlow = false;

  run(command: string, words: readonly string[]): Promise<string> {
    this.#lines = [];
    const answer = this.#do(command, words);
    this.#take();
    return Promise.resolve([...(answer === "" ? [] : [answer]), ...this.#lines].join("\n"));
  }

  #do(command: string, [name = "", ...words]: readonly string[]): string {
    const options = new Map(words.map((word) => word.split("=", 2) as [string, string | undefined]));
    const number = (option: string, otherwise: number) => Number(options.get(option) ?? otherwise);
    const offsets = options.get("offsets")?.split(",").map(Number);
    switch (command) {
      case "records":
        this.#driver.end += Number(name);
        return "";
      case "take": {
        const mode: LeaseMode = options.has("share") ? "share" : "ordered";
        const attemptsMax = options.has("attempts") ? number("attempts", 0) : null;
        const terms = { mode, leaseMs: number("ms", 30_000), attemptsMax };
        this.#driver.take(terms, number("max", 100), (leases) => this.#onTaken(name, leases));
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
        return this.#change(name, { kind: "extend", claim: this.#claimOf(name), ms: Number(words[0]) });
      default:
        return this.#look(command, name);
    }
  }

  #look(command: string, word: string): string {
    const { groups } = this.#driver;
    const { group, now } = groups;
    switch (command) {
      case "join":
        groups.join("member", { memberId: "", requiresKnownMemberId: false });
        return "";
      case "reset":
        groups.commit({ memberId: "", generation: -1 }, PLACE, Number(word));
        return "";
      case "position":
        return String(group.offsets.get(PLACE.topic, PLACE.partition)?.offset ?? "none");
      case "leases":
        return group.leases.describe(now).map(({ generation, first, last, attempt, state }) =>
          `lease ${generation}: ${first} to ${last}, attempt ${attempt}, ${state}`
        ).join("\n");
      case "dead":
        return this.#driver.dead.join(", ");
      case "advance":
        groups.advance(Number(word), () => this.#take());
        return "";
      case "slow":
        this.#isSlow = true;
        return "";
      case "stored":
        groups.settle(null);
        return "";
      case "refused":
        if (!Object.hasOwn(ERRORS, word)) throw new Error(`There is no error code ${word}`);
        groups.settle(word as ErrorCode);
        return "";
      case "clock":
        groups.clockSetMs += Number(word);
        return "";
      case "crash":
        this.#driver.restart(Number(word));
        return "";
      default:
        throw new Error(`There is no command ${command}`);
    }
  }

  #change(name: string, change: LeaseChange): string {
    this.#driver.change(change, ({ error }) => this.#lines.push(`${change.kind} ${name}: ${error ?? "done"}`));
    return "";
  }

  #onTaken(name: string, leases: readonly ToldLease[] | ErrorCode): void {
    if (typeof leases === "string") return void this.#lines.push(`${name}: ${leases}`);
    if (leases.length === 0) this.#lines.push(`${name}: nothing`);
    else this.#told.set(name, leases[0]!);
    for (const { claim, offsets, attempt } of leases) {
      this.#lines.push(`${name}: lease ${claim.generation} with ${offsets.join(", ")}, attempt ${attempt}`);
    }
  }

  #claimOf(name: string) {
    return this.#told.get(name)?.claim ?? null;
  }

  #take(): void {
    const { groups } = this.#driver;
    for (let effects = groups.take(); effects.length > 0; effects = groups.take()) {
      for (const effect of effects) {
        if (effect.kind === "append") this.#lines.push(`append: ${effect.records.map(formatRecord).join("; ")}`);
        else if (effect.answer.kind === "join") this.#lines.push(`join: ${effect.answer.error ?? "joined"}`);
      }
      while (!this.#isSlow && groups.pending.size > 0) groups.settle(null);
    }
  }
}

runScripts("leases", () => {
  const interpreter = new LeaseInterpreter();
  return (command, words) => interpreter.run(command, words);
});
