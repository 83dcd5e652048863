/** Consumes records through leases, which let the workers of a group share topics. See docs/leases.md. */
import { type ClientError, errorOfProblem } from "./client_error.ts";
import type { CallOptions, Lease, LeaseOptions, NackOptions, StoredRecord } from "./client_interface.ts";
import { decoded, type HttpTransport, parseJson, WAIT_SECONDS } from "./transport.ts";

interface LeaseDocument {
  readonly lease: string;
  readonly topic: string;
  readonly partition: number;
  readonly attempt: number;
  readonly expiresAt: number;
  readonly records: readonly unknown[];
}

interface Result {
  readonly ok?: boolean;
  readonly expiresAt?: number;
  readonly problem?: Readonly<Record<string, unknown>>;
}

/** Yields leases until the caller stops iterating or, without `follow`, until no records are available. */
export async function* consumeLeases(
  transport: HttpTransport,
  group: string,
  topics: string | readonly string[],
  options: LeaseOptions,
): AsyncGenerator<Lease, undefined, undefined> {
  const { follow = true, limit, mode, leaseMs, attempts, signal } = options;
  const { codec } = transport;
  for (let isFirst = true;; isFirst = false) {
    // Long-poll and retry indefinitely only after a first success, which proves that the address is correct.
    const wait = follow && !isFirst ? WAIT_SECONDS : 0;
    const request = { topics: [topics].flat(), max: limit, mode, leaseMs, attempts, wait };
    const acquire = async (): Promise<Lease[]> => {
      const { bytes } = await transport.once({
        ...post(group, "leases", request),
        headers: { "content-type": "application/json", accept: codec.pageType },
        waitMs: wait * 1_000,
        signal,
      });
      const { leases } = decoded(() => codec.decode(bytes)) as { leases: LeaseDocument[] };
      return decoded(() => leases.map((lease) => new HeldLease(transport, group, lease)));
    };
    const leases = await transport.retry(signal, acquire, follow && !isFirst ? Infinity : transport.retryForMs);
    if (leases.length === 0 && !follow) return;
    yield* leases;
  }
}

class HeldLease implements Lease {
  readonly topic: string;
  readonly partition: number;
  readonly attempt: number;
  readonly records: readonly StoredRecord[];
  #expiresAt: number;
  readonly #transport: HttpTransport;
  readonly #group: string;
  readonly #lease: string;

  constructor(
    transport: HttpTransport,
    group: string,
    { lease, topic, partition, attempt, expiresAt, records }: LeaseDocument,
  ) {
    this.#transport = transport;
    this.#group = group;
    this.#lease = lease;
    this.topic = topic;
    this.partition = partition;
    this.attempt = attempt;
    this.#expiresAt = expiresAt;
    this.records = records.map((item) => transport.codec.storedRecord(item));
  }

  get expiresAt(): number {
    return this.#expiresAt;
  }

  ack(records?: readonly StoredRecord[], options?: CallOptions): Promise<boolean> {
    return this.#change("acks", { offsets: offsetsOf(records) }, options);
  }

  nack({ records, delayMs, deadLetter, signal }: NackOptions = {}): Promise<boolean> {
    return this.#change("nacks", { offsets: offsetsOf(records), delayMs, deadLetter }, { signal });
  }

  extend(ms: number, options?: CallOptions): Promise<boolean> {
    return this.#change("extends", { ms }, options);
  }

  async #change(kind: string, change: object, { signal }: CallOptions = {}): Promise<boolean> {
    const request = post(this.#group, "ack", { [kind]: [{ lease: this.#lease, ...change }] });
    return await this.#transport.retry(signal, async () => {
      const { results } = parseJson(await this.#transport.once({ ...request, signal })) as { results: Result[] };
      const [result] = results;
      if (result?.problem === undefined) {
        this.#expiresAt = result?.expiresAt ?? this.#expiresAt;
        return true;
      }
      const error: ClientError = errorOfProblem(result.problem);
      if (error.code === "lease_fenced") return false;
      throw error;
    });
  }
}

function offsetsOf(records: readonly StoredRecord[] | undefined): number[] | undefined {
  return records?.map(({ offset }) => offset);
}

function post(group: string, action: "leases" | "ack", body: object) {
  return {
    method: "POST",
    path: `/v1/groups/${encodeURIComponent(group)}/${action}`,
    headers: { "content-type": "application/json" },
    body: new TextEncoder().encode(JSON.stringify(body)),
  };
}
