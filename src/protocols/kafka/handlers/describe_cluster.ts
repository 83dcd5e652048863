import { OPERATIONS_OMITTED, operationsOnCluster } from "../acl_codes.ts";
import { defineHandler } from "../handler.ts";
import { reachableNodes } from "../endpoints.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { controllerFor } from "./metadata.ts";
import { describeClusterApi, type DescribeClusterResponse } from "../wire/messages/describe_cluster.ts";

/** Endpoint types (KIP-919). */
const BROKERS = 1;
const CONTROLLERS = 2;

/** DescribeCluster (API 60). Returns the brokers, the controller and the cluster id. */
export const describeClusterHandler = defineHandler(describeClusterApi, {
  handle({ endpointType, includeClusterAuthorizedOperations }, context) {
    const { broker, nodeId } = context;
    if (endpointType !== BROKERS) {
      return endpointType === CONTROLLERS
        ? failed(
          KAFKA_ERRORS.MISMATCHED_ENDPOINT_TYPE,
          "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        )
        : failed(KAFKA_ERRORS.UNSUPPORTED_ENDPOINT_TYPE, `Unsupported endpoint type ${endpointType}`);
    }
    const cluster = broker.describeCluster();
    return {
      throttleTimeMs: 0,
      errorCode: KAFKA_ERRORS.NONE,
      clusterId: cluster.clusterId,
      controllerId: controllerFor({ broker, nodeId }),
      brokers: reachableNodes(context).map(({ id, host, port, rack = null }) => ({
        brokerId: id,
        host,
        port,
        rack,
        isFenced: false,
      })),
      clusterAuthorizedOperations: includeClusterAuthorizedOperations
        ? operationsOnCluster(broker)
        : OPERATIONS_OMITTED,
    };
  },
  fail: (_request, { errorCode, errorMessage }) => failed(errorCode, errorMessage),
});

function failed(errorCode: number, errorMessage: string): DescribeClusterResponse {
  return { throttleTimeMs: 0, errorCode, errorMessage, clusterId: "", brokers: [] };
}
