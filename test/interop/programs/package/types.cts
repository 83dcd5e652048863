/** Checks the same declarations from a CommonJS module. */
import testing = require("@sentinel-log/broker/testing");

export const start: (options: { partitions: number }) => Promise<{ kafka: string; stop(): Promise<void> }> =
  testing.startBroker;
