/** Resource limits for push subscriptions. See `limits.ts` for all other limits. */
export const PUSH_LIMITS = {
  /** Length of an endpoint's URL. Many servers and proxies reject longer ones. */
  urlCharsMax: 2_048,
  /** Signing secrets of one subscription: the current one, and its successor during a rotation. */
  secretsMax: 2,
  /** Concurrent requests of one subscription. */
  concurrencyMax: 100,
  /** Concurrent requests of all subscriptions on one node. Each holds a file descriptor. */
  requestsMax: 1_000,
  /** Records in one request. Few enough that a 207 response can list them all within `responseBytesMax`. */
  batchRecordsMax: 100,
  /** Key, value and header bytes in one request, except that a larger record is sent alone. */
  batchBytesMax: 1024 * 1024,
  /** Record bytes in all requests on one node. No leases are acquired while more is in flight. */
  inFlightBytesMax: 64 * 1024 * 1024,
  /** The longest request timeout, which is the longest that serverless platforms run a function. */
  timeoutMsMax: 900_000,
  /** A lease outlasts its request by this long, which leaves time to commit the result. */
  leaseMarginMs: 10_000,
  /** The lowest rate limit: about one request in 17 minutes. */
  ratePerSecondMin: 0.001,
  /** Duration of a subscription's long poll. */
  pollMs: 20_000,
  /** Interval at which a subscription checks for slots that other subscriptions or expiring leases have freed. */
  recheckMs: 250,
  /** Pause after leases could not be acquired, for example because the owner lacks a permission. */
  retryMs: 1_000,
  /** How long a shutdown waits for requests in flight. The jobs of longer ones wait for their leases to expire. */
  drainMsMax: 3_000,
  /** Bytes of a response that are read, including its headers. */
  responseBytesMax: 64 * 1024,
  /** Time to connect to one of a host's addresses before the next one is tried. */
  connectMsMax: 5_000,
  /** An unused connection is closed after this long, which is just below the 5 s keep-alive timeout of Node.js. */
  idleMsMax: 4_000,
  /** Range to which `Retry-After` is clamped, so that an endpoint causes neither a busy loop nor a silent stop. */
  retryAfterMsMin: 1_000,
  retryAfterMsMax: 3_600_000,
  /** After this many consecutive failures, the endpoint is considered down and gets one request at a time. */
  failuresMax: 10,
  /** Range of the delay between those requests, which doubles with each failure. */
  probeMsMin: 1_000,
  probeMsMax: 60_000,
} as const;
