/** Payload schemas for cluster status, node removal and balancing (native protocol, version 1). */
import { z } from "zod";
import { expected, integer, partitionIndex, text } from "./fields.ts";

const nodeId = integer(0, 2 ** 31 - 1);
const topicPartition = { topic: text, partition: partitionIndex };
const move = () => ({ ...topicPartition, nodes: z.array(nodeId), before: z.array(nodeId) });
const moves = z.lazy(() => z.array(z.object(move())));
const throttle = integer(0, Number.MAX_SAFE_INTEGER).optional();

export const clusterStatusRequest = z.object({});
export const clusterStatusReply = z.lazy(() =>
  z.object({
    nodes: z.array(
      z.object({ id: nodeId, downMs: z.int().nullable(), isLeaving: z.boolean(), clockSkewMs: z.number().optional() }),
    ),
    viewAgeMs: z.int(),
    moves: z.array(z.object({ ...move(), remainingOffsets: z.int().nullable().default(null) })),
    throttle: z.int().nullable().default(null),
    problems: z.array(z.object({ ...topicPartition, node: nodeId, detail: text })),
    // Older versions do not send the remaining fields.
    voters: z.array(nodeId).default([]),
    removals: z.array(z.object({ node: nodeId, waitingFor: z.array(text) })).default([]),
    isSafeToStop: z.boolean().default(false),
    unsafeReasons: z.array(text).default(["This node runs an older version that cannot tell. Query an upgraded node"]),
    downtimeReasons: z.array(text).default([]),
  })
);

export const removeNodeRequest = z.object({ node: nodeId, throttle });

export const balanceRequest = z.lazy(() =>
  z.object({ dryRun: z.boolean({ error: expected("true or false") }).default(false), throttle })
);
export const balanceReply = z.object({ moves });

export const backupStatusRequest = z.lazy(() =>
  z.object({ upload: z.boolean({ error: expected("true or false") }).default(false) })
);
export const backupStatusReply = z.lazy(() =>
  z.object({ behindMs: z.int().nullable(), pendingBytes: z.int(), errors: z.array(z.string()) })
);

export type BackupStatusReply = z.output<typeof backupStatusReply>;
export type ClusterStatusReply = z.output<typeof clusterStatusReply>;
export type BalanceReply = z.output<typeof balanceReply>;
