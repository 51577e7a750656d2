/** A connection of the Runtime port over a socket. */
import type { Socket } from 'node:net';
import type { DialedConnection } from '#src/base/ports/runtime.ts';
import { writeTo } from '../system/pipes.ts';

export const DIAL_TIMEOUT_MS = 5000;

/** Makes a connection of a socket; each of its directions ends by itself. */
export function connectionOf(socket: Socket): DialedConnection {
  socket.on('error', () => socket.destroy());
  return {
    output: {
      async pump(handle) {
        // The server's end does not close our side: it may have sent everything and still listen.
        for await (const chunk of socket.iterator({ destroyOnReturn: false })) await handle(chunk as Buffer, 'stdout');
      },
      cancel: () => void socket.destroy(),
    },
    write: (chunk) => writeTo(socket, chunk),
    end: () => void socket.end(),
  };
}
