import type { ErrorCode } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import { errorCodeOf, toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { reachableNodes } from "../endpoints.ts";
import { findCoordinatorApi } from "../wire/messages/find_coordinator.ts";

const GROUP_KEY = 0;
const TRANSACTION_KEY = 1;
/** The first version that looks up several keys in one request (KIP-699). */
const BATCH_VERSION = 4;

interface Coordinator {
  readonly nodeId: number;
  readonly host: string;
  readonly port: number;
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

const NO_COORDINATOR: Coordinator = { nodeId: -1, host: "", port: -1, errorCode: 0, errorMessage: null };
/** Placeholders for the single-coordinator fields, which batched responses do not use. */
const UNUSED_SINGLE_FIELDS = { throttleTimeMs: 0, errorCode: 0, errorMessage: null, nodeId: 0, host: "", port: 0 };

/** FindCoordinator (API 10). Returns the coordinator of a group or of a transactional id. */
export const findCoordinatorHandler = defineHandler(findCoordinatorApi, {
  async handle({ key, keyType, coordinatorKeys }, context) {
    if (context.apiVersion < BATCH_VERSION) {
      const { nodeId, host, port, errorCode, errorMessage } = await find(key, keyType, context);
      return { throttleTimeMs: 0, errorCode, errorMessage, nodeId, host, port, coordinators: [] };
    }
    const wanted = coordinatorKeys.slice(0, LIMITS.groupsMax);
    const coordinators = await Promise.all(
      wanted.map(async (each) => ({ key: each, ...await find(each, keyType, context) })),
    );
    return { ...UNUSED_SINGLE_FIELDS, coordinators };
  },
  fail: ({ coordinatorKeys }, { errorCode, errorMessage }, { apiVersion }) => {
    const failed = { ...NO_COORDINATOR, errorCode, errorMessage };
    if (apiVersion < BATCH_VERSION) return { throttleTimeMs: 0, ...failed, coordinators: [] };
    return { ...UNUSED_SINGLE_FIELDS, coordinators: coordinatorKeys.map((key) => ({ key, ...failed })) };
  },
});

async function find(key: string, keyType: number, context: RequestContext): Promise<Coordinator> {
  const { broker } = context;
  let coordinator: number | null;
  if (keyType === TRANSACTION_KEY) {
    try {
      coordinator = await broker.transactions.findCoordinator(key);
    } catch (thrown) {
      return { ...NO_COORDINATOR, ...toApiError(thrown, context.onInternalError) };
    }
  } else {
    const error = keyType === GROUP_KEY ? await prepareGroup(key, broker) : "invalid_request";
    if (error !== null) return { ...NO_COORDINATOR, errorCode: errorCodeOf(error), errorMessage: null };
    coordinator = broker.groups.coordinatorOf(key);
  }
  const node = reachableNodes(context).find(({ id }) => id === coordinator);
  if (node === undefined) return { ...NO_COORDINATOR, errorCode: errorCodeOf("coordinator_unavailable") };
  return { nodeId: node.id, host: node.host, port: node.port, errorCode: 0, errorMessage: null };
}

/**
 * Returns the error that prevents the lookup, or null. The lookup still succeeds if the coordinator is on another node
 * or is still loading. In the latter case, group requests report COORDINATOR_LOAD_IN_PROGRESS until it is ready.
 */
async function prepareGroup(groupId: string, broker: RequestContext["broker"]): Promise<ErrorCode | null> {
  const error = await broker.groups.prepare(groupId);
  return error === "coordinator_loading" || error === "not_coordinator" ? null : error;
}
