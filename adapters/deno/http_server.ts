import { createHttpServer } from "../node/http_server.ts";
import { denoClock } from "./clock.ts";

/** See `node/http_server.ts` for why this does not use `Deno.serve`. */
export const denoHttpServer = createHttpServer(denoClock);
