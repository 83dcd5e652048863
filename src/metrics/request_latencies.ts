import { LatencyHistogram } from "../partitions/counters.ts";

/** The ways into the broker. */
export type Face = "kafka" | "native" | "http" | "grpc";

export interface RequestTime {
  readonly face: Face;
  readonly request: string;
  readonly latency: LatencyHistogram;
}

/**
 * How long requests took from their last byte to their answer, by the face that they came through and by what they asked.
 * Waits that the caller asked for are in it. `request` is a name of our own tables, never a caller's text.
 */
export class RequestLatencies {
  readonly #byFace = new Map<Face, Map<string, LatencyHistogram>>();

  record(face: Face, request: string, durationMs: number): void {
    let requests = this.#byFace.get(face);
    if (requests === undefined) {
      requests = new Map();
      this.#byFace.set(face, requests);
    }
    let latency = requests.get(request);
    if (latency === undefined) {
      latency = new LatencyHistogram();
      requests.set(request, latency);
    }
    latency.record(durationMs);
  }

  /** Of everything that was ever asked, sorted. */
  all(): readonly RequestTime[] {
    return [...this.#byFace].flatMap(([face, requests]) =>
      [...requests].map(([request, latency]) => ({ face, request, latency }))
    ).sort((left, right) => compare(left.face, right.face) || compare(left.request, right.request));
  }
}

function compare(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
