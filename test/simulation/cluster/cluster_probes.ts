import { CORRUPTION_PROBES } from "../hosts/corruption.ts";
import { HOST_PROBES } from "../hosts/host_faults.ts";

/** What must happen in some run of a batch of clusters, see `probes.ts`. */
export const CLUSTER_PROBES = [
  ...HOST_PROBES,
  ...CORRUPTION_PROBES,
  "a corrupt metadata log was rebuilt",
  "a corrupt LSM store was replaced",
  "a record was acknowledged",
  "a batch that was sent again was acknowledged",
  "a reader went on at another leader",
  "a request got no answer",
  "a partition had more than two leaders",
  "a topic was deleted",
  "a topic was made again under its old name",
  "a group's position was committed",
  "a group's position was read from another coordinator",
  "a member of a group committed",
  "a request with a key was answered",
  "a partition began to move",
  "two nodes had equal tables",
];
