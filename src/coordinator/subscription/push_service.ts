/** Runs a `Subscription` for each queue with `push` settings that this node coordinates. */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare } from "../../base/fair_share.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import { parseWebhookSecret, WEBHOOK_SECRET_FORMAT } from "../../bytes/webhook_secret.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Authorizer } from "../../security/authorizer.ts";
import type { Identity } from "../../security/identity.ts";
import { chargedName } from "../group/lease/group_leases.ts";
import type { LeasesApi, QueuesApi } from "../group/lease/leases_api.ts";
import type { QueueHandle } from "../group/lease/queue_context.ts";
import type { QueueService } from "../group/lease/queue_service.ts";
import type { QueueSettings } from "../group/lease/queue_settings.ts";
import { AddressPolicy } from "./address_policy.ts";
import { parseEndpoint } from "./endpoint.ts";
import { EndpointClient } from "./endpoint_client.ts";
import { EndpointConnector, type NodeListeners } from "./endpoint_connector.ts";
import { SecretBox } from "./secret_box.ts";
import { type PushedQueue, type PushShares, Subscription } from "./subscription.ts";

/** The broker's operations, with the owner's ACLs and quotas. */
export interface PushOwner {
  readonly authorizer: Authorizer;
  readonly groups: { readonly leases: Pick<LeasesApi, "acquire">; readonly queues: Pick<QueuesApi, "setPaused"> };
}

export interface PushServiceOptions {
  readonly platform: Pick<Platform, "cipher" | "network" | "random">;
  readonly clock: Clock;
  readonly queues: QueueService;
  /** The values of `--push-allow`. */
  readonly allowed: readonly string[];
  /** See `SecretBox`. Empty without a secret file. */
  readonly keys: readonly Uint8Array[];
  readonly listeners: () => readonly NodeListeners[];
  readonly actAs: (owner: Identity) => PushOwner;
  /** Not subject to ACLs, because the result of a request must be stored even if the owner has just lost access. */
  readonly change: LeasesApi["change"];
  readonly onError: (error: SentinelError) => void;
}

const PROBLEM = "push";

export class PushService {
  readonly #options: PushServiceOptions;
  readonly #policy: AddressPolicy;
  readonly #connector: EndpointConnector;
  readonly #secrets: SecretBox;
  readonly #shares: PushShares = {
    requests: new FairShare(PUSH_LIMITS.requestsMax, "push requests"),
    bytes: new FairShare(PUSH_LIMITS.inFlightBytesMax, "bytes in push requests"),
  };
  readonly #current = new Map<string, { readonly settings: QueueSettings; readonly subscription: Subscription }>();
  /** Includes stopped subscriptions that still have requests in flight. */
  readonly #running = new Set<Subscription>();
  #isStopped = false;

  constructor(options: PushServiceOptions) {
    const { platform, clock, listeners } = options;
    this.#options = options;
    this.#policy = new AddressPolicy(options.allowed);
    this.#connector = new EndpointConnector({ network: platform.network, clock, policy: this.#policy, listeners });
    this.#secrets = new SecretBox(platform, options.keys);
    options.queues.onChange.add((groupId) => this.#update(groupId));
  }

  /** Returns the settings to store, with sealed secrets. Throws `invalid_parameter` if `push` is unusable. */
  seal(group: string, settings: QueueSettings): QueueSettings {
    const { push } = settings;
    if (push === undefined) return settings;
    const { url } = push;
    const endpoint = parseEndpoint(url);
    if (endpoint === null) throw new SentinelError("invalid_parameter", "push.url is not a valid HTTP or HTTPS URL");
    const denial = this.#policy.checkEndpoint(endpoint);
    if (denial !== null) {
      throw new SentinelError("invalid_parameter", `Cannot push to ${endpoint.authority}: ${denial}`);
    }
    const secrets = push.secrets.map((text) => {
      const secret = parseWebhookSecret(text);
      if (secret !== null) return this.#secrets.seal(secret, { group, url });
      throw new SentinelError("invalid_parameter", `A push secret is invalid: expected ${WEBHOOK_SECRET_FORMAT}`);
    });
    return { ...settings, push: { ...push, secrets } };
  }

  /** Starts no more requests, and waits up to `msMax` until the results of those in flight are stored. */
  drain(msMax: number): Promise<void> {
    this.#isStopped = true;
    const running = [...this.#running];
    for (const subscription of running) subscription.stop();
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(msMax, resolve);
      void Promise.all(running.map(({ ended }) => ended)).then(cancel).then(resolve);
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const subscription of this.#running) subscription.abort();
  }

  #update(groupId: string): void {
    const queue = this.#options.queues.configured(groupId);
    const { settings = null, isPaused = false } = queue?.leases?.queue ?? {};
    const current = this.#current.get(groupId);
    if (current?.settings === settings && !isPaused) return;
    current?.subscription.stop();
    this.#current.delete(groupId);
    if (queue === undefined || settings === null || this.#isStopped) return;
    // The problem may be the reason for the pause.
    if (!isPaused || settings.push === undefined) report(queue, null);
    if (settings.push !== undefined) this.#start(queue, settings);
  }

  #start(queue: QueueHandle, stored: QueueSettings): void {
    const { clock, onError } = this.#options;
    const { groupId: group } = queue;
    const push = stored.push!;
    const context = { group, url: push.url };
    const opened = push.secrets.flatMap((secret) => this.#secrets.open(secret, context) ?? []);
    const endpoint = parseEndpoint(push.url);
    if (endpoint === null || opened.length < push.secrets.length) {
      return report(queue, "This node's secret file cannot decrypt the signing secrets. Store the settings again");
    }
    const keys = opened.map(({ secret }) => secret);
    if (opened.some(({ isOutdated }) => isOutdated)) {
      const secrets = keys.map((key) => this.#secrets.seal(key, context));
      // This takes effect immediately. If the write fails, it is repeated with the group's next write.
      queue.commit((leases) => leases.updateQueue({ settings: { ...stored, push: { ...push, secrets } } }))
        .catch((thrown: unknown) => onError(asSentinelError(thrown)));
    }
    const { settings, owner, isPaused } = queue.leases!.queue!;
    if (isPaused) return;
    const subscription = new Subscription({
      queue: this.#pushedQueue(queue, settings!, owner!),
      settings: push,
      keys,
      client: new EndpointClient(endpoint, this.#connector, clock),
      shares: this.#shares,
      clock,
      onError,
    });
    this.#current.set(group, { settings: settings!, subscription });
    this.#running.add(subscription);
    void subscription.ended.then(() => this.#running.delete(subscription));
  }

  #pushedQueue(queue: QueueHandle, settings: QueueSettings, owner: Identity): PushedQueue {
    const { actAs, change } = this.#options;
    const { groupId } = queue;
    // Settings change in memory before they are committed, and `onChange` follows the commit.
    const isCurrent = (): boolean => queue.leases?.queue?.settings === settings;
    return {
      groupId,
      owner: chargedName(owner),
      acquire(request) {
        // A poll would create a deleted group again.
        if (!isCurrent()) throw new SentinelError("coordinator_loading", "The settings are being changed");
        return actAs(owner).groups.leases.acquire(groupId, { ...request, topics: settings.topics });
      },
      mayDeliver({ topic, sourceTopic = topic }) {
        const { authorizer } = actAs(owner);
        return isCurrent() && authorizer.allows("read", "group", groupId) &&
          authorizer.allows("read", "topic", sourceTopic);
      },
      change: (changes) => change(groupId, changes),
      heldLeases: () => queue.leases?.heldLeases(queue.now) ?? 0,
      pause: async () => await (isCurrent() ? actAs(owner).groups.queues.setPaused(groupId, true) : undefined),
      report: (problem) => report(queue, problem),
    };
  }
}

function report({ leases }: QueueHandle, problem: string | null): void {
  if (problem === null) leases?.problems.delete(PROBLEM);
  else leases?.problems.set(PROBLEM, `Push delivery is failing: ${problem}`);
}
