import { type ErrorCode, ERRORS } from "../../src/base/errors.ts";
import type { GroupResult, TopicPartition } from "../../src/coordinator/group/types.ts";
import {
  formatAssignment,
  formatRecord,
  formatResult,
  GROUP_SETTINGS,
  GroupHarness,
} from "../coordinator/group/group_harness.ts";
import { runScripts } from "./run_scripts.ts";

interface MemberState {
  memberId: string;
  generation: number;
  instanceId: string | null;
}

/**
 * Interprets the group scripts. A member name stands for the member id and generation that it last received.
 *
 * - `join NAME [id=ID] [instance=I] [protocols=a,b] [topics=t] [session=MS] [rebalance=MS] [type=T] [v3] [v8]`, where
 *   `v3` skips MEMBER_ID_REQUIRED and `v8` does not support `skipAssignment`
 * - `sync NAME [MEMBER=t-0,t-1 …] [generation=N]`, `heartbeat NAME`, `leave NAME [NAME …]`
 * - `commit NAME t-0 OFFSET` (NAME `-` commits without a member id), `offset t-0`
 * - `slow` holds each append until `stored` or `fail CODE`; otherwise appends complete immediately
 * - `advance MS`, `expire`, `delete`, `state`, `restart`
 * - `retention MS` starts a new group with this offset retention
 */
class GroupInterpreter {
  #harness = new GroupHarness();
  readonly #members = new Map<string, MemberState>();
  readonly #requestLabels = new Map<number, string>();
  #lines: string[] = [];
  #isSlow = false;

  constructor() {
    this.#harness.onResponse = (requestId, result) => this.#onResponse(requestId, result);
  }

  async run(command: string, args: readonly string[]): Promise<string> {
    this.#lines = [];
    const result = this.#execute(command, args);
    this.#drainEffects();
    return [...(result === "" ? [] : [result]), ...this.#lines].join("\n");
  }

  #execute(command: string, args: readonly string[]): string {
    const { group } = this.#harness;
    const [name = "", second = "", third = ""] = args;
    switch (command) {
      case "join":
        return this.#join(name, optionsOf(args.slice(1)));
      case "sync":
        return this.#sync(name, optionsOf(args.slice(1)));
      case "heartbeat":
        return group.membership.heartbeat(this.#member(name), this.#harness.now) ?? "ok";
      case "leave":
        return group.membership.leave(args.map((each) => leavingOf(this.#member(each), each)), this.#harness.now)
          .map(({ error }) => error ?? "left").join(", ");
      case "commit": {
        const identity = name === "-" ? { memberId: "", generation: -1 } : this.#member(name);
        this.#requestLabels.set(this.#harness.commit(identity, partitionOf(second), Number(third)), `commit ${name}`);
        return "";
      }
      case "offset": {
        const { topic, partition } = partitionOf(name);
        return String(group.offsets.get(topic, partition)?.offset ?? "none");
      }
      default:
        return this.#control(command, name);
    }
  }

  #control(command: string, arg: string): string {
    const { group } = this.#harness;
    switch (command) {
      case "advance":
        this.#harness.advance(Number(arg), () => this.#drainEffects());
        return "";
      case "slow":
        this.#isSlow = true;
        return "";
      case "stored":
        this.#harness.completeAppend(null);
        return "";
      case "fail":
        this.#harness.completeAppend(codeOf(arg));
        return "";
      case "expire":
        group.expire(this.#harness.now);
        return "";
      case "delete":
        this.#requestLabels.set(
          this.#harness.submit((requestId) => group.delete(requestId, this.#harness.now)),
          "delete",
        );
        return "";
      case "state": {
        const { state, generation, protocol, leader, members } = group.describe(this.#harness.now);
        const listed = members.map(({ memberId, assignment }) => `${memberId} ${formatAssignment(assignment)}`);
        return [`${state}, generation ${generation}, ${protocol || "no protocol"}, leader ${leader}`, ...listed].join(
          "\n",
        );
      }
      case "retention":
        this.#harness = new GroupHarness({ ...GROUP_SETTINGS, offsetsRetentionMinutes: Number(arg) / 60_000 });
        this.#harness.onResponse = (requestId, result) => this.#onResponse(requestId, result);
        return "";
      case "restart":
        this.#harness.restart();
        return "";
      default:
        throw new Error(`Unknown command ${command}`);
    }
  }

  #join(name: string, options: ReadonlyMap<string, string>): string {
    const member = this.#member(name);
    member.instanceId = options.get("instance") ?? member.instanceId;
    const list = (option: string) => options.get(option)?.split(",");
    const number = (option: string) => (options.has(option) ? Number(options.get(option)) : undefined);
    const requestId = this.#harness.join(name, {
      memberId: options.get("id") ?? member.memberId,
      instanceId: member.instanceId,
      protocols: list("protocols") ?? ["range"],
      topics: list("topics") ?? ["t"],
      sessionMs: number("session") ?? 10_000,
      rebalanceMs: number("rebalance") ?? 20_000,
      protocolType: options.get("type") ?? "consumer",
      requiresKnownMemberId: !options.has("v3"),
      supportsSkippingAssignment: !options.has("v8"),
    });
    this.#requestLabels.set(requestId, `join ${name}`);
    return "";
  }

  #sync(name: string, options: ReadonlyMap<string, string>): string {
    const named = this.#member(name);
    const assignments = new Map<string, TopicPartition[]>();
    for (const [member, partitions] of options) {
      if (member === "generation") continue;
      assignments.set(
        this.#member(member).memberId,
        partitions.split(",").filter((text) => text !== "").map(partitionOf),
      );
    }
    const generation = Number(options.get("generation") ?? named.generation);
    this.#requestLabels.set(this.#harness.sync({ ...named, generation }, assignments), `sync ${name}`);
    return "";
  }

  #onResponse(requestId: number, result: GroupResult): void {
    const [kind = "", name = ""] = this.#requestLabels.get(requestId)!.split(" ");
    this.#lines.push(`${kind} ${name}: ${formatResult(result)}`.replace(" : ", ": "));
    if (result.kind !== "join") return;
    if (result.error === null || result.error === "member_id_required") this.#member(name).memberId = result.memberId;
    if (result.error === null) this.#member(name).generation = result.generation;
  }

  #drainEffects(): void {
    for (let effects = this.#harness.drainEffects(); effects.length > 0; effects = this.#harness.drainEffects()) {
      for (const effect of effects) {
        if (effect.kind === "append") this.#lines.push(`append: ${effect.records.map(formatRecord).join("; ")}`);
      }
      while (!this.#isSlow && this.#harness.pending.size > 0) this.#harness.completeAppend(null);
    }
  }

  #member(name: string): MemberState {
    let member = this.#members.get(name);
    if (member === undefined) {
      member = { memberId: "", generation: -1, instanceId: null };
      this.#members.set(name, member);
    }
    return member;
  }
}

function leavingOf(member: MemberState, name: string): { memberId: string; instanceId: string | null } {
  return member.memberId === "" && member.instanceId === null
    ? { memberId: name, instanceId: null }
    : { memberId: member.memberId, instanceId: member.instanceId };
}

function optionsOf(args: readonly string[]): Map<string, string> {
  return new Map(args.map((arg) => {
    const [name = "", value = ""] = arg.split("=");
    return [name, value];
  }));
}

function partitionOf(text: string): TopicPartition {
  const at = text.lastIndexOf("-");
  return { topic: text.slice(0, at), partition: Number(text.slice(at + 1)) };
}

function codeOf(text: string): ErrorCode {
  if (!Object.hasOwn(ERRORS, text)) throw new Error(`Unknown error code ${text}`);
  return text as ErrorCode;
}

runScripts("groups", () => {
  const interpreter = new GroupInterpreter();
  return (command, args) => interpreter.run(command, args);
});
