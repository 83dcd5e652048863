import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import type { JoiningNode } from "../../cluster/peers.ts";
import type { SecurityStore } from "../../security/security_store.ts";
import type { SecurityApi } from "../../security/types.ts";
import type { CreateTopicOptions } from "../../partitions/types.ts";
import type { Answer, Arguments, Forwarder, MethodName } from "./forwarder.ts";

export interface ControllerClientOptions {
  readonly calls: Forwarder;
  readonly metadata: Pick<MetadataLog, "controller" | "whenApplied">;
}

/** Changes of what the cluster knows of itself, by whoever is the controller. They are known here when they resolve. */
export class ControllerClient {
  readonly #options: ControllerClientOptions;
  /** Topics that are being made because somebody needs them. */
  readonly #making = new Map<string, Promise<void>>();
  /** Learns what the controller knows when it is asked next; null: nobody waits for that. */
  #learning: Promise<void> | null = null;
  #asking: Promise<void> = Promise.resolve();

  constructor(options: ControllerClientOptions) {
    this.#options = options;
  }

  /** `idempotent`: see `AskOptions`. Fails as `Forwarder.ask` does. */
  change<Method extends MethodName>(
    method: Method,
    args: Arguments<Method>,
    idempotent: boolean,
  ): Promise<Answer<Method>> {
    const { calls, metadata } = this.#options;
    const controller = { of: "The cluster", node: (): NodeId | null => metadata.controller };
    return calls.forward(controller, method, args, { idempotent });
  }

  /** Rejects a change that a node of version 0.2.0 would mishandle, unless every node that is up is newer. */
  async assertUpgraded(action: string): Promise<void> {
    const [failure] = await this.#options.calls.callOthers("probeUpgraded", []);
    if (failure === undefined) return;
    const { node, error } = failure;
    throw error instanceof SentinelError && error.code === "unsupported_version"
      ? new SentinelError("invalid_request", `Cannot ${action}: node ${node} runs an older version. Upgrade it first`)
      : new SentinelError("timed_out", `Cannot ${action}: node ${node} did not report its version. Retry shortly`);
  }

  /** A newcomer asks again by itself, and says meanwhile what it was told. */
  async admit(newcomer: JoiningNode): Promise<Answer<"admitNode">> {
    const { calls, metadata } = this.#options;
    if (metadata.controller === null) throw calls.unavailable("The cluster has no leader now");
    return await this.change("admitNode", [newcomer], true);
  }

  /** Makes a topic unless it is there; all who ask meanwhile wait for the same. */
  getOrCreateTopic(name: string, options: CreateTopicOptions): Promise<void> {
    const known = this.#making.get(name);
    if (known !== undefined) return known;
    const making = this.change("getOrCreateTopic", [name, options], true);
    this.#making.set(name, making);
    const end = (): void => void this.#making.delete(name);
    making.then(end, end);
    return making;
  }

  /** Resolves when this node knows what the controller knew at the call. Without an answer in time, what is known must do. */
  refresh(): Promise<void> {
    // An answer that is under way may be older than what the caller has heard of, so it waits for the next.
    this.#learning ??= this.#asking.then(() => {
      this.#learning = null;
      this.#asking = this.#refresh();
      return this.#asking;
    });
    return this.#learning;
  }

  /** As `learn`, for who must be sure: it fails without an answer. */
  async passBarrier(): Promise<void> {
    await this.#options.metadata.whenApplied(await this.change("appendBarrier", [], true));
  }

  /** Asks until this node surely knows all changes from before its start. False: it has closed first. */
  async catchUp(): Promise<boolean> {
    const { calls, metadata } = this.#options;
    for (; !calls.isClosed; await calls.pause()) {
      if (metadata.controller === null) continue;
      // A short wait: a controller that has fallen silent has a successor soon.
      const { result } = calls.call(metadata.controller, "learnMetadata", [true], 2 * LIMITS.raftElectionMs);
      if (await result.then(() => true, () => false)) return true;
    }
    return false;
  }

  async #refresh(): Promise<void> {
    const { calls, metadata: { controller } } = this.#options;
    if (controller === null || controller === calls.node) return;
    await calls.call(controller, "learnMetadata", [], LIMITS.metadataLagMsMax).result.catch(() => {});
  }

  /** Whoever gets a token may take it to any node next, and one that is taken back must open no door. */
  async #changeEverywhere<Method extends MethodName>(
    method: Method,
    args: Arguments<Method>,
    idempotent: boolean,
  ): Promise<Answer<Method>> {
    const answer = await this.change(method, args, idempotent);
    await this.#options.calls.whenOthersKnow();
    return answer;
  }

  /** Users, tokens, ACLs and quotas: this node knows them, and the controller changes them. */
  accessOf(access: SecurityStore): SecurityApi {
    return {
      allowed: (operations) => access.allowed(operations),
      acls: (filter) => access.acls(filter),
      allowance: access.allowance,
      quotas: () => access.quotas(),
      tokens: () => access.tokens(),
      users: () => access.users(),
      createAcls: (acls) => this.#changeEverywhere("createAcls", [acls], true),
      alterQuotas: (changes) => this.#changeEverywhere("alterQuotas", [changes], true),
      deleteAcls: (filters) => this.#changeEverywhere("deleteAcls", [filters], false),
      createToken: (asked) => this.#changeEverywhere("createToken", [asked], false),
      revokeToken: (id) => this.#changeEverywhere("revokeToken", [id], false),
      setPasswords: (user, passwords) => this.#changeEverywhere("setPasswords", [user, passwords], true),
      removePasswords: (user, mechanism) => this.#changeEverywhere("removePasswords", [user, mechanism], false),
    };
  }
}
