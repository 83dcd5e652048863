/** Parsing and validation of host names, web origins and URLs. */

/** Returns the lowercase host name without the port, or null if `host` is invalid. */
export function hostName(host: string): string | null {
  const match = /^(\[[0-9a-fA-F:.]{2,45}\]|[^:[\]/\\@\s]{1,255})(?::[0-9]{1,5})?$/.exec(host);
  return match === null ? null : match[1]!.toLowerCase();
}

/**
 * Validates a `corsOrigins` entry and returns an error message or null. Browsers send origins without a path, so an
 * entry with a path could never match.
 */
export function validateCorsOrigin(text: string): string | null {
  if (text === "*" || /^[a-z][a-z0-9+.-]*:\/\/[^/\s@?#,]+$/i.test(text)) return null;
  return `${JSON.stringify(text)} is not a web origin: expected https://app.example (no trailing slash) or *`;
}

/** Validates `httpName` and returns an error message or null. */
export function validateHttpName(text: string): string | null {
  return hostName(text) === null ? `${JSON.stringify(text)} is not HOST or HOST:PORT` : null;
}

/** Validates `metadataPush` and returns an error message or null. */
export function validatePushUrl(text: string): string | null {
  if (/^https?:\/\/[^/\s@?#]+(?:\/[^\s?#]*[^/\s?#])?$/i.test(text)) return null;
  return `${JSON.stringify(text)} is not a valid URL: expected https://metadata.example (no trailing slash)`;
}
