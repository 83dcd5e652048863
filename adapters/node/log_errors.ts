/** The default log of `startBroker`. It prints errors, because a 500 response does not say what went wrong. */
export function logErrors(level: string, message: string): void {
  if (level === "error") console.error(`Sentinel: ${message}`);
}
