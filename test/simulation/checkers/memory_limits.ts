/**
 * Memory limits (I47), checked after every event: the broker's buffers for one connection stay bounded, however much
 * the peer sends and however slowly it reads. The limit may be exceeded by one request frame and by the responses to
 * in-flight requests.
 */
import { Violation } from "../observation.ts";

export interface ConnectionUsage {
  readonly requestsInFlight: number;
  readonly heldBytes: number;
}

export interface MemoryLimits {
  readonly connectionRequestsInFlightMax: number;
  readonly connectionBytesMax: number;
}

/** The largest request or response in a run: a 1 MB fetch plus one batch beyond the requested size. */
export const MESSAGE_BYTES_MAX = 2_100_000;

export function checkMemoryLimits({ requestsInFlight, heldBytes }: ConnectionUsage, limits: MemoryLimits): void {
  const { connectionRequestsInFlightMax, connectionBytesMax } = limits;
  if (requestsInFlight > connectionRequestsInFlightMax) {
    throw new Violation("I47", `${requestsInFlight} requests are in flight, limit ${connectionRequestsInFlightMax}`);
  }
  const bytesMax = connectionBytesMax + (1 + connectionRequestsInFlightMax) * MESSAGE_BYTES_MAX;
  if (heldBytes < 0 || heldBytes > bytesMax) {
    throw new Violation("I47", `${heldBytes} bytes are buffered, limit ${bytesMax} including in-flight requests`);
  }
}
