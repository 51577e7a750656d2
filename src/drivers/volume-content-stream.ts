/**
 * A request for volume content on its own socket, which streams pieces of content in both directions. It is used
 * between a node and its volume process, and between the volume processes of different nodes. A slow reader applies
 * back-pressure.
 *
 * The tag of a frame (byte-frames.ts) is the offset of its bytes. Two special offsets
 * carry JSON: RESULT and FAULT. The request itself is a RESULT frame, and another RESULT ends the pieces of the request
 * and those of the response. LOST is added to the offset of a piece whose blocks are lost.
 */
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { VOLUME_EXTENT_BYTES_MAX, type VolumeContentHandler } from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { type ByteFrame, byteFrameHead, createByteFrameParser } from './byte-frames.ts';

const RESULT = -1;
const FAULT = -2;
/**
 * The peer is considered gone after this long without a frame. Each side sends ALIVE frames while it has nothing else
 * to send.
 */
const SILENT_MS = 60_000;
const ALIVE_MS = 10_000;
const ALIVE = -3;
const LOST = 0.5;

/**
 * Sends a request and yields the pieces of the response.
 * @throws those of the peer, and VOLUME_LINK if the connection closes before the response is complete.
 */
export async function* requestVolumeContent(
  socket: Duplex,
  asked: object,
  given?: AsyncIterable<VolumeExtent>,
): AsyncGenerator<VolumeExtent, unknown, void> {
  stayAlive(socket);
  /** The error that stopped the request's pieces from being sent, which also closes the connection. */
  let failure: unknown;
  void (async () => {
    await send(socket, RESULT, jsonOf(asked));
    for await (const piece of given ?? []) await sendPiece(socket, piece);
    await send(socket, RESULT, jsonOf({}));
  })().catch((error: unknown) => {
    failure = error;
    if (!isKontikiError(error, 'VOLUME_LINK')) socket.destroy();
  });
  try {
    return yield* piecesIn(framesIn(socket));
  } catch (error) {
    throw isKontikiError(error, 'VOLUME_LINK') ? (failure ?? error) : error;
  } finally {
    socket.destroy();
  }
}

/** Serves one content request. */
export async function serveVolumeContentRequest(socket: Duplex, answerer: VolumeContentHandler): Promise<void> {
  stayAlive(socket);
  let pieces: ReturnType<VolumeContentHandler> | undefined;
  const frames = framesIn(socket);
  try {
    const first = await frames.next();
    if (first.done === true) return;
    pieces = answerer(JSON.parse(first.value.bytes.toString()) as object, piecesIn(frames));
    let next = await pieces.next();
    for (; next.done !== true; next = await pieces.next()) await sendPiece(socket, next.value);
    await send(socket, RESULT, jsonOf({ result: next.value }));
  } catch (error) {
    const { code, retry } = error instanceof KontikiError ? error : { code: 'VOLUME_FAILED', retry: 'later' };
    await send(socket, FAULT, jsonOf({ code, retry, message: errorMessageOf(error) })).catch(() => undefined);
  } finally {
    await pieces?.return(undefined).catch(() => undefined);
    // Unread input is drained, because it would hide that the peer has closed the connection. The socket flows
    // only once `frames` has let go of it, which may have to wait for a read that the handler has begun.
    void frames.return().then(() => socket.resume());
    socket.end();
  }
}

function stayAlive(socket: Duplex): void {
  const timer = setInterval(() => {
    if (socket.writableLength === 0 && socket.writable) socket.write(byteFrameHead(ALIVE, 0));
  }, ALIVE_MS);
  socket.on('close', () => clearInterval(timer));
  // The socket's error is ignored here, because the code that reads or writes the socket receives it.
  socket.on('error', () => undefined);
}

const jsonOf = (value: object): Buffer => Buffer.from(JSON.stringify(value));

const sendPiece = (socket: Duplex, { offset, bytes, isLost, release }: VolumeExtent): Promise<void> =>
  // Other streams than sockets pass on the writer's own buffers.
  send(socket, isLost ? offset + LOST : offset, bytes, socket instanceof Socket ? release : undefined);

async function send(socket: Duplex, offset: number, bytes: Uint8Array, sent?: () => void): Promise<void> {
  if (socket.destroyed) throw new KontikiError('VOLUME_LINK', 'the connection has ended', 'later');
  // The scattered pages of a database would each cost a system call, here and at the peer.
  if (socket.writableCorked === 0) {
    socket.cork();
    process.nextTick(() => socket.uncork());
  }
  socket.write(byteFrameHead(offset, bytes.length));
  socket.write(bytes, (error) => (error ? undefined : sent?.()));
  if (!socket.writableNeedDrain) return;
  // A socket may emit `close` without ever emitting `drain`.
  await new Promise<void>((resolve, reject) => {
    const end = (error?: unknown): void => {
      socket.off('drain', end).off('close', end).off('error', end);
      if (error instanceof Error) reject(error);
      else resolve();
    };
    socket.on('drain', end).on('close', end).on('error', end);
  });
}

/** Yields the pieces from a stream of frames, and returns the final result. */
async function* piecesIn(frames: AsyncGenerator<ByteFrame, void, void>): AsyncGenerator<VolumeExtent, unknown, void> {
  for (let next = await frames.next(); next.done !== true; next = await frames.next()) {
    const { tag: offset, bytes } = next.value;
    if (offset === ALIVE) continue;
    if (offset >= 0) {
      const piece = { offset, bytes, isFreeable: true } as const;
      yield Number.isInteger(offset) ? piece : { ...piece, offset: offset - LOST, isLost: true };
      continue;
    }
    const parsed = JSON.parse(bytes.toString()) as {
      result?: unknown;
      code: string;
      retry: KontikiError['retry'];
      message: string;
    };
    if (offset === FAULT) throw new KontikiError(parsed.code, parsed.message, parsed.retry);
    return parsed.result;
  }
  throw new KontikiError('VOLUME_LINK', 'the connection ended before all had come', 'later');
}

async function* framesIn(socket: Duplex): AsyncGenerator<ByteFrame, void, void> {
  const parse = createByteFrameParser(socket, checkFrameLength);
  let isWaiting = true;
  const silence = setTimeout(() => (isWaiting ? socket.destroy() : silence.refresh()), SILENT_MS);
  try {
    for await (const chunk of socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      isWaiting = false;
      for (const frame of parse(chunk)) yield frame;
      isWaiting = true;
      silence.refresh();
    }
  } catch (error) {
    if (error instanceof KontikiError) throw error;
    throw new KontikiError('VOLUME_LINK', `the connection ended: ${errorMessageOf(error)}`, 'later', error);
  } finally {
    clearTimeout(silence);
  }
}

function checkFrameLength(length: number): void {
  if (length <= VOLUME_EXTENT_BYTES_MAX) return;
  throw new KontikiError(
    'VOLUME_FRAME',
    `a piece has ${length} bytes; at most ${VOLUME_EXTENT_BYTES_MAX} are taken`,
    'never',
  );
}
