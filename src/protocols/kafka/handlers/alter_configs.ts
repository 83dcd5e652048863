/** AlterConfigs (API 33). Replaces the entire config of each resource. */
import { alterResources, resourceResult } from "../configs.ts";
import { defineHandler } from "../handler.ts";
import { alterConfigsApi } from "../wire/messages/alter_configs.ts";

export const alterConfigsHandler = defineHandler(alterConfigsApi, {
  async handle({ resources, validateOnly }, context) {
    const responses = await alterResources(resources, {
      validateOnly,
      acceptsLoggers: false,
      needsValue: () => true,
      validate: () => null,
      change: ({ configs }) => ({
        config: Object.fromEntries(configs.map(({ name, value }) => [name, value])),
        replacesConfig: true,
      }),
    }, context);
    return { throttleTimeMs: 0, responses };
  },
  fail: ({ resources }, error) => ({
    throttleTimeMs: 0,
    responses: resources.map((resource) => resourceResult(resource, error)),
  }),
});
