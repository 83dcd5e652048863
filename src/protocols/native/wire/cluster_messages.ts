/** A cluster's nodes and where its replicas are: what each message's payload is (native frames, version 1). */
import { z } from "zod";
import { integer, partitionIndex, text, wrong } from "./fields.ts";

const nodeId = integer(0, 2 ** 31 - 1);
const place = { topic: text, partition: partitionIndex };
const moves = z.lazy(() => z.array(z.object({ ...place, nodes: z.array(nodeId), before: z.array(nodeId) })));

export const clusterStatusRequest = z.object({});
export const clusterStatusReply = z.lazy(() =>
  z.object({
    nodes: z.array(z.object({ id: nodeId, downMs: z.int().nullable(), isLeaving: z.boolean() })),
    viewAgeMs: z.int(),
    moves,
    problems: z.array(z.object({ ...place, node: nodeId, detail: text })),
  })
);

export const removeNodeRequest = z.object({ node: nodeId });

export const balanceRequest = z.lazy(() =>
  z.object({ dryRun: z.boolean({ error: wrong("true or false") }).default(false) })
);
export const balanceReply = z.object({ moves });

export type ClusterStatusReply = z.output<typeof clusterStatusReply>;
export type BalanceReply = z.output<typeof balanceReply>;
