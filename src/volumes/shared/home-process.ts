/** The process of a home: `kontiki volumes --home FOLDER TOKEN new|again NODE used|''`. It ends with the process that started it. */
import { Socket } from 'node:net';
import { Files } from './files.ts';
import { Home } from './home.ts';
import { CLOSED, IDLE, READY, FINISH, FINISHED, writeTo, readFrom } from './home-channel.ts';

const TICK_MS = 1000;
/** An unused home keeps running for this long. */
const IDLE_MS = 3000;

export async function serveHome([
  folder = '',
  mounted = '',
  before = '',
  node = '',
  isUsed = '',
]: string[]): Promise<never> {
  const channel = new Socket({ fd: 3 });
  const home = new Home({
    ...{ files: new Files(folder), mounted, hasGrace: before === 'again', nowMs: performance.now() },
    ...{ node, isUsedHere: isUsed !== '' },
    send: (client, bytes) => writeTo(channel, client, bytes),
  });
  readFrom(channel, (client, bytes) => {
    if (bytes[0] === CLOSED) home.closed(client, performance.now());
    else if (bytes[0] === FINISH) home.finish(() => writeTo(channel, '', Buffer.of(FINISHED)));
    else home.receive(client, bytes, performance.now());
  });
  writeTo(channel, '', Buffer.of(READY));
  let idleMs = 0;
  setInterval(() => {
    home.tick(performance.now());
    idleMs = home.clients === 0 ? idleMs + TICK_MS : 0;
    if (idleMs >= IDLE_MS) writeTo(channel, '', Buffer.of(IDLE));
  }, TICK_MS);
  await new Promise((resolve) => channel.on('error', () => undefined).on('close', resolve));
  process.exit(0);
}
