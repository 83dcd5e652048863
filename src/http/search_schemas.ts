/** The shapes of a search and of its answer. */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { integerText, partitionText, problemSchema, storedRecordSchema } from "./schemas.ts";

const soughtText = z.string().max(LIMITS.httpSearchTextCharsMax).optional();
const place = z.string().regex(/^@?(0|[1-9][0-9]{0,14})$/, "must be an offset, or @ and milliseconds since 1970");

export const searchQuerySchema = z.lazy(() =>
  z.strictObject({
    text: soughtText.describe("What the key or the value holds; the case of ASCII letters does not matter"),
    key: soughtText.describe("What the key holds"),
    value: soughtText.describe("What the value holds"),
    partition: partitionText.optional().describe("Only this partition"),
    from: place.optional().describe("The oldest record: an offset, or @ and milliseconds since 1970"),
    to: place.optional().describe("Where to begin, exclusive: an offset, or @ and milliseconds since 1970"),
    before: z.string().optional().describe("Go on with older records: `before` of the last answer"),
    after: z.string().optional().describe("Only records that have come since: `after` of an earlier answer"),
    limit: integerText(1, LIMITS.httpReadRecordsMax).default(LIMITS.httpReadRecordsDefault),
    preview: integerText(0, LIMITS.httpSearchPreviewBytesMax).default(LIMITS.httpSearchPreviewBytesDefault).describe(
      "Bytes of each value that are shown",
    ),
  })
);

export const searchAnswerSchema = z.lazy(() =>
  z.object({
    records: z.array(
      storedRecordSchema.unwrap().extend({
        valueBytes: z.number().int().optional().describe("Of the whole value, where only its beginning is shown"),
      }),
    ).describe("Newest first"),
    before: z.string().optional().describe("For what is older; absent when all was searched"),
    after: z.string().describe("For what comes from now on"),
    searched: z.object({ records: z.number().int(), bytes: z.number().int() }),
    problems: z.array(problemSchema).optional().describe("Partitions that could not be read"),
  })
);
