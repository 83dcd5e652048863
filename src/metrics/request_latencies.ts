import { LatencyHistogram } from "../partitions/counters.ts";

/** The client protocols that the broker serves. */
export type Protocol = "kafka" | "native" | "http" | "grpc";

export interface RequestLatency {
  readonly protocol: Protocol;
  readonly request: string;
  readonly latency: LatencyHistogram;
}

/**
 * Request latency by protocol and request type, from the last byte of the request to the response, including long-poll
 * wait time. `request` always comes from the broker's own API tables and never from client input.
 */
export class RequestLatencies {
  readonly #byProtocol = new Map<Protocol, Map<string, LatencyHistogram>>();

  record(protocol: Protocol, request: string, durationMs: number): void {
    let requests = this.#byProtocol.get(protocol);
    if (requests === undefined) {
      requests = new Map();
      this.#byProtocol.set(protocol, requests);
    }
    let latency = requests.get(request);
    if (latency === undefined) {
      latency = new LatencyHistogram();
      requests.set(request, latency);
    }
    latency.record(durationMs);
  }

  /** Returns a histogram for every request type seen so far, sorted by protocol and name. */
  all(): readonly RequestLatency[] {
    return [...this.#byProtocol].flatMap(([protocol, requests]) =>
      [...requests].map(([request, latency]) => ({ protocol, request, latency }))
    ).sort((left, right) => compare(left.protocol, right.protocol) || compare(left.request, right.request));
  }
}

function compare(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
