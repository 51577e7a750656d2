/** Test fixture: a TCP relay that behaves like a long line with small buffers, to a reader that stalls now and then. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export interface SlowLine {
  /** The delay in each direction. */
  delayMs: number;
  /** The most bytes that are on the line in each direction. */
  bufferBytes: number;
  /** The client reads nothing for `stallMs` at the start, and again after every `stallEveryBytes`. */
  stallMs: number;
  stallEveryBytes: number;
}

interface Place {
  host: string;
  port: number;
}

/** Relays the connections that arrive at `at` to `to`. Port 0 in `at` means any free port. */
export async function slowRelay(at: Place, to: Place, line: SlowLine): Promise<{ port: number; close: () => void }> {
  const options = { allowHalfOpen: true, noDelay: true };
  const sockets = new Set<Socket>();
  const server = createServer(options, (near) => {
    const far = connect({ ...options, ...to, localAddress: at.host });
    for (const socket of [near, far]) sockets.add(socket.once('close', () => sockets.delete(socket)));
    carry(near, far, { ...line, stallMs: 0 });
    carry(far, near, line);
  });
  await once(server.listen(at), 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Carries the bytes of one direction, and then its end or its reset. */
function carry(from: Socket, to: Socket, { delayMs, bufferBytes, stallMs, stallEveryBytes }: SlowLine): void {
  let onLine = 0;
  let sinceStall = stallEveryBytes;
  let last: Promise<unknown> = Promise.resolve();
  const later = (step: () => unknown): void => {
    const due = new Promise((resolve) => setTimeout(resolve, delayMs));
    last = Promise.all([last, due]).then(step);
  };
  from.on('data', (part: Buffer) => {
    onLine += part.length;
    if (onLine >= bufferBytes) from.pause();
    later(async () => {
      if (stallMs > 0 && sinceStall >= stallEveryBytes) {
        sinceStall = 0;
        await new Promise((resolve) => setTimeout(resolve, stallMs));
      }
      sinceStall += part.length;
      await new Promise((resolve) => to.write(part, resolve));
      onLine -= part.length;
      if (onLine < bufferBytes) from.resume();
    });
  });
  from.on('end', () => later(() => to.end()));
  from.on('error', () =>
    later(() => (to.destroyed || to.connecting || to.writableEnded ? to.destroy() : to.resetAndDestroy())),
  );
}
