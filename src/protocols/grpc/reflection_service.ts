/** gRPC server reflection (`grpc/reflection/v1/reflection.proto`), also served as `v1alpha`, which many tools use. */
import { type GrpcMethod, grpcMethod } from "./grpc_method.ts";
import { STATUS } from "./grpc_status.ts";
import { many, maybe, type Message, message, type MessageInput, one } from "./protobuf/message_type.ts";
import { describeFile, type ProtoFile, symbolsOf } from "./protobuf/proto_file.ts";

const EXTENSION_REQUEST = message("ExtensionRequest", {
  containing_type: one(1, "string"),
  extension_number: one(2, "int32"),
});
/** A `oneof` member can be present but empty. The Python client requests the service list with an empty string. */
export const REFLECTION_REQUEST = message("ServerReflectionRequest", {
  host: one(1, "string"),
  file_by_filename: maybe(3, "string", "message_request"),
  file_containing_symbol: maybe(4, "string", "message_request"),
  file_containing_extension: maybe(5, EXTENSION_REQUEST, "message_request"),
  all_extension_numbers_of_type: maybe(6, "string", "message_request"),
  list_services: maybe(7, "string", "message_request"),
});
const FILE_RESPONSE = message("FileDescriptorResponse", { file_descriptor_proto: many(1, "bytes") });
const EXTENSIONS_RESPONSE = message("ExtensionNumberResponse", {
  base_type_name: one(1, "string"),
  extension_number: many(2, "int32"),
});
const SERVICE_RESPONSE = message("ServiceResponse", { name: one(1, "string") });
const SERVICES_RESPONSE = message("ListServiceResponse", { service: many(1, SERVICE_RESPONSE) });
const ERROR_RESPONSE = message("ErrorResponse", { error_code: one(1, "int32"), error_message: one(2, "string") });
export const REFLECTION_RESPONSE = message("ServerReflectionResponse", {
  valid_host: one(1, "string"),
  original_request: maybe(2, REFLECTION_REQUEST),
  file_descriptor_response: maybe(4, FILE_RESPONSE, "message_response"),
  all_extension_numbers_response: maybe(5, EXTENSIONS_RESPONSE, "message_response"),
  list_services_response: maybe(6, SERVICES_RESPONSE, "message_response"),
  error_response: maybe(7, ERROR_RESPONSE, "message_response"),
});

const reflectionFile = (version: string): ProtoFile => ({
  name: `grpc/reflection/${version}/reflection.proto`,
  package: `grpc.reflection.${version}`,
  types: [
    REFLECTION_REQUEST,
    EXTENSION_REQUEST,
    REFLECTION_RESPONSE,
    FILE_RESPONSE,
    EXTENSIONS_RESPONSE,
    SERVICES_RESPONSE,
    SERVICE_RESPONSE,
    ERROR_RESPONSE,
  ],
  service: {
    name: "ServerReflection",
    methods: {
      ServerReflectionInfo: {
        request: REFLECTION_REQUEST,
        reply: REFLECTION_RESPONSE,
        streamsRequests: true,
        streamsReplies: true,
      },
    },
  },
});

export const REFLECTION_FILES: readonly ProtoFile[] = [reflectionFile("v1"), reflectionFile("v1alpha")];

type ReflectionResponse = MessageInput<(typeof REFLECTION_RESPONSE)["fields"]>;

/** Creates the reflection method, from which generic clients such as grpcurl learn the services and message types. */
export function reflectionOf(own: ProtoFile, files: readonly ProtoFile[]): GrpcMethod {
  const type = {
    ...own.service.methods["ServerReflectionInfo"]!,
    request: REFLECTION_REQUEST,
    reply: REFLECTION_RESPONSE,
  };
  return grpcMethod(type, async (request, _call, reply) => {
    await reply({ valid_host: request.host, original_request: request, ...lookUp(request, files) });
  });
}

function lookUp(
  request: Message<(typeof REFLECTION_REQUEST)["fields"]>,
  files: readonly ProtoFile[],
): ReflectionResponse {
  const { file_by_filename, file_containing_symbol, list_services } = request;
  if (list_services !== undefined) {
    const service = files.map((file) => ({ name: `${file.package}.${file.service.name}` }));
    return { list_services_response: { service } };
  }
  const found = files.find((file) =>
    file_containing_symbol === undefined
      ? file.name === file_by_filename
      : symbolsOf(file).includes(file_containing_symbol)
  );
  if (found !== undefined) return { file_descriptor_response: { file_descriptor_proto: [describeFile(found)] } };
  const name = file_containing_symbol ?? file_by_filename;
  const error_message = name === undefined ? "extensions are not supported" : `${name} not found`;
  return { error_response: { error_code: STATUS.NOT_FOUND, error_message } };
}
