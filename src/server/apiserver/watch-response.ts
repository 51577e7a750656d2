/**
 * Serves a WATCH with one JSON frame per event, built from the stored bytes where the form allows it. All watches with
 * the same form share a frame. A client that reads too slowly is cut off, and can resume the watch.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import type { RawObject } from '#src/server/registry/reads/raw.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import { createEventLoopTurnQueue } from '#src/base/turns.ts';
import type { RawWatch, RawWatchEvent } from '#src/server/registry/reads/watch.ts';
import type { ApiExchange } from './exchange.ts';
import { joinBytePieces, LIST_CHUNK_BYTES, STALLED_CLIENT_TIMEOUT_MS } from './list-response.ts';
import {
  PARTIAL_METADATA_SUFFIX,
  metadataOnlyFormOf,
  partialMetadataPrefix,
  buildTableResponse,
  type ResponsePresenter,
} from './present.ts';
import { PROTOBUF_WATCH_TYPE, protobufWatchFrame, wantsProtobuf } from './protobuf-response.ts';
import { toApiError, toFailureStatus } from './status.ts';

/** The maximum number of bytes that the client has not read yet; beyond it the watch is closed. */
export const WATCH_BUFFERED_BYTES_MAX = 16 * 1024 * 1024;
/** The size of the cache of frames that other watches of the same event can reuse. */
const FRAMES_BYTES_MAX = 16 * MIB;

/**
 * Chunks from this size on wait in a queue. Watches are woken about a hundred at a time, and writing a large object to
 * each of them in one event-loop turn would hold up everything else.
 */
const LARGE_CHUNK_BYTES = 32 * 1024;
/** The queue also limits a turn's time, but does not see that of HTTP/2, which encrypts the chunks afterwards. */
export const LARGE_WATCH_CHUNKS_PER_TURN_MAX = 8;
/** The queue is bounded by the number of watches. */
const waitToWriteLargeChunk = createEventLoopTurnQueue(LARGE_WATCH_CHUNKS_PER_TURN_MAX);

const FRAME_END = utf8('}\n');
const FRAME_START = {
  ADDED: utf8('{"type":"ADDED","object":'),
  MODIFIED: utf8('{"type":"MODIFIED","object":'),
  DELETED: utf8('{"type":"DELETED","object":'),
};

type FrameType = keyof typeof FRAME_START;

/**
 * A cached frame, with the properties that another watch must share to reuse it: the kind, the form, and for tables
 * their content.
 */
interface Made {
  kind: ApiKind;
  type: FrameType;
  form: string;
  frame: Uint8Array;
}

/**
 * A cache of recent frames, keyed by the stored version that they show, so that an event is encoded once for all
 * watches of a form. A version appears in at most one event of each type. ADDED and MODIFIED show the version itself;
 * DELETED shows its tombstone or, for an object that no longer matches the selector, its old state.
 */
export class WatchFrameCache {
  readonly #frames = new BoundedCache<RawObject['value'], Made[]>({ bytesMax: FRAMES_BYTES_MAX });
  /** The number of frames encoded so far. */
  encodes = 0;

  frameOf(
    shown: { kind: ApiKind; type: FrameType; form: string; object: RawObject },
    make: () => Uint8Array,
  ): Uint8Array {
    const { kind, type, form, object } = shown;
    const known = this.#frames.get(object.value);
    if (known !== undefined) {
      for (const one of known) if (one.type === type && one.form === form && one.kind === kind) return one.frame;
    }
    const frame = make();
    this.encodes += 1;
    const made = [...(known ?? []), { kind, type, form, frame }];
    this.#frames.set(
      object.value,
      made,
      made.map((one) => one.frame),
    );
    return frame;
  }
}

export async function sendWatch(
  exchange: ApiExchange,
  presenter: ResponsePresenter,
  watch: RawWatch,
  frames: WatchFrameCache,
): Promise<void> {
  exchange.response.onClose(() => {
    watch.cancel();
  });
  const isProtobuf = wantsProtobuf(exchange, presenter);
  if (!exchange.head(200, { 'content-type': isProtobuf ? PROTOBUF_WATCH_TYPE : 'application/json' })) {
    watch.cancel();
    return;
  }
  const encode = isProtobuf ? protobufEncoderOf(presenter, frames) : encoderOf(presenter, frames);
  try {
    await pump(exchange, presenter.clock, watch, encode);
  } catch (error) {
    const make = isProtobuf ? protobufWatchFrame : frame;
    if (!exchange.response.closed) exchange.response.write(make('ERROR', toFailureStatus(toApiError(error))));
  } finally {
    watch.cancel();
  }
  if (!exchange.response.closed) exchange.response.end();
}

type Encode = (event: RawWatchEvent) => Uint8Array;

async function pump(exchange: ApiExchange, clock: Clock, watch: RawWatch, encode: Encode): Promise<void> {
  const slices = new TimeSlicer(clock, LIST_CHUNK_BYTES);
  for (;;) {
    const events = await watch.next();
    if (events === undefined) return;
    slices.restart();
    let waiting: Uint8Array[] = [];
    for (const [at, event] of events.entries()) {
      const frame = encode(event);
      waiting.push(frame);
      const isOver = slices.isOver(frame.length);
      if (!isOver && at < events.length - 1) continue;
      const isLarge = waiting.reduce((sum, { length }) => sum + length, 0) >= LARGE_CHUNK_BYTES;
      if (isLarge) await waitToWriteLargeChunk(clock, exchange.identity.user);
      if (!(await writeFrames(exchange, clock, joinBytePieces(waiting)))) return;
      waiting = [];
      if (isLarge) slices.restart();
      else if (isOver) await slices.next();
    }
  }
}

/** Writes a chunk of frames. Returns false if the client has disconnected or was cut off. */
async function writeFrames(exchange: ApiExchange, clock: Clock, chunk: Uint8Array): Promise<boolean> {
  const { response } = exchange;
  if (response.closed) return false;
  const isTaken = response.write(chunk);
  if (response.bufferedBytes() > WATCH_BUFFERED_BYTES_MAX) {
    response.abort(`the watcher is too slow: more than ${WATCH_BUFFERED_BYTES_MAX} bytes wait for it`);
    return false;
  }
  if (isTaken) return true;
  const stalled: Timer = clock.after(STALLED_CLIENT_TIMEOUT_MS, () => {
    response.abort(`the watcher took nothing for ${STALLED_CLIENT_TIMEOUT_MS} ms`);
  });
  try {
    await response.drained();
  } catch {
    // The client has disconnected, which `closed` reports.
  }
  stalled.cancel();
  return !response.closed;
}

function encoderOf(presenter: ResponsePresenter, frames: WatchFrameCache): (event: RawWatchEvent) => Uint8Array {
  const { presentation, kind, clock } = presenter;
  let isFirst = true;
  return (event) => {
    if (event.type === 'BOOKMARK') return frame('BOOKMARK', bookmarkOf(presenter, kind, event));
    const { type, object } = event;
    if (presentation.form === 'table') {
      const withColumns = isFirst;
      isFirst = false;
      // Ages are in whole seconds, so table rows can be shared within one second.
      const second = Math.floor(clock.wallMs() / 1000);
      const form = `table ${presentation.version} ${presenter.includeObject} ${withColumns} ${second}`;
      return frames.frameOf({ kind, type, form, object }, () =>
        frame(type, tableOfEvent(presenter, object, withColumns)),
      );
    }
    if (presentation.form === 'metadata' || presentation.form === 'metadataList') {
      const { version } = presentation;
      const form = `metadata ${version}`;
      return frames.frameOf({ kind, type, form, object }, () =>
        joinBytePieces([
          FRAME_START[type],
          partialMetadataPrefix(version),
          object.metadata(),
          PARTIAL_METADATA_SUFFIX,
          FRAME_END,
        ]),
      );
    }
    return frames.frameOf({ kind, type, form: 'object', object }, () =>
      joinBytePieces([FRAME_START[type], object.bytes, FRAME_END]),
    );
  };
}

function tableOfEvent(presenter: ResponsePresenter, raw: RawObject, withColumns: boolean): unknown {
  const object = raw.object();
  const { resourceVersion = '' } = object.metadata;
  return buildTableResponse(presenter, [object], { withColumns, listMeta: { resourceVersion } });
}

function protobufEncoderOf(presenter: ResponsePresenter, frames: WatchFrameCache): Encode {
  const { kind } = presenter;
  return (event) => {
    if (event.type === 'BOOKMARK') return protobufWatchFrame('BOOKMARK', bookmarkOf(presenter, kind, event) as object);
    const { type, object } = event;
    return frames.frameOf({ kind, type, form: 'protobuf', object }, () => protobufWatchFrame(type, object.object()));
  };
}

function frame(type: string, object: unknown): Uint8Array {
  return utf8(`${JSON.stringify({ type, object })}\n`);
}

function bookmarkOf(
  presenter: ResponsePresenter,
  kind: ApiKind,
  event: { revision: number; initialEventsEnd: boolean },
): unknown {
  const metadata = {
    resourceVersion: String(event.revision),
    ...(event.initialEventsEnd ? { annotations: { 'k8s.io/initial-events-end': 'true' } } : {}),
  };
  const { presentation } = presenter;
  if (presentation.form === 'table') {
    // The metadata of a table has no annotations: the annotation that ends the initial events goes into a row.
    const marks = event.initialEventsEnd ? [{ apiVersion: kind.apiVersion, kind: kind.kind, metadata }] : [];
    const { resourceVersion } = metadata;
    return buildTableResponse(presenter, marks, { withColumns: false, listMeta: { resourceVersion } });
  }
  if (presentation.form === 'metadata' || presentation.form === 'metadataList')
    return metadataOnlyFormOf({ metadata }, presentation.version);
  return { kind: kind.kind, apiVersion: kind.apiVersion, metadata };
}
