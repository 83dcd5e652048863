#!/usr/bin/env node
// The `sentinel` command of the npm package. It is CommonJS because loading an ES module starts the thread pool, whose
// size cannot change afterwards. See `LIMITS.ioThreadsMin`.
process.env.UV_THREADPOOL_SIZE ??= "16";
import("./main.js");
