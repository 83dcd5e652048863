/** The gRPC health checking protocol (`grpc/health/v1/health.proto`). */
import { SentinelError } from "../../base/errors.ts";
import { type CallContext, grpcMethod } from "./grpc_method.ts";
import { message, one } from "./protobuf/message_type.ts";
import type { ProtoFile } from "./protobuf/proto_file.ts";
import { SENTINEL_FILE } from "./sentinel_proto.ts";

const SERVING_STATUS = {
  name: "HealthCheckResponse.ServingStatus",
  values: { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2, SERVICE_UNKNOWN: 3 },
} as const;
const HEALTH_REQUEST = message("HealthCheckRequest", { service: one(1, "string") });
const HEALTH_RESPONSE = message("HealthCheckResponse", { status: one(1, SERVING_STATUS) });

export const HEALTH_FILE = {
  name: "grpc/health/v1/health.proto",
  package: "grpc.health.v1",
  types: [HEALTH_REQUEST, HEALTH_RESPONSE, SERVING_STATUS],
  service: {
    name: "Health",
    methods: {
      Check: { request: HEALTH_REQUEST, reply: HEALTH_RESPONSE },
      Watch: { request: HEALTH_REQUEST, reply: HEALTH_RESPONSE, streamsReplies: true },
    },
  },
} as const satisfies ProtoFile;

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = SERVING_STATUS.values;
/** The empty name refers to the server as a whole. */
const SERVICES: ReadonlySet<string> = new Set(["", `${SENTINEL_FILE.package}.${SENTINEL_FILE.service.name}`]);

function statusNow(service: string, { broker }: CallContext): number {
  if (!SERVICES.has(service)) return SERVICE_UNKNOWN;
  return broker.isReady ? SERVING : NOT_SERVING;
}

export const checkHealth = grpcMethod(HEALTH_FILE.service.methods.Check, async ({ service }, call, reply) => {
  const status = statusNow(service, call);
  if (status === SERVICE_UNKNOWN) throw new SentinelError("unknown_route", `unknown service ${service}`);
  await reply({ status });
});

/** Sends the status once. A listening broker is ready until it shuts down, and shutdown ends all streams. */
export const watchHealth = grpcMethod(HEALTH_FILE.service.methods.Watch, async ({ service }, call, reply) => {
  await reply({ status: statusNow(service, call) });
  await new Promise<void>((resolve) => call.waitWith({ cancel: resolve }));
});
