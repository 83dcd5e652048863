import { CORRUPTION_PROBES } from "../hosts/corruption.ts";
import { HOST_PROBES } from "../hosts/host_faults.ts";
import { GRAY_FAULTS } from "./cluster_faults.ts";
import { MEMBERSHIP_CHANGES, UPGRADE } from "./operator.ts";

/** Probes that must fire at least once in a batch of cluster runs. See `probes.ts`. */
export const CLUSTER_PROBES = [
  ...HOST_PROBES,
  ...CORRUPTION_PROBES,
  ...Object.keys(GRAY_FAULTS),
  ...MEMBERSHIP_CHANGES,
  UPGRADE,
  "a corrupt metadata log was rebuilt",
  "a corrupt LSM store was replaced",
  "a record was acknowledged",
  "a retried batch was acknowledged",
  "a reader resumed on another node",
  "a request got no response",
  "a partition had more than two leaders",
  "a topic was deleted",
  "a topic was recreated",
  "a group offset was committed",
  "a group offset was fetched from another coordinator",
  "a group member committed",
  "a request with an idempotency key succeeded",
  "a duplicate was acknowledged",
  "a request had an outdated partition count",
  "a slow worker's change was accepted",
  "a worker was fenced",
  "a job was pushed",
  "a job was dead-lettered",
  "a redriven job was delivered",
  "retention deleted an unfinished job",
  "a job was enqueued while its queue's owner was revoked",
  "a reassignment started",
  "two nodes had equal metadata",
  "the status was safe",
  "the status was not safe",
  "the metadata voters changed",
  "a node was an observer",
  "a replacement became ready",
  "a majority made progress despite a permanent failure",
];
