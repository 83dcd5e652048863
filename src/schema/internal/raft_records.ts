/** Raft control records: leader change (Kafka's type 2, KIP-595) and voter set (type 6, KIP-853). */
import { array, int16, int32, string, struct, uint16, uuid } from "../field.ts";
import { MessageSchema } from "../message_schema.ts";

/** The key of every control record: an int16 version, followed by the record type. */
export const controlRecordKey = new MessageSchema("ControlRecordKey", { versions: "0", flexible: "none" }, {
  type: int16("0"),
});
export const LEADER_CHANGE_TYPE = 2;
export const VOTERS_TYPE = 6;

export const leaderChange = new MessageSchema("LeaderChangeMessage", { versions: "0", flexible: "0+" }, {
  version: int16("0+"),
  leaderId: int32("0+"),
  voters: array("0+", { voterId: int32("0+") }),
  grantingVoters: array("0+", { voterId: int32("0+") }),
});

export const votersRecord = new MessageSchema("VotersRecord", { versions: "0", flexible: "0+" }, {
  version: int16("0+"),
  voters: array("0+", {
    voterId: int32("0+"),
    voterDirectoryId: uuid("0+"),
    endpoints: array("0+", { name: string("0+"), host: string("0+"), port: uint16("0+") }),
    kRaftVersionFeature: struct("0+", { minSupportedVersion: int16("0+"), maxSupportedVersion: int16("0+") }),
  }),
});
