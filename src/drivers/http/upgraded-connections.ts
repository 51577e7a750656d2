/** Connections that were upgraded from HTTP: WebSockets and raw byte streams. */
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import type { HttpWebSocket, RawStream } from '#src/base/ports/http.ts';

/** The time between ending a raw stream on our side and destroying its socket. */
const RAW_END_GRACE_MS = 10_000;
/** The time between closing a WebSocket and destroying its socket, equal to ws's own close timeout. */
const CLOSE_GRACE_MS = 30_000;

/** The close code for a connection that ended without a close frame (RFC 6455 §7.4.1). */
const ABNORMAL_CLOSURE = 1006;

/**
 * A placeholder for a WebSocket whose client disconnected before it was accepted, so that the handler cleans up as
 * after any other close.
 */
export const CLOSED_WEB_SOCKET: HttpWebSocket = {
  send: () => undefined,
  bufferedBytes: () => 0,
  onMessage: () => undefined,
  onClose: (handle) => queueMicrotask(() => handle(ABNORMAL_CLOSURE, '')),
  pause: () => undefined,
  resume: () => undefined,
  close: () => undefined,
};

/**
 * Calls `handle` when the socket closes, or if it is already closed. A client may disconnect while its request is being
 * authorized.
 */
export function onSocketClosed(socket: Socket, handle: () => void): void {
  if (socket.destroyed) queueMicrotask(handle);
  else socket.once('close', () => handle());
}

/**
 * Wraps a ws socket so that each message is sent in its own TLS records: a message is written only after the previous
 * one has been sent. Node would combine queued writes into one record. A client that waits for its socket to become
 * readable before reading a frame, such as the Python client, then never sees the frames that its TLS library has
 * already buffered.
 */
export function wrapWebSocket(socket: WebSocket): HttpWebSocket {
  const waiting: { send: (sent: () => void) => void; bytes: number }[] = [];
  let waitingBytes = 0;
  let isBusy = false;
  const next = (): void => {
    const message = waiting.shift();
    isBusy = message !== undefined;
    if (message === undefined) return;
    waitingBytes -= message.bytes;
    message.send(next);
  };
  const enqueue = (bytes: number, send: (sent: () => void) => void): void => {
    waiting.push({ send, bytes });
    waitingBytes += bytes;
    if (!isBusy) next();
  };
  socket.on('error', () => socket.terminate());
  return {
    send: (message, options) =>
      enqueue(message.length, (sent) => socket.send(message, { binary: !options?.text }, sent)),
    bufferedBytes: () => waitingBytes + socket.bufferedAmount,
    onMessage: (handle) => socket.on('message', (data: Buffer, isBinary) => handle(data, !isBinary)),
    onClose(handle) {
      if (socket.readyState === socket.CLOSED) CLOSED_WEB_SOCKET.onClose(handle);
      else socket.on('close', (code, reason) => handle(code, reason.toString()));
    },
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    close(code, reason) {
      enqueue(0, () => socket.close(code, reason));
      // The socket is destroyed after a grace period, because a client that never reads the remaining data would keep
      // it open forever.
      const timer = setTimeout(() => socket.terminate(), CLOSE_GRACE_MS);
      socket.once('close', () => clearTimeout(timer));
    },
  };
}

export function rawStreamFromSocket(socket: Socket): RawStream {
  // All waiting writes share one listener, because a connection may carry many streams.
  const waiting: (() => void)[] = [];
  const wake = (): void => {
    for (const resolve of waiting.splice(0)) resolve();
  };
  socket.on('error', () => socket.destroy());
  socket.on('drain', wake);
  socket.on('close', wake);
  return {
    write: (chunk) => (socket.destroyed || socket.writableEnded ? true : socket.write(chunk)),
    drained: () =>
      socket.destroyed || !socket.writableNeedDrain
        ? Promise.resolve()
        : new Promise((resolve) => waiting.push(resolve)),
    onData: (handle) => socket.on('data', handle),
    onEnd: (handle) => socket.on('end', handle),
    onClose: (handle) => onSocketClosed(socket, handle),
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    end: () => {
      socket.end();
      // The remote end gets a limited time to read the remaining data before the socket is destroyed.
      const timer = setTimeout(() => socket.destroy(), RAW_END_GRACE_MS);
      socket.once('close', () => clearTimeout(timer));
    },
  };
}
