import { defineHandler } from "../handler.ts";
import { apiVersionsApi } from "../wire/messages/api_versions.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";

/** Valid client software names and versions (KIP-511). */
const SOFTWARE_NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;
/** The first version in which the request includes the client software name and version. */
const SOFTWARE_NAME_VERSION = 3;
/** Older clients fail on a supported feature whose minimum level is 0 (KAFKA-17492). */
const MIN_LEVEL_0_VERSION = 4;

/** Kafka's feature flags (KIP-584). Clients use transaction version 2 (KIP-890) only if it is finalized. */
const FEATURE_LEVELS = [{ name: "transaction.version", level: 2 }];
const SUPPORTED_FEATURES = FEATURE_LEVELS.map(({ name, level }) => ({ name, minVersion: 0, maxVersion: level }));
const FINALIZED = {
  finalizedFeaturesEpoch: 1,
  finalizedFeatures: FEATURE_LEVELS.map(({ name, level }) => ({
    name,
    minVersionLevel: level,
    maxVersionLevel: level,
  })),
};

/**
 * ApiVersions (API 18). Lists the APIs that this listener supports. A client may send it repeatedly on a connection.
 */
export const apiVersionsHandler = defineHandler(apiVersionsApi, {
  handle(request, { apiVersion, apis, connection, broker }) {
    const { clientSoftwareName, clientSoftwareVersion } = request;
    if (apiVersion >= SOFTWARE_NAME_VERSION) {
      if (!SOFTWARE_NAME.test(clientSoftwareName) || !SOFTWARE_NAME.test(clientSoftwareVersion)) {
        return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, apiKeys: [] };
      }
      connection.clientSoftwareName = clientSoftwareName;
      connection.clientSoftwareVersion = clientSoftwareVersion;
    }
    if (!broker.transactions.isEnabled) return { errorCode: KAFKA_ERRORS.NONE, apiKeys: apis };
    const supportedFeatures = apiVersion >= MIN_LEVEL_0_VERSION ? SUPPORTED_FEATURES : [];
    return { errorCode: KAFKA_ERRORS.NONE, apiKeys: apis, supportedFeatures, ...FINALIZED };
  },
  fail: (_request, { errorCode }) => ({ errorCode, apiKeys: [] }),
});
