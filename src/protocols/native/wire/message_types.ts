/** Message type codes (native protocol, version 1). They are sent on the wire, so never change or reuse one. */

/** Types from this value up are native. Lower values are Kafka API keys. */
export const NATIVE_TYPE_MIN = 0x5300;

export const MESSAGE_TYPES = {
  hello: 0x5301,
  produce: 0x5302,
  fetch: 0x5303,
  metadata: 0x5304,
  offsets: 0x5305,
  createTopic: 0x5306,
  deleteTopic: 0x5307,
  ping: 0x5308,
  alterTopic: 0x5309,
  describeTopic: 0x530a,
  allocateProducerId: 0x530b,
  authenticate: 0x530c,
  joinGroup: 0x5310,
  syncGroup: 0x5311,
  groupHeartbeat: 0x5312,
  leaveGroup: 0x5313,
  commitOffsets: 0x5314,
  committedOffsets: 0x5315,
  listGroups: 0x5316,
  describeGroup: 0x5317,
  deleteGroup: 0x5318,
  redriveDeadLetters: 0x5319,
  purgeDeadLetters: 0x531a,
  describeQueue: 0x531b,
  pauseQueue: 0x531c,
  getByKey: 0x5320,
  listTransactions: 0x5328,
  describeTransaction: 0x5329,
  abortTransaction: 0x532a,
  createToken: 0x5330,
  listTokens: 0x5331,
  revokeToken: 0x5332,
  setPasswords: 0x5333,
  listUsers: 0x5334,
  removeUser: 0x5335,
  createAcls: 0x5336,
  listAcls: 0x5337,
  deleteAcls: 0x5338,
  alterQuotas: 0x5339,
  listQuotas: 0x533a,
  createSigningKey: 0x533b,
  listSigningKeys: 0x533c,
  revokeSigningKey: 0x533d,
  clusterStatus: 0x5340,
  removeNode: 0x5341,
  balance: 0x5342,
  cancelRemoval: 0x5343,
  fenceNode: 0x5344,
  backupStatus: 0x5345,
} as const;

export type MessageName = keyof typeof MESSAGE_TYPES;

/** A reply's type is the request's type plus this value. */
export const REPLY_STEP = 0x80;
/** The reply type for any failed request. */
export const ERROR_REPLY = 0x53ff;
/** The supported protocol versions. `hello` negotiates one. */
export const PROTOCOL_VERSIONS: readonly number[] = [1];

const NAMES: ReadonlyMap<number, MessageName> = new Map(
  (Object.keys(MESSAGE_TYPES) as MessageName[]).map((name) => [MESSAGE_TYPES[name], name]),
);

/** Returns the request name for a type code, or null if the code is unknown. */
export function messageName(type: number): MessageName | null {
  return NAMES.get(type) ?? null;
}

/** Formats a type code for messages, for example `0x5302`. */
export function formatMessageType(type: number): string {
  return `0x${type.toString(16).padStart(4, "0")}`;
}
