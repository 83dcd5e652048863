/**
 * SaslHandshake and SaslAuthenticate (APIs 17 and 36). As in Kafka, both return ILLEGAL_SASL_STATE if authentication is
 * not required or has already completed. Only a connection with a token may authenticate again (KIP-368).
 */
import { SentinelError } from "../../../base/errors.ts";
import { CloseConnection, defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { saslAuthenticateApi } from "../wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../wire/messages/sasl_handshake.ts";

const EMPTY_TOKEN = new Uint8Array(0);
/**
 * The first handshake version whose tokens are sent in SaslAuthenticate requests (KIP-152). After a v0 handshake,
 * tokens are sent without a request header, which no current client does.
 */
const TOKENS_IN_REQUESTS_VERSION = 1;

export const saslHandshakeHandler = defineHandler(saslHandshakeApi, {
  handle({ mechanism }, { apiVersion, saslSession }) {
    const illegalState = { errorCode: KAFKA_ERRORS.ILLEGAL_SASL_STATE, mechanisms: [] };
    if (saslSession == null) return illegalState;
    const { mechanisms } = saslSession;
    if (!saslSession.canStart) {
      if (apiVersion < TOKENS_IN_REQUESTS_VERSION) return illegalState;
      const accepted = { errorCode: KAFKA_ERRORS.NONE, mechanisms };
      return saslSession.beginAgain(mechanism).then((hasBegun) => hasBegun ? accepted : illegalState);
    }
    if (apiVersion < TOKENS_IN_REQUESTS_VERSION) return { errorCode: KAFKA_ERRORS.UNSUPPORTED_VERSION, mechanisms };
    const errorCode = saslSession.begin(mechanism) ? KAFKA_ERRORS.NONE : KAFKA_ERRORS.UNSUPPORTED_SASL_MECHANISM;
    return { errorCode, mechanisms };
  },
  fail: (_request, error) => ({ errorCode: error.errorCode, mechanisms: [] }),
});

export const saslAuthenticateHandler = defineHandler(saslAuthenticateApi, {
  async handle({ authBytes }, { saslSession }) {
    if (saslSession == null || (!saslSession.canStart && !saslSession.isInExchange)) {
      const errorMessage = "SaslAuthenticate request received after successful authentication";
      return { errorCode: KAFKA_ERRORS.ILLEGAL_SASL_STATE, errorMessage, authBytes: EMPTY_TOKEN };
    }
    try {
      const reply = await saslSession.evaluate(authBytes);
      const sessionLifetimeMs = saslSession.lifetimeMs;
      return { errorCode: KAFKA_ERRORS.NONE, errorMessage: null, authBytes: reply, sessionLifetimeMs };
    } catch (thrown) {
      // Kafka clients treat every error code here as fatal, but they retry after a disconnect.
      if (thrown instanceof SentinelError && thrown.definition.retryable) return new CloseConnection(thrown.message);
      if (!(thrown instanceof SentinelError) || thrown.definition.httpStatus !== 401) throw thrown;
      const errorMessage = `Authentication failed: ${thrown.message}`;
      return { errorCode: KAFKA_ERRORS.SASL_AUTHENTICATION_FAILED, errorMessage, authBytes: EMPTY_TOKEN };
    }
  },
  fail: (_request, error) => ({ ...error, authBytes: EMPTY_TOKEN }),
});
