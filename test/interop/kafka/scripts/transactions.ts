/** The transaction coordinator's responses in each state, for both transaction versions. */
import type { Message } from "../message_definitions.ts";
import type { Script, Step, StepContext } from "../step.ts";

const FIND_COORDINATOR = 10;
const CREATE_TOPICS = 19;
const INIT_PRODUCER_ID = 22;
const ADD_PARTITIONS_TO_TXN = 24;
const ADD_OFFSETS_TO_TXN = 25;
const END_TXN = 26;
const DESCRIBE_TRANSACTIONS = 65;
const LIST_TRANSACTIONS = 66;

const [ID, TOPIC] = ["payer", "transactional"];

/** Whether no error is a coordinator that is starting, or CONCURRENT_TRANSACTIONS. */
const isSettled = (response: Message): boolean => !/ErrorCode":(?:14|15|16|51)\b/.test(JSON.stringify(response));

function step(name: string, api: number, versions: readonly number[], request: Step["request"]): Step {
  return { name: `transactions: ${name}`, api, versions: (version) => versions.includes(version), request, isSettled };
}

function producer({ recall }: StepContext, epoch: number): Message {
  return { TransactionalId: ID, ProducerId: Number(recall(ID)), ProducerEpoch: epoch };
}

function init(name: string, versions: readonly number[], epoch: number | null): Step {
  return step(name, INIT_PRODUCER_ID, versions, (context) => ({
    ...epoch === null ? { TransactionalId: ID } : producer(context, epoch),
    TransactionTimeoutMs: 60_000,
  }));
}

function add(name: string, versions: readonly number[], epoch: number, partitions = [0]): Step {
  return step(name, ADD_PARTITIONS_TO_TXN, versions, ({ recall }) => ({
    V3AndBelowTransactionalId: ID,
    V3AndBelowProducerId: Number(recall(ID)),
    V3AndBelowProducerEpoch: epoch,
    V3AndBelowTopics: [{ Name: TOPIC, Partitions: partitions }],
  }));
}

function end(name: string, versions: readonly number[], epoch: number, commits: boolean): Step {
  return step(name, END_TXN, versions, (context) => ({ ...producer(context, epoch), Committed: commits }));
}

/** Waits until the transaction is in `state`. */
function list(state: string): Step {
  return {
    ...step(`list ${state}`, LIST_TRANSACTIONS, [0, 1, 2], { StateFilters: [state, "Unheard"] }),
    isSettled: (response) => JSON.stringify(response).includes(ID),
  };
}

export const transactionsScript: Script = {
  name: "transactions",
  steps: [
    step("create a topic", CREATE_TOPICS, [4], {
      Topics: [{ Name: TOPIC, NumPartitions: 1, ReplicationFactor: 1 }],
      timeoutMs: 30_000,
    }),
    step("find a coordinator", FIND_COORDINATOR, [1], { Key: ID, KeyType: 1 }),
    { ...init("a new id", [0], null), keep: (response) => ({ [ID]: String(response["ProducerId"]) }) },
    step("an excessive timeout", INIT_PRODUCER_ID, [0, 5], { TransactionalId: ID, TransactionTimeoutMs: 900_001 }),
    end("commit without a transaction", [0, 4, 5], 0, true),
    add("add a missing partition", [0, 3], 0, [0, 7]),
    add("add a partition", [0, 1, 2, 3], 0),
    add("add with a wrong epoch", [1, 2], 9),
    step("add a group", ADD_OFFSETS_TO_TXN, [0, 4], (context) => ({ ...producer(context, 0), GroupId: "payers" })),
    step("end with a wrong id", END_TXN, [0, 5], { TransactionalId: ID, ProducerId: 987_654_321, Committed: true }),
    list("Ongoing"),
    end("commit and repeat it", [0, 1, 2, 3, 4], 0, true),
    list("CompleteCommit"),
    end("abort after a commit", [4], 0, false),
    add("begin again", [3], 0),
    end("abort with an epoch bump", [5], 0, false),
    list("CompleteAbort"),
    end("repeat the abort", [5], 0, false),
    end("commit after the abort", [5], 0, true),
    end("abort without a transaction", [5], 1, false),
    end("end with an old epoch", [1, 2, 5], 0, false),
    init("bump the epoch and retry", [3, 4, 5], 2),
    init("initialize with an old epoch", [3, 4], 1),
    init("a known id", [5], null),
    step("describe", DESCRIBE_TRANSACTIONS, [0], { TransactionalIds: [ID, "unknown"] }),
    step("an invalid pattern", LIST_TRANSACTIONS, [2], { TransactionalIdPattern: "(" }),
  ],
};
