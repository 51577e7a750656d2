/**
 * The protobuf form of an OpenAPI v2 document, which kubectl before 1.29 reads: `openapi.v2.Document` of gnostic, with its
 * field numbers. Empty fields are left out, as in proto3. Source: google/gnostic openapiv2/OpenAPIv2.proto.
 */
import { ProtobufWriter } from '#src/base/protobuf.ts';
import type { SwaggerDocument, SwaggerJson } from './openapi-v2.ts';

type Write = (writer: ProtobufWriter) => void;

/**
 * Yields the encoded document in parts, each small enough not to block the event loop. Concatenated, the parts form the
 * whole document.
 */
export function* swaggerProtobufParts(document: SwaggerDocument): Generator<Uint8Array> {
  const head = new ProtobufWriter();
  text(head, 1, document.swagger);
  head.message(2, () => {
    text(head, 1, document.info.title);
    text(head, 2, document.info.version);
  });
  yield head.done();
  // In protobuf, a repeated message is merged by appending to its lists, so each path and each definition can be
  // encoded separately.
  for (const [path, item] of Object.entries(document.paths))
    yield part(8, (paths) => named(paths, 2, path, () => pathItem(paths, item)));
  for (const [name, definition] of Object.entries(document.definitions))
    yield part(9, (definitions) => named(definitions, 1, name, () => schema(definitions, definition)));
  for (const [name, definition] of Object.entries(document.securityDefinitions as Record<string, SwaggerJson>))
    yield part(13, (definitions) =>
      named(definitions, 1, name, () =>
        definitions.message(2, () => {
          for (const [at, key] of ['type', 'name', 'in', 'description'].entries())
            text(definitions, at + 1, definition[key]);
        }),
      ),
    );
}

const part = (number: number, write: Write): Uint8Array => new ProtobufWriter().message(number, write).done();

function text(writer: ProtobufWriter, number: number, value: unknown): void {
  if (typeof value === 'string' && value !== '') writer.text(number, value);
}

function texts(writer: ProtobufWriter, number: number, values: unknown): void {
  if (Array.isArray(values)) for (const value of values as string[]) writer.text(number, value);
}

function flag(writer: ProtobufWriter, number: number, value: unknown): void {
  if (value === true) writer.varint(number, 1);
}

/** Writes a named entry such as NamedSchema or NamedPathItem: {1 name, 2 value}. */
const named = (writer: ProtobufWriter, number: number, name: string, write: () => void): void =>
  void writer.message(number, () => {
    text(writer, 1, name);
    writer.message(2, write);
  });

/** Writes an Any message {2 yaml}. JSON is valid YAML. */
const any = (writer: ProtobufWriter, value: unknown): void => text(writer, 2, JSON.stringify(value));

function extensions(writer: ProtobufWriter, number: number, object: SwaggerJson): void {
  for (const [key, value] of Object.entries(object))
    if (key.startsWith('x-')) named(writer, number, key, () => any(writer, value));
}

const OPERATION_FIELDS: Record<string, number> = {
  get: 2,
  put: 3,
  post: 4,
  delete: 5,
  options: 6,
  head: 7,
  patch: 8,
};

function pathItem(writer: ProtobufWriter, item: SwaggerJson): void {
  for (const [method, number] of Object.entries(OPERATION_FIELDS)) {
    const found = item[method] as SwaggerJson | undefined;
    if (found !== undefined) writer.message(number, () => operation(writer, found));
  }
  for (const one of (item['parameters'] as SwaggerJson[] | undefined) ?? [])
    writer.message(9, () => parameter(writer, one));
  extensions(writer, 10, item);
}

function operation(writer: ProtobufWriter, from: SwaggerJson): void {
  texts(writer, 1, from['tags']);
  text(writer, 3, from['description']);
  text(writer, 5, from['operationId']);
  texts(writer, 6, from['produces']);
  texts(writer, 7, from['consumes']);
  for (const one of (from['parameters'] as SwaggerJson[] | undefined) ?? [])
    writer.message(8, () => parameter(writer, one));
  writer.message(9, () => {
    for (const [code, found] of Object.entries(from['responses'] as Record<string, SwaggerJson>))
      named(writer, 1, code, () =>
        writer.message(1, () => {
          text(writer, 1, found['description']);
          if (found['schema'] !== undefined)
            writer.message(2, () => writer.message(1, () => schema(writer, found['schema'] as SwaggerJson)));
        }),
      );
  });
  texts(writer, 10, from['schemes']);
  extensions(writer, 13, from);
}

/**
 * Writes a parameter, with the layout ParametersItem {1 Parameter {1 BodyParameter, 2 NonBodyParameter {3 query, 4
 * path}}}.
 */
function parameter(writer: ProtobufWriter, from: SwaggerJson): void {
  const isBody = from['in'] === 'body';
  const isQuery = from['in'] === 'query';
  const body = (): void => {
    text(writer, 1, from['description']);
    text(writer, 2, from['name']);
    text(writer, 3, 'body');
    flag(writer, 4, from['required']);
    writer.message(5, () => schema(writer, from['schema'] as SwaggerJson));
  };
  const other = (): void => {
    flag(writer, 1, from['required']);
    text(writer, 2, from['in']);
    text(writer, 3, from['description']);
    text(writer, 4, from['name']);
    // A query parameter has the extra field allow_empty_value (number 5), so its later field numbers are one higher.
    text(writer, isQuery ? 6 : 5, from['type']);
    flag(writer, isQuery ? 20 : 19, from['uniqueItems']);
  };
  writer.message(1, () =>
    isBody ? writer.message(1, body) : writer.message(2, () => writer.message(isQuery ? 3 : 4, other)),
  );
}

function schema(writer: ProtobufWriter, from: SwaggerJson): void {
  const item = (number: number, value: unknown): void =>
    void writer.message(number, () => writer.message(1, () => schema(writer, value as SwaggerJson)));
  text(writer, 1, from['$ref']);
  text(writer, 2, from['format']);
  text(writer, 3, from['title']);
  text(writer, 4, from['description']);
  if (from['default'] !== undefined) writer.message(5, () => any(writer, from['default']));
  texts(writer, 19, from['required']);
  for (const value of (from['enum'] as unknown[] | undefined) ?? []) writer.message(20, () => any(writer, value));
  const additional = from['additionalProperties'];
  if (typeof additional === 'object' && additional !== null) item(21, additional);
  if (typeof from['type'] === 'string') writer.message(22, () => texts(writer, 1, [from['type']]));
  if (from['items'] !== undefined) item(23, from['items']);
  const properties = from['properties'] as Record<string, SwaggerJson> | undefined;
  if (properties !== undefined)
    writer.message(25, () => {
      for (const [name, property] of Object.entries(properties)) named(writer, 1, name, () => schema(writer, property));
    });
  extensions(writer, 31, from);
}
