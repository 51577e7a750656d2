/**
 * Sends responses in protobuf, which client-go prefers for built-in kinds. Kinds without a protobuf form (custom
 * resources, CRDs, tables, discovery) and large responses are sent as JSON, which these clients also read.
 */
import {
  encodeProtobufList,
  encodeProtobufObject,
  encodeProtobufWatchEvent,
  protobufTypeOf,
} from '#src/api/protobuf-encode.ts';
import { SharedTimeSlicer } from '#src/base/shared-slices.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import type { RawList } from '#src/server/registry/reads/read.ts';
import type { ApiExchange } from './exchange.ts';
import { prefersProtobuf, PROTOBUF_MEDIA_TYPE } from './negotiate.ts';
import type { ResponsePresenter } from './present.ts';

/**
 * The maximum size of a protobuf list, measured as JSON. A protobuf list is built in memory, since its length comes
 * first; a longer list is streamed as JSON.
 */
export const PROTOBUF_LIST_BYTES_MAX = 16 * 1024 * 1024;
/** JSON bytes that are encoded before other work may run. */
const SLICE_BYTES = 256 * 1024;
export const PROTOBUF_WATCH_TYPE = `${PROTOBUF_MEDIA_TYPE};stream=watch`;

export function wantsProtobuf(exchange: ApiExchange, { presentation, kind }: ResponsePresenter): boolean {
  if (presentation.form !== 'object' || kind.custom !== undefined) return false;
  return (
    prefersProtobuf(exchange.request.headers['accept']) && protobufTypeOf(kind.apiVersion, kind.kind) !== undefined
  );
}

/** Sends a list in protobuf. Returns false if the client does not prefer protobuf, or the list is too long. */
export async function sendProtobufList(
  exchange: ApiExchange,
  presenter: ResponsePresenter,
  list: RawList,
  metadata: object,
): Promise<boolean> {
  if (!wantsProtobuf(exchange, presenter)) return false;
  const { kind, clock } = presenter;
  if (list.items.reduce((sum, { value }) => sum + storedValueByteLength(value), 0) > PROTOBUF_LIST_BYTES_MAX)
    return false;
  const encoder = encodeProtobufList(kind, metadata);
  const slices = new SharedTimeSlicer(clock, SLICE_BYTES);
  for (const item of list.items) {
    encoder.add(item.object());
    if (slices.isOver(storedValueByteLength(item.value))) await slices.next();
  }
  exchange.sendBytes(200, PROTOBUF_MEDIA_TYPE, encoder.end());
  return true;
}

/** Encodes a watch event, bookmark or error in protobuf. */
export function protobufWatchFrame(type: string, object: object): Uint8Array {
  return encodeProtobufWatchEvent(type, encodeProtobufObject(object as Record<string, unknown>) ?? new Uint8Array());
}
