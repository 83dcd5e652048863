import { defineHandler } from "../handler.ts";
import { apiVersionsApi } from "../wire/messages/api_versions.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";

/** Valid client software names and versions (KIP-511). */
const SOFTWARE_NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;
/** The first version in which the request includes the client software name and version. */
const SOFTWARE_NAME_VERSION = 3;

/**
 * ApiVersions (API 18). Lists the APIs that this listener supports. A client may send it repeatedly on a connection.
 */
export const apiVersionsHandler = defineHandler(apiVersionsApi, {
  handle(request, { apiVersion, apis, connection }) {
    const { clientSoftwareName, clientSoftwareVersion } = request;
    if (apiVersion >= SOFTWARE_NAME_VERSION) {
      if (!SOFTWARE_NAME.test(clientSoftwareName) || !SOFTWARE_NAME.test(clientSoftwareVersion)) {
        return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, apiKeys: [] };
      }
      connection.clientSoftwareName = clientSoftwareName;
      connection.clientSoftwareVersion = clientSoftwareVersion;
    }
    return { errorCode: KAFKA_ERRORS.NONE, apiKeys: apis };
  },
  fail: (_request, { errorCode }) => ({ errorCode, apiKeys: [] }),
});
