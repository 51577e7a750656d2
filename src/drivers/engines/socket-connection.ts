/** Adapts a socket to the connection type of the Runtime port. */
import type { Socket } from 'node:net';
import type { DialedConnection } from '#src/base/ports/runtime.ts';
import { writeWithBackpressure } from '../system/pipes.ts';

export const DIAL_TIMEOUT_MS = 5000;

/** Wraps a socket as a connection whose two directions close independently. */
export function connectionFromSocket(socket: Socket): DialedConnection {
  socket.on('error', () => socket.destroy());
  return {
    output: {
      async pump(handle) {
        // The end of the server's output does not close our side, because the server may still be reading.
        for await (const chunk of socket.iterator({ destroyOnReturn: false })) await handle(chunk as Buffer, 'stdout');
      },
      cancel: () => void socket.destroy(),
    },
    write: (chunk) => writeWithBackpressure(socket, chunk),
    end: () => void socket.end(),
  };
}
