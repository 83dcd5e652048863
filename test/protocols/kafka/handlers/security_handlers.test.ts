/** Verifies that the ACL, SASL and SCRAM APIs respond like Kafka when security is disabled. */
import { deepEqual, rejects } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { alterUserScramCredentialsApi } from "../../../../src/protocols/kafka/wire/messages/alter_user_scram_credentials.ts";
import { createAclsApi } from "../../../../src/protocols/kafka/wire/messages/create_acls.ts";
import { deleteAclsApi } from "../../../../src/protocols/kafka/wire/messages/delete_acls.ts";
import { describeAclsApi } from "../../../../src/protocols/kafka/wire/messages/describe_acls.ts";
import { describeUserScramCredentialsApi } from "../../../../src/protocols/kafka/wire/messages/describe_user_scram_credentials.ts";
import { saslAuthenticateApi } from "../../../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { openAdminSession } from "./admin_session.ts";

const FILTER = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  patternTypeFilter: 1,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
};
const CREATION = {
  resourceType: 2,
  resourceName: "orders",
  resourcePatternType: 3,
  principal: "User:a",
  host: "*",
  operation: 3,
  permissionType: 3,
};
const DISABLED = { errorCode: KAFKA_ERRORS.SECURITY_DISABLED, errorMessage: "No Authorizer is configured." };

test("ACL APIs return SECURITY_DISABLED without an authorizer, in every version", async () => {
  await using session = await openAdminSession();
  for (let version = 1; version <= 3; version++) {
    // The second filter cannot match anything, but SECURITY_DISABLED takes precedence.
    for (const filter of [FILTER, { ...FILTER, operation: 99 }]) {
      deepEqual(await session.call(describeAclsApi, version, filter), {
        throttleTimeMs: 0,
        errorCode: KAFKA_ERRORS.SECURITY_DISABLED,
        errorMessage: "No Authorizer is configured on the broker",
        resources: [],
      });
    }
    const created = await session.call(createAclsApi, version, { creations: [CREATION, CREATION] });
    deepEqual(created.results, [DISABLED, DISABLED]);
    const deleted = await session.call(deleteAclsApi, version, { filters: [FILTER] });
    deepEqual(deleted.filterResults, [{ ...DISABLED, matchingAcls: [] }]);
  }
  deepEqual((await session.call(createAclsApi, 3, { creations: [] })).results, []);
  deepEqual((await session.call(deleteAclsApi, 3, { filters: [] })).filterResults, []);
});

test("ACL APIs close the connection on an UNKNOWN enum value, as Kafka does", async () => {
  for (const name of ["resourceTypeFilter", "patternTypeFilter", "operation", "permissionType"]) {
    const filter = { ...FILTER, [name]: 0 };
    await using session = await openAdminSession();
    await rejects(session.call(describeAclsApi, 3, filter), /UNKNOWN enum/);
    await using other = await openAdminSession();
    await rejects(other.call(deleteAclsApi, 3, { filters: [FILTER, filter] }), /UNKNOWN enum/);
  }
  for (const name of ["resourceType", "resourcePatternType", "operation", "permissionType"]) {
    await using session = await openAdminSession();
    await rejects(
      session.call(createAclsApi, 3, { creations: [CREATION, { ...CREATION, [name]: 0 }] }),
      /UNKNOWN enum/,
    );
  }
});

test("SCRAM APIs list no credentials and cannot create any when security is disabled", async () => {
  await using session = await openAdminSession();
  const describe = async (users: readonly string[] | null) => {
    const named = users?.map((name) => ({ name })) ?? null;
    const { errorCode, results } = await session.call(describeUserScramCredentialsApi, 0, { users: named });
    return [errorCode, results.map((result) => [result.user, result.errorCode])];
  };
  deepEqual(await describe(null), [0, []]);
  deepEqual(await describe(["a", "b", "b"]), [0, [["a", 91], ["b", 92]]]);
  const nothing = new Uint8Array();
  const { results } = await session.call(alterUserScramCredentialsApi, 0, {
    deletions: [{ name: "a", mechanism: 1 }],
    upsertions: [{ name: "b", mechanism: 1, iterations: 4_096, salt: nothing, saltedPassword: nothing }],
  });
  deepEqual(results.map((result) => [result.user, result.errorCode]), [["a", 91], ["b", 54]]);
});

test("SASL APIs return ILLEGAL_SASL_STATE on a listener without authentication", async () => {
  await using session = await openAdminSession();
  for (const version of [0, 1]) {
    const response = await session.call(saslHandshakeApi, version, { mechanism: "PLAIN" });
    deepEqual([response.errorCode, response.mechanisms], [34, []]);
  }
  for (const version of [0, 1, 2]) {
    const response = await session.call(saslAuthenticateApi, version, { authBytes: new Uint8Array(5) });
    deepEqual([response.errorCode, response.authBytes.length], [34, 0]);
  }
});
