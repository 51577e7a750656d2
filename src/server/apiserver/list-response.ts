/**
 * Sends a LIST response: joins the stored bytes with commas and sends them in chunks, yielding to other work in
 * between.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { LARGE_OBJECT_BYTES } from '#src/server/registry/writes/large-writes.ts';
import type { RawObject } from '#src/server/registry/reads/raw.ts';
import type { RawList } from '#src/server/registry/reads/read.ts';
import { SharedTimeSlicer, waitForSharedTimeSlice } from '#src/base/shared-slices.ts';
import type { ApiExchange } from './exchange.ts';
import {
  PARTIAL_METADATA_SUFFIX,
  partialMetadataPrefix,
  buildTableResponse,
  type ResponsePresenter,
} from './present.ts';
import { sendProtobufList } from './protobuf-response.ts';

/** Bytes that are sent before other work may run. */
export const LIST_CHUNK_BYTES = 256 * 1024;
/** A client that reads nothing for this long is cut off. */
export const STALLED_CLIENT_TIMEOUT_MS = 30_000;

/**
 * The number of objects at the start of a list whose size is checked. It exceeds the number of objects that a list
 * response sends before it first yields.
 */
const FIRST_OBJECTS = 1000;

/** A larger object is sent in pieces, so that a chunk costs the same whatever the size of the objects. */
const PIECE_BYTES_MAX = 32 * 1024;

const COMMA = utf8(',');

export interface ListResponseMeta {
  resourceVersion: string;
  continue?: string;
  remainingItemCount?: number;
}

function metaOf(list: RawList): ListResponseMeta {
  return {
    resourceVersion: String(list.revision),
    ...(list.continue === undefined ? {} : { continue: list.continue }),
    ...(list.remainingItemCount === undefined ? {} : { remainingItemCount: list.remainingItemCount }),
  };
}

export async function sendListResponse(
  exchange: ApiExchange,
  presenter: ResponsePresenter,
  list: RawList,
): Promise<void> {
  const { presentation, kind, clock } = presenter;
  // A list with large objects yields to the event loop before it starts. All lists confirmed by one quorum read start
  // in the same event-loop turn, and a list cannot yield while it decrypts an object.
  if (list.items.slice(0, FIRST_OBJECTS).some(({ value }) => storedValueByteLength(value) >= LARGE_OBJECT_BYTES))
    await waitForSharedTimeSlice(clock);
  if (await sendProtobufList(exchange, presenter, list, metaOf(list))) return;
  if (presentation.form === 'table') {
    const { rows: _none, ...head } = buildTableResponse(presenter, [], { listMeta: metaOf(list) });
    const start = `${JSON.stringify(head).slice(0, -1)},"rows":[`;
    await sendJoined({ exchange, clock }, utf8(start), rowsOf(presenter, list.items), utf8(']}\n'));
    return;
  }
  const asMetadata = presentation.form === 'metadataList' ? presentation.version : undefined;
  const head =
    asMetadata === undefined
      ? { kind: kind.listKind, apiVersion: kind.apiVersion }
      : { kind: 'PartialObjectMetadataList', apiVersion: `meta.k8s.io/${asMetadata}` };
  const pieces = asMetadata === undefined ? bytesOf(list.items) : lazily(list.items, asMetadata);
  const start = `${JSON.stringify({ ...head, metadata: metaOf(list) }).slice(0, -1)},"items":[`;
  await sendJoined({ exchange, clock }, utf8(start), pieces, utf8(']}\n'));
}

/** Yields each object's bytes: the stored bytes, or those of an object converted while the list is sent. */
function* bytesOf(items: RawObject[]): Generator<Uint8Array> {
  for (const item of items) yield item.bytes;
}

function* lazily(items: RawObject[], version: 'v1' | 'v1beta1'): Generator<Uint8Array> {
  const start = partialMetadataPrefix(version);
  for (const item of items) yield joinBytePieces([start, item.metadata(), PARTIAL_METADATA_SUFFIX]);
}

/** Yields table rows as they are sent, so that a long table does not block the event loop. */
function* rowsOf(presenter: ResponsePresenter, items: RawObject[]): Generator<Uint8Array> {
  for (const item of items) {
    const { rows } = buildTableResponse(presenter, [item.object()], {});
    for (const row of rows) yield utf8(JSON.stringify(row));
  }
}

/** Collects pieces into chunks. A response shorter than one chunk is sent at once, with a Content-Length. */
async function sendJoined(
  to: { exchange: ApiExchange; clock: Clock },
  start: Uint8Array,
  pieces: Iterable<Uint8Array>,
  end: Uint8Array,
): Promise<void> {
  const { exchange, clock } = to;
  const slices = new SharedTimeSlicer(clock, LIST_CHUNK_BYTES);
  let waiting: Uint8Array[] = [start];
  let bytes = start.length;
  let started = false;
  let isFirst = true;
  for (const whole of pieces) {
    if (!isFirst) waiting.push(COMMA);
    isFirst = false;
    for (let at = 0; at < whole.length; at += PIECE_BYTES_MAX) {
      const piece = whole.length <= PIECE_BYTES_MAX ? whole : whole.subarray(at, at + PIECE_BYTES_MAX);
      waiting.push(piece);
      bytes += piece.length + 1;
      const isOver = slices.isOver(piece.length + 1);
      if (bytes < LIST_CHUNK_BYTES) {
        if (isOver) await slices.next();
        continue;
      }
      if (!started && !exchange.head(200, { 'content-type': 'application/json' }, { compress: true })) return;
      started = true;
      if (!(await writeAndYield(exchange, clock, waiting))) return;
      slices.restart();
      waiting = [];
      bytes = 0;
    }
  }
  waiting.push(end);
  if (started) exchange.response.end(joinBytePieces(waiting));
  else exchange.sendBytes(200, 'application/json', joinBytePieces(waiting));
}

export function joinBytePieces(pieces: readonly Uint8Array[]): Uint8Array {
  const [only] = pieces;
  if (only !== undefined && pieces.length === 1) return only;
  const whole = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.length;
  }
  return whole;
}

/**
 * Writes a chunk and yields to other work. Returns false if the client has disconnected, or was cut off for not
 * reading.
 */
export async function writeAndYield(
  exchange: ApiExchange,
  clock: Clock,
  chunk: Uint8Array | readonly Uint8Array[],
): Promise<boolean> {
  const { response } = exchange;
  if (response.closed) return false;
  const isTaken =
    chunk instanceof Uint8Array
      ? response.write(chunk)
      : (response.writeAll?.(chunk) ?? response.write(joinBytePieces(chunk)));
  if (!isTaken) await drained(response, clock);
  await waitForSharedTimeSlice(clock);
  return !response.closed;
}

async function drained(response: ApiExchange['response'], clock: Clock): Promise<void> {
  const timer = clock.after(STALLED_CLIENT_TIMEOUT_MS, () => {
    response.abort(`the reader took nothing for ${STALLED_CLIENT_TIMEOUT_MS} ms`);
  });
  try {
    await response.drained();
  } catch {
    // The client has disconnected, which `closed` reports.
  }
  timer.cancel();
}
