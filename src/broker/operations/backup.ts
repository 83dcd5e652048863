/** Operations on the cluster's backup in the object store. */
import { CLUSTER } from "../../base/acl_rule.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BackupReport, BackupStatus } from "../../partitions/types.ts";
import type { BrokerNode } from "../broker_node.ts";
import { internalOperation, operation } from "./operation.ts";

export const BACKUP_OPERATIONS = {
  /**
   * Asks every node that is up how far the bucket is behind. With `upload`, they also start uploading everything. Fails
   * with `invalid_config` without `--bucket`.
   */
  backupStatus: operation({
    handle: backupStatus,
    acl: (caller, [upload]) => caller.authorize(upload ? "alter" : "describe", "cluster", CLUSTER),
    route: "local",
  }),
};

export const BACKUP_RPCS = {
  report: internalOperation({
    handle: async (node: BrokerNode, upload: boolean) => reportOf(node, upload),
    route: "explicit",
    rpcName: "reportBackup",
    idempotent: true,
  }),
};

function reportOf({ tier, id }: BrokerNode, upload: boolean): BackupReport {
  if (tier === null) throw new SentinelError("invalid_config", `Node ${id} has no backup: it runs without --bucket`);
  return tier.backupReport(upload);
}

async function backupStatus(node: BrokerNode, upload: boolean): Promise<BackupStatus> {
  const own = reportOf(node, upload);
  const unknowns: string[] = [];
  const others = node.member?.view.nodes.filter(({ id }) => id !== node.id) ?? [];
  const results = await Promise.all(
    others.map(({ id }) =>
      node.router.call(id, BACKUP_RPCS.report, [upload], LIMITS.statusRequestMsMax).result.catch((thrown: unknown) => {
        unknowns.push(`Node ${id} did not report its uploads: ${asSentinelError(thrown).message}`);
        return [];
      })
    ),
  );
  const reports = [own, ...results.flat()];
  const sum = (field: "partitions" | "pendingBytes"): number => reports.reduce((all, each) => all + each[field], 0);
  const [led, expected] = [sum("partitions"), Math.max(...reports.map((each) => each.expectedPartitions))];
  if (led !== expected) unknowns.push(`${led} leaders reported their uploads, but there are ${expected} partitions`);
  // Only the controller reports the metadata.
  if (![node, ...others].some(({ id }) => id === node.metadata.controller)) unknowns.push("There is no controller");
  const behindMs = Math.max(...reports.map((each) => each.behindMs ?? Infinity));
  return {
    behindMs: unknowns.length === 0 && behindMs < Infinity ? behindMs : null,
    pendingBytes: sum("pendingBytes"),
    errors: [...unknowns, ...reports.flatMap(({ errors }) => errors)],
  };
}
