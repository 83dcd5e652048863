import type { GrpcMethod } from "./grpc_method.ts";
import { checkHealth, HEALTH_FILE, watchHealth } from "./health_service.ts";
import type { ProtoFile } from "./protobuf/proto_file.ts";
import { REFLECTION_FILES, reflectionOf } from "./reflection_service.ts";
import { SENTINEL_FILE } from "./sentinel_proto.ts";
import { consume } from "./consume.ts";
import { fetchMetadata } from "./fetch_metadata.ts";
import { produce } from "./produce.ts";

/** All served proto files, including those of the reflection service itself. */
const FILES: readonly ProtoFile[] = [SENTINEL_FILE, HEALTH_FILE, ...REFLECTION_FILES];

const pathOf = (file: ProtoFile, method: string): string => `/${file.package}.${file.service.name}/${method}`;

/** Methods by path (`/PACKAGE.SERVICE/METHOD`). */
export const GRPC_METHODS: ReadonlyMap<string, GrpcMethod> = new Map([
  [pathOf(SENTINEL_FILE, "Produce"), produce],
  [pathOf(SENTINEL_FILE, "Consume"), consume],
  [pathOf(SENTINEL_FILE, "FetchMetadata"), fetchMetadata],
  [pathOf(HEALTH_FILE, "Check"), checkHealth],
  [pathOf(HEALTH_FILE, "Watch"), watchHealth],
  ...REFLECTION_FILES.map((file): [string, GrpcMethod] => [
    pathOf(file, "ServerReflectionInfo"),
    reflectionOf(file, FILES),
  ]),
]);
