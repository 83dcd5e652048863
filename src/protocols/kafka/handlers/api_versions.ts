import type { Feature } from "../../../base/feature_level.ts";
import { defineHandler } from "../handler.ts";
import { apiVersionsApi } from "../wire/messages/api_versions.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";

/** Valid client software names and versions (KIP-511). */
const SOFTWARE_NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;
/** The first version in which the request includes the client software name and version. */
const SOFTWARE_NAME_VERSION = 3;
/** The first version in which a supported feature may have the minimum level 0 (KAFKA-17492). */
const MIN_LEVEL_ZERO_VERSION = 4;

/** Kafka's features (KIP-584). Each is finalized at `level` once the cluster has enabled the Sentinel `feature`. */
const KAFKA_FEATURES: readonly { name: string; level: number; feature: Feature }[] = [
  { name: "group.version", level: 1, feature: "consumerGroups" },
  // Clients use transaction version 2 (KIP-890) only if it is finalized.
  { name: "transaction.version", level: 2, feature: "transactions" },
];

/**
 * ApiVersions (API 18). Lists the APIs that this listener supports. A client may send it repeatedly on a connection.
 */
export const apiVersionsHandler = defineHandler(apiVersionsApi, {
  handle(request, { apiVersion, apis, broker, connection }) {
    const { clientSoftwareName, clientSoftwareVersion } = request;
    if (apiVersion >= SOFTWARE_NAME_VERSION) {
      if (!SOFTWARE_NAME.test(clientSoftwareName) || !SOFTWARE_NAME.test(clientSoftwareVersion)) {
        return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, apiKeys: [] };
      }
      connection.clientSoftwareName = clientSoftwareName;
      connection.clientSoftwareVersion = clientSoftwareVersion;
    }
    const supported = apiVersion >= MIN_LEVEL_ZERO_VERSION ? KAFKA_FEATURES : [];
    const finalized = KAFKA_FEATURES.filter(({ feature }) => broker.isFeatureEnabled(feature));
    return {
      errorCode: KAFKA_ERRORS.NONE,
      apiKeys: apis,
      supportedFeatures: supported.map(({ name, level }) => ({ name, minVersion: 0, maxVersion: level })),
      // Features are only ever added, so their number serves as the epoch.
      finalizedFeaturesEpoch: finalized.length,
      finalizedFeatures: finalized.map(({ name, level }) => ({ name, minVersionLevel: level, maxVersionLevel: level })),
    };
  },
  fail: (_request, { errorCode }) => ({ errorCode, apiKeys: [] }),
});
