/**
 * SaslHandshake and SaslAuthenticate (APIs 17 and 36): how a client signs in. Where no credentials are needed, Kafka
 * answers ILLEGAL_SASL_STATE, as it does to a client that has signed in already.
 */
import { SentinelError } from "../../../base/errors.ts";
import { CloseConnection, defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { saslAuthenticateApi } from "../wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../wire/messages/sasl_handshake.ts";

const NOTHING = new Uint8Array(0);
/** The first version whose tokens come in SaslAuthenticate. Before, they had no header at all; no client of today does so. */
const TOKENS_IN_REQUESTS_VERSION = 1;

export const saslHandshakeHandler = defineHandler(saslHandshakeApi, {
  handle({ mechanism }, { apiVersion, signIn }) {
    if (signIn?.mayBegin !== true) return { errorCode: KAFKA_ERRORS.ILLEGAL_SASL_STATE, mechanisms: [] };
    const { mechanisms } = signIn;
    if (apiVersion < TOKENS_IN_REQUESTS_VERSION) return { errorCode: KAFKA_ERRORS.UNSUPPORTED_VERSION, mechanisms };
    const errorCode = signIn.begin(mechanism) ? KAFKA_ERRORS.NONE : KAFKA_ERRORS.UNSUPPORTED_SASL_MECHANISM;
    return { errorCode, mechanisms };
  },
  fail: (_request, error) => ({ errorCode: error.errorCode, mechanisms: [] }),
});

export const saslAuthenticateHandler = defineHandler(saslAuthenticateApi, {
  async handle({ authBytes }, { signIn }) {
    if (signIn?.mayBegin !== true) {
      const errorMessage = "SaslAuthenticate request received after successful authentication";
      return { errorCode: KAFKA_ERRORS.ILLEGAL_SASL_STATE, errorMessage, authBytes: NOTHING };
    }
    try {
      return { errorCode: KAFKA_ERRORS.NONE, errorMessage: null, authBytes: await signIn.take(authBytes) };
    } catch (thrown) {
      // Kafka's clients take every error code here for final. After a closed connection they try again.
      if (thrown instanceof SentinelError && thrown.row.retryable) return new CloseConnection(thrown.message);
      if (!(thrown instanceof SentinelError) || thrown.code !== "unauthenticated") throw thrown;
      const errorMessage = `Authentication failed: ${thrown.message}`;
      return { errorCode: KAFKA_ERRORS.SASL_AUTHENTICATION_FAILED, errorMessage, authBytes: NOTHING };
    }
  },
  fail: (_request, error) => ({ ...error, authBytes: NOTHING }),
});
