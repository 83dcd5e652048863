/** What a node without a cluster makes of the answers of all addresses in `--cluster`. */
import { type Address, formatAddress, parseAddress } from "../../base/address.ts";
import type { Founding, NodeIdentity } from "./peer_frames.ts";

/** What one address has answered: a node's identity, or why there is none. */
export type FoundingAnswer = NodeIdentity | { readonly fault: string };

export type FoundingStep =
  /** This node is among the founders of a cluster that has begun, or begins one now. */
  | { readonly kind: "founded"; readonly founding: Founding }
  | { readonly kind: "begin"; readonly founders: Founding["founders"] }
  /** There is a cluster: this node, which others reach at `address`, asks one of its nodes to let it in. */
  | { readonly kind: "join"; readonly address: Address; readonly members: readonly Address[] }
  /** This broker has data, and becomes a cluster of one that the others join at `address`. */
  | { readonly kind: "grow"; readonly address: Address }
  /** For what; empty: the first node is about to begin. */
  | { readonly kind: "wait"; readonly reasons: readonly string[] }
  | { readonly kind: "refuse"; readonly reason: string };

/** Another node that is in a cluster, by its address. */
interface Member {
  readonly name: string;
  readonly founding: Founding;
}

const NOT_LISTED = "none of these addresses leads to this node";

/**
 * A cluster begins only when every address has answered, from a node of its own, without a cluster, and with the same
 * list. Then the first of the list writes down who the founders are, and the others learn it when they ask again. So one
 * list never founds two clusters. `addresses` are the peer ports.
 */
export function nextStep(
  me: NodeIdentity,
  addresses: readonly Address[],
  answers: readonly FoundingAnswer[],
): FoundingStep {
  const nodes = answers.flatMap((answer, place) =>
    "fault" in answer ? [] : [{ ...answer, name: formatAddress(addresses[place]!) }]
  );
  const place = answers.findIndex((answer) => "runId" in answer && answer.runId === me.runId);
  const members = otherMembers(me, addresses, answers);
  if (me.founding !== null) return growStep(me.founding.clusterId, members, addresses[place] ?? null);
  if (members.length > 0) return joinMembers(me, members, addresses[place] ?? null);
  const reasons = answers.flatMap((answer, place) =>
    "fault" in answer ? [`${formatAddress(addresses[place]!)} does not answer (${answer.fault})`] : []
  );
  for (const node of nodes) {
    if (node.list !== me.list) reasons.push(`${node.name} has another list: --cluster ${node.list}`);
    const twin = nodes.find((other) => other !== node && other.directoryId === node.directoryId);
    if (twin === undefined || nodes.indexOf(twin) > nodes.indexOf(node)) continue;
    const what = twin.runId === node.runId ? "are the same node" : "have the same data directory: one is a copy";
    reasons.push(`${twin.name} and ${node.name} ${what}`);
  }
  if (place < 0 && nodes.length === answers.length) reasons.push(NOT_LISTED);
  if (reasons.length > 0 || place > 0) return { kind: "wait", reasons };
  const founders = nodes.map(({ directoryId }, at) => ({ id: at + 1, address: addresses[at]!, directoryId }));
  return { kind: "begin", founders };
}

/**
 * Why a node that has a cluster must not start with this list, or null. One node of another cluster among three does
 * not stop the other two.
 */
export function strangerFault(
  me: NodeIdentity,
  addresses: readonly Address[],
  answers: readonly FoundingAnswer[],
): string | null {
  const { clusterId } = me.founding!;
  const strangers = otherMembers(me, addresses, answers).filter(({ founding }) => founding.clusterId !== clusterId);
  if (2 * strangers.length < addresses.length) return null;
  const { name, founding: { clusterId: other } } = strangers[0]!;
  return `belongs to cluster ${clusterId}, ${name} is in ${other}. Use another directory, or empty this one to join ${other}`;
}

function otherMembers(me: NodeIdentity, addresses: readonly Address[], answers: readonly FoundingAnswer[]): Member[] {
  return answers.flatMap((answer, place) =>
    "fault" in answer || answer.founding === null || answer.runId === me.runId
      ? []
      : [{ name: formatAddress(addresses[place]!), founding: answer.founding }]
  );
}

/** A broker with data does not wait: its clients go on while the others come. */
function growStep(clusterId: string, [other]: readonly Member[], address: Address | null): FoundingStep {
  if (other === undefined) {
    return address === null ? { kind: "wait", reasons: [NOT_LISTED] } : { kind: "grow", address };
  }
  const reason = other.founding.clusterId === clusterId
    ? `${other.name} has the data of this broker too: this directory is a copy. Empty it to join as a new node`
    : `This broker has data of its own (cluster ${clusterId}), and so has ${other.name} (cluster ${other.founding.clusterId}). ` +
      "They cannot become one cluster: one of them must start with an empty directory";
  return { kind: "refuse", reason };
}

function joinMembers(
  { directoryId }: NodeIdentity,
  members: readonly Member[],
  address: Address | null,
): FoundingStep {
  const [first] = members as [Member];
  const { clusterId, founders } = first.founding;
  const other = members.find(({ founding }) => founding.clusterId !== clusterId);
  if (other !== undefined) {
    const reason =
      `${first.name} is in cluster ${clusterId} and ${other.name} in cluster ${other.founding.clusterId}: ` +
      "--cluster must name the nodes of one cluster";
    return { kind: "refuse", reason };
  }
  if (founders.some((founder) => founder.directoryId === directoryId)) {
    return { kind: "founded", founding: first.founding };
  }
  if (address !== null) return { kind: "join", address, members: members.map(({ name }) => parseAddress(name)!) };
  const reason = `${first.name} is in cluster ${clusterId}. To let this node in, --cluster must name an address that ` +
    "leads to it";
  return { kind: "wait", reasons: [reason] };
}
