/** The `oidc` setting: the OpenID Connect issuers whose tokens the broker accepts. */
import { z } from "zod";
import { LIMITS } from "./limits.ts";

const HTTPS_URL = /^https:\/\/[^/\s@?#\\]+(?:[/?][^\s#]*)?$/;
const LOOPBACK_URL = /^https?:\/\/(?:localhost|127\.\d{1,3}\.\d{1,3}\.\d{1,3}|\[::1\])(?::\d{1,5})?(?:[/?][^\s#]*)?$/;

export function isLoopbackUrl(url: string): boolean {
  return LOOPBACK_URL.test(url);
}

export function isHttpsUrl(url: string): boolean {
  return HTTPS_URL.test(url);
}

const issuerSchema = z.lazy(() => {
  const url = z.string().refine((text) => isHttpsUrl(text) || isLoopbackUrl(text), "must be an HTTPS or loopback URL");
  return z.strictObject({
    issuer: url,
    audience: z.string().min(1),
    principalClaim: z.string().min(1).default("sub"),
    // With one colon at the end, no prefix can start another one or a built-in name such as admin.
    prefix: z.string().regex(/^[\w.-]{1,32}:$/, "must be 1 to 32 letters, digits, '.', '_' or '-', and a colon")
      .default("oidc:"),
    jwksUri: url.optional(),
  });
});

export type OidcIssuerSettings = Readonly<z.output<typeof issuerSchema>>;

/** A list of issuers: an array in the configuration file, or the same as JSON text in a flag or variable. */
export function oidcIssuers(): z.ZodType<readonly OidcIssuerSettings[]> {
  return z.unknown().transform((value, context): readonly OidcIssuerSettings[] => {
    const issuers = parseIssuers(value);
    if (typeof issuers !== "string") return issuers;
    context.addIssue({ code: "custom", message: issuers });
    return z.NEVER;
  });
}

/** Returns an error message if the value is invalid. */
function parseIssuers(value: unknown): readonly OidcIssuerSettings[] | string {
  let given = value;
  try {
    if (typeof value === "string") given = JSON.parse(value);
  } catch {
    return 'expected JSON such as [{"issuer":"https://id.example","audience":"sentinel"}]';
  }
  const parsed = z.array(issuerSchema).max(LIMITS.oidcIssuersMax).safeParse(given);
  if (!parsed.success) {
    const { path, message } = parsed.error.issues[0]!;
    return path.length === 0 ? message : `${path.join(".")}: ${message}`;
  }
  for (const field of ["issuer", "prefix"] as const) {
    const values = parsed.data.map((issuer) => issuer[field]);
    const duplicate = values.find((each, at) => values.indexOf(each) !== at);
    if (duplicate !== undefined) return `the ${field} ${duplicate} is listed twice`;
  }
  return parsed.data;
}
