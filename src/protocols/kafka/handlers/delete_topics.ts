/**
 * DeleteTopics (API 20). Deletes topics by name or, from v6 on, by id. Error messages follow Kafka's ControllerApis.
 */
import { type AdminError, adminError, NO_ADMIN_ERROR } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { repeated } from "../errors.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  deleteTopicsApi,
  type DeleteTopicsRequest,
  type DeleteTopicsResponse,
} from "../wire/messages/delete_topics.ts";
import { withTimeout } from "../../../base/async.ts";

type TopicResult = DeleteTopicsResponse["responses"][number];

/** A topic in the request. A valid entry sets exactly one of the two fields. */
interface RequestedTopic {
  readonly name: string | null;
  readonly topicId: string;
}

const NO_TOPIC_ID = "AAAAAAAAAAAAAAAAAAAAAA";
const UNKNOWN_NAME: AdminError = {
  errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
  errorMessage: "This server does not host this topic-partition.",
};
const UNKNOWN_ID: AdminError = {
  errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_ID,
  errorMessage: "This server does not host this topic ID.",
};

export const deleteTopicsHandler = defineHandler(deleteTopicsApi, {
  async handle(request, context) {
    const requested = topicsOf(request, context);
    const names = repeated(
      requested.flatMap(({ name, topicId }) => (name === null || topicId !== NO_TOPIC_ID ? [] : [name])),
    );
    const ids = repeated(
      requested.flatMap(({ name, topicId }) => (name !== null || topicId === NO_TOPIC_ID ? [] : [topicId])),
    );
    const targets = repeated(requested.map((topic) => targetOf(topic, context)).filter((name) => name !== null));
    const unique = requested.filter(({ name, topicId }) =>
      topicId === NO_TOPIC_ID ? name === null || !names.has(name) : name !== null || !ids.has(topicId)
    );
    const responses = await Promise.all(unique.map((topic) => deleteTopic(topic, targets, request.timeoutMs, context)));
    for (const name of names) {
      responses.push(topicResult({ name, topicId: NO_TOPIC_ID }, invalid("Duplicate topic name.")));
    }
    for (const topicId of ids) responses.push(topicResult({ name: null, topicId }, invalid("Duplicate topic id.")));
    return { throttleTimeMs: 0, responses };
  },
  fail: (request, error, context) => ({
    throttleTimeMs: 0,
    responses: topicsOf(request, context).map((topic) => topicResult(topic, error)),
  }),
});

function topicsOf(request: DeleteTopicsRequest, { apiVersion }: RequestContext): readonly RequestedTopic[] {
  if (apiVersion >= 6) return request.topics;
  return request.topicNames.map((name) => ({ name, topicId: NO_TOPIC_ID }));
}

/**
 * Resolves an entry to a topic name. Returns null if its id is unknown, or if it has both or neither of name and id.
 */
function targetOf({ name, topicId }: RequestedTopic, { broker }: RequestContext): string | null {
  if (topicId === NO_TOPIC_ID) return name;
  return name === null ? broker.topicNameById(topicId) : null;
}

async function deleteTopic(
  requested: RequestedTopic,
  targets: ReadonlySet<string>,
  timeoutMs: number,
  context: RequestContext,
): Promise<TopicResult> {
  const { broker, clock } = context;
  const isById = requested.topicId !== NO_TOPIC_ID;
  if (isById && requested.name !== null) {
    return topicResult(requested, invalid("You may not specify both topic name and topic id."));
  }
  if (!isById && requested.name === null) {
    return topicResult(requested, invalid("Neither topic name nor id were specified."));
  }
  const name = targetOf(requested, context);
  let topicId: string | undefined;
  try {
    topicId = name === null ? undefined : broker.describeTopic(name)?.topicId;
    if (name === null || topicId === undefined) return topicResult(requested, isById ? UNKNOWN_ID : UNKNOWN_NAME);
    if (targets.has(name)) {
      return topicResult(requested, invalid("The provided topic name maps to an ID that was already supplied."));
    }
    await withTimeout(clock, timeoutMs, () => broker.deleteTopic(name, topicId));
    return topicResult({ name, topicId }, NO_ADMIN_ERROR);
  } catch (thrown) {
    return topicResult({ name, topicId: topicId ?? requested.topicId }, adminError(thrown, context));
  }
}

function invalid(errorMessage: string): AdminError {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

function topicResult({ name, topicId }: RequestedTopic, { errorCode, errorMessage }: AdminError): TopicResult {
  return { name, topicId, errorCode, errorMessage };
}
