/**
 * Reserves ports for servers that a test starts later, or for addresses at which nothing may listen. Listening on port 0
 * and closing again is not enough: the kernel may give that port to any other test at once.
 */
import { createServer, type Server } from 'node:net';

/** Above Linux's ephemeral ports. A process reserves port P by listening on P + COUNT until it exits. */
const FIRST = 61_000;
const COUNT = 2000;

let next = process.pid;

const tryListen = (port: number): Promise<Server | undefined> =>
  new Promise((resolve) => {
    const server = createServer().once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });

export async function freePort(): Promise<number> {
  for (let tried = 0; tried < COUNT; tried += 1) {
    const port = FIRST + (next++ % COUNT);
    const reservation = await tryListen(port + COUNT);
    if (reservation === undefined) continue;
    reservation.unref();
    const probe = await tryListen(port);
    if (probe === undefined) continue;
    await new Promise((resolve) => probe.close(resolve));
    return port;
  }
  throw new Error(`no port from ${FIRST} to ${FIRST + COUNT - 1} is free`);
}
