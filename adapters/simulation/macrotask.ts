import { setImmediate } from "node:timers";
import type { Macrotask } from "./scheduler.ts";

/** The fastest macrotask on both runtimes: about a million per second, compared with a thousand for a 0 ms timer. */
export const immediateMacrotask: Macrotask = () => new Promise((resolve) => void setImmediate(resolve));
