/** DescribeUserScramCredentials and AlterUserScramCredentials (APIs 50 and 51). Faults in Kafka's words (ScramControlManager). */
import { SCRAM_MECHANISMS, type ScramMechanism } from "../../../sasl/scram.ts";
import { adminError, type Fault, NO_FAULT } from "../admin_error.ts";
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

/** Kafka's number of a mechanism is its place in this list, from 1 on. */
function mechanismOf(number: number): ScramMechanism | undefined {
  return SCRAM_MECHANISMS[number - 1];
}

export const describeUserScramCredentialsHandler = defineHandler(describeUserScramCredentialsApi, {
  handle({ users }, { broker }) {
    const known = new Map(broker.access.users().map((user) => [user.name, user.credentials]));
    const names = users === null || users.length === 0 ? [...known.keys()] : users.map(({ name }) => name);
    const twice = repeated(names);
    const results = [...new Set(names)].map((user) => {
      const credentials = known.get(user);
      if (twice.has(user)) return { user, ...describedTwice(user), credentialInfos: [] };
      if (credentials === undefined) return { user, ...notThere(user), credentialInfos: [] };
      const credentialInfos = credentials.map(({ mechanism, iterations }) => ({
        mechanism: SCRAM_MECHANISMS.indexOf(mechanism) + 1,
        iterations,
      }));
      return { user, ...NO_FAULT, credentialInfos };
    });
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, errorMessage: "", results };
  },
  fail: (_request, error) => ({ throttleTimeMs: 0, ...error, results: [] }),
});

function describedTwice(user: string): Fault {
  const errorMessage = `Cannot describe SCRAM credentials for the same user twice in a single request: ${user}`;
  return { errorCode: KAFKA_ERRORS.DUPLICATE_RESOURCE, errorMessage };
}

function notThere(user: string): Fault {
  const errorMessage = `Attempt to describe a user credential that does not exist: ${user}`;
  return { errorCode: KAFKA_ERRORS.RESOURCE_NOT_FOUND, errorMessage };
}

export const alterUserScramCredentialsHandler = defineHandler(alterUserScramCredentialsApi, {
  async handle({ deletions, upsertions }, context) {
    const changes = [...deletions, ...upsertions];
    const twice = repeated(changes.map(({ name, mechanism }) => `${mechanism} ${name}`));
    const faults = new Map<string, Fault>();
    for (const change of changes) {
      const { name, mechanism } = change;
      // All changes of a user, or none after the first that fails.
      if ((faults.get(name) ?? NO_FAULT) !== NO_FAULT) continue;
      const isTwice = twice.has(`${mechanism} ${name}`);
      faults.set(name, isTwice ? ALTERED_TWICE : await alter(change, context));
    }
    return { throttleTimeMs: 0, results: [...faults].map(([user, fault]) => ({ user, ...fault })) };
  },
  fail: ({ deletions, upsertions }, error) => ({
    throttleTimeMs: 0,
    results: [...new Set([...deletions, ...upsertions].map(({ name }) => name))].map((user) => ({ user, ...error })),
  }),
});

const ALTERED_TWICE: Fault = {
  errorCode: KAFKA_ERRORS.DUPLICATE_RESOURCE,
  errorMessage: "A user credential cannot be altered twice in the same request",
};
const NOTHING_TO_DELETE = "Attempt to delete a user credential that does not exist";
const UNKNOWN_MECHANISM: Fault = {
  errorCode: KAFKA_ERRORS.UNSUPPORTED_SASL_MECHANISM,
  errorMessage: "Unknown SCRAM mechanism",
};

async function alter(change: Deletion | Upsertion, context: RequestContext): Promise<Fault> {
  const mechanism = mechanismOf(change.mechanism);
  if (mechanism === undefined) return UNKNOWN_MECHANISM;
  const { access } = context.broker;
  try {
    if (!("salt" in change)) await access.removePasswords(change.name, mechanism);
    else await access.setPasswords(change.name, [{ ...change, mechanism }]);
    return NO_FAULT;
  } catch (thrown) {
    const fault = adminError(thrown, context);
    return fault.errorCode === KAFKA_ERRORS.RESOURCE_NOT_FOUND ? { ...fault, errorMessage: NOTHING_TO_DELETE } : fault;
  }
}
