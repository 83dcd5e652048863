import { ClientError } from "./client_error.ts";
import type { CallOptions, Topic, TopicChange, Topics, TopicSettings, TopicSummary } from "./client_interface.ts";
import { type HttpTransport, pathWith, topicPath } from "./transport.ts";
import { settingsJson } from "./strict_json.ts";

const JSON_BODY = { "content-type": "application/json" };

export class TopicAdmin implements Topics {
  readonly #transport: HttpTransport;

  constructor(transport: HttpTransport) {
    this.#transport = transport;
  }

  async list({ signal }: CallOptions = {}): Promise<TopicSummary[]> {
    const all: TopicSummary[] = [];
    let pageToken: string | undefined;
    do {
      const path = pathWith("/v1/topics", { pageToken });
      const page = await this.#transport.json<{ topics: TopicSummary[]; nextPageToken?: string }>({ path, signal });
      all.push(...page.topics);
      pageToken = page.nextPageToken;
    } while (pageToken !== undefined);
    return all;
  }

  async get(name: string, { signal }: CallOptions = {}): Promise<Topic | null> {
    try {
      return await this.#transport.json<Topic>({ path: topicPath(name), signal });
    } catch (thrown) {
      if (thrown instanceof ClientError && thrown.code === "unknown_topic") return null;
      throw thrown;
    }
  }

  async create(name: string, settings: TopicSettings = {}, options?: CallOptions): Promise<Topic> {
    return await this.#send("PUT", name, settings, options);
  }

  async alter(name: string, settings: TopicChange, options?: CallOptions): Promise<Topic> {
    return await this.#send("PATCH", name, settings, options);
  }

  async delete(name: string, { signal }: CallOptions = {}): Promise<void> {
    await this.#transport.retry(signal, async (attempt) => {
      try {
        await this.#transport.once({ method: "DELETE", path: topicPath(name), signal });
      } catch (thrown) {
        // An earlier attempt deleted the topic, but its response was lost.
        if (attempt > 0 && thrown instanceof ClientError && thrown.code === "unknown_topic") return;
        throw thrown;
      }
    });
  }

  #send(method: string, name: string, settings: object, { signal }: CallOptions = {}): Promise<Topic> {
    const body = new TextEncoder().encode(settingsJson("topic settings", settings));
    return this.#transport.json({ method, path: topicPath(name), headers: JSON_BODY, body, signal });
  }
}
