/** Vitest runs a copy of this file next to the installed conformance suite, whose own command finds no tests. */
import process from "node:process";
import { runConformanceTests } from "@durable-streams/server-conformance-tests";

runConformanceTests({ baseUrl: process.env.STREAMS_URL });
