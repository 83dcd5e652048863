/**
 * DescribeUserScramCredentials and AlterUserScramCredentials (APIs 50 and 51, KIP-554). Error messages follow Kafka's
 * ScramControlManager.
 */
import { SCRAM_MECHANISMS, type ScramMechanism } from "../../../sasl/scram.ts";
import { type AdminError, adminError, NO_ADMIN_ERROR } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { repeated } from "../errors.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  alterUserScramCredentialsApi,
  type AlterUserScramCredentialsRequest,
} from "../wire/messages/alter_user_scram_credentials.ts";
import { describeUserScramCredentialsApi } from "../wire/messages/describe_user_scram_credentials.ts";

type Deletion = AlterUserScramCredentialsRequest["deletions"][number];
type Upsertion = AlterUserScramCredentialsRequest["upsertions"][number];

const ALTERED_TWICE: AdminError = {
  errorCode: KAFKA_ERRORS.DUPLICATE_RESOURCE,
  errorMessage: "A user credential cannot be altered twice in the same request",
};
const NOTHING_TO_DELETE = "Attempt to delete a user credential that does not exist";
const UNKNOWN_MECHANISM: AdminError = {
  errorCode: KAFKA_ERRORS.UNSUPPORTED_SASL_MECHANISM,
  errorMessage: "Unknown SCRAM mechanism",
};

/** A mechanism's wire code is its 1-based index in `SCRAM_MECHANISMS`. */
function mechanismOf(code: number): ScramMechanism | undefined {
  return SCRAM_MECHANISMS[code - 1];
}

export const describeUserScramCredentialsHandler = defineHandler(describeUserScramCredentialsApi, {
  handle({ users }, { broker }) {
    const known = new Map(broker.security.users().map((user) => [user.name, user.credentials]));
    const names = users === null || users.length === 0 ? [...known.keys()] : users.map(({ name }) => name);
    const duplicates = repeated(names);
    const results = [...new Set(names)].map((user) => {
      const credentials = known.get(user);
      if (duplicates.has(user)) return { user, ...describedTwice(user), credentialInfos: [] };
      if (credentials === undefined) return { user, ...userNotFound(user), credentialInfos: [] };
      const credentialInfos = credentials.map(({ mechanism, iterations }) => ({
        mechanism: SCRAM_MECHANISMS.indexOf(mechanism) + 1,
        iterations,
      }));
      return { user, ...NO_ADMIN_ERROR, credentialInfos };
    });
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, errorMessage: "", results };
  },
  fail: (_request, error) => ({ throttleTimeMs: 0, ...error, results: [] }),
});

function describedTwice(user: string): AdminError {
  const errorMessage = `Cannot describe SCRAM credentials for the same user twice in a single request: ${user}`;
  return { errorCode: KAFKA_ERRORS.DUPLICATE_RESOURCE, errorMessage };
}

function userNotFound(user: string): AdminError {
  const errorMessage = `Attempt to describe a user credential that does not exist: ${user}`;
  return { errorCode: KAFKA_ERRORS.RESOURCE_NOT_FOUND, errorMessage };
}

export const alterUserScramCredentialsHandler = defineHandler(alterUserScramCredentialsApi, {
  async handle({ deletions, upsertions }, context) {
    const changes = [...deletions, ...upsertions];
    const duplicates = repeated(changes.map(({ name, mechanism }) => `${mechanism} ${name}`));
    const errors = new Map<string, AdminError>();
    for (const change of changes) {
      const { name, mechanism } = change;
      // After one of a user's changes fails, skip that user's remaining changes.
      if ((errors.get(name) ?? NO_ADMIN_ERROR) !== NO_ADMIN_ERROR) continue;
      const isDuplicate = duplicates.has(`${mechanism} ${name}`);
      errors.set(name, isDuplicate ? ALTERED_TWICE : await alter(change, context));
    }
    return { throttleTimeMs: 0, results: [...errors].map(([user, error]) => ({ user, ...error })) };
  },
  fail: ({ deletions, upsertions }, error) => ({
    throttleTimeMs: 0,
    results: [...new Set([...deletions, ...upsertions].map(({ name }) => name))].map((user) => ({ user, ...error })),
  }),
});

async function alter(change: Deletion | Upsertion, context: RequestContext): Promise<AdminError> {
  const mechanism = mechanismOf(change.mechanism);
  if (mechanism === undefined) return UNKNOWN_MECHANISM;
  const { security } = context.broker;
  try {
    if (!("salt" in change)) await security.removePasswords(change.name, mechanism);
    else await security.setPasswords(change.name, [{ ...change, mechanism }]);
    return NO_ADMIN_ERROR;
  } catch (thrown) {
    const error = adminError(thrown, context);
    return error.errorCode === KAFKA_ERRORS.RESOURCE_NOT_FOUND ? { ...error, errorMessage: NOTHING_TO_DELETE } : error;
  }
}
