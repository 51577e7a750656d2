/**
 * Takes the abstract Unix socket behind the data plane's lock. Such a name has no permissions, so any user can listen on
 * it. A holder therefore counts only if it is root or this user.
 *
 * If a stranger has NAME, a process listens on NAME/RANDOM instead. Whichever name it has, it then looks for holders of
 * the other names, and gives way to one that counts. Each listens before it looks, so of two processes at least one sees
 * the other. Release 0.5.0 knows only NAME, which is why that comes first.
 */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import { peerCredentialsOf } from '../socket-handover.ts';

/** A name that is in use and accepts no connection is between two holders. If it stays so, a stranger has it. */
const UNANSWERED_MAX = 10;
const UNANSWERED_PAUSE_MS = 20;

/**
 * Returns the listening socket, or a connection to the process that has the lock. Neither keeps this process alive.
 * `onWaiter` gets the connections of those who wait.
 * @throws DATAPLANE_LOCK.
 */
export async function takeLockSocket(
  name: string,
  onWaiter: (socket: Socket) => void,
): Promise<{ server: Server } | { holder: Socket }> {
  const waiters = new Set<Socket>();
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()).unref();
    if (!isTrusted(socket)) return void socket.destroy();
    waiters.add(socket.once('close', () => waiters.delete(socket)));
    onWaiter(socket);
  }).unref();

  let own = name;
  for (let unanswered = 0; !(await tryListen(server, own)); unanswered += 1) {
    const holder = await findHolder(own);
    if (typeof holder === 'object') return { holder };
    if (holder === 'stranger' || unanswered >= UNANSWERED_MAX) own = `${name}/${randomUUID()}`;
    else await sleep(UNANSWERED_PAUSE_MS);
  }
  for (const other of [name, ...(await substituteNames(name))]) {
    const holder = other === own ? undefined : await findHolder(other);
    if (typeof holder !== 'object') continue;
    server.close();
    for (const waiter of waiters) waiter.destroy();
    return { holder };
  }
  return { server };
}

/** A peer whose user cannot be learned counts, because two owners are worse than a late one. */
function isTrusted(socket: Socket): boolean {
  const userId = peerCredentialsOf(socket)?.userId;
  return userId === undefined || userId === 0 || userId === process.geteuid?.();
}

function tryListen(server: Server, name: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    // The listener for errors stays, since one from accepting a connection must not end the process.
    server.removeAllListeners('error').removeAllListeners('listening');
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE') resolve(false);
      else
        reject(new KontikiError('DATAPLANE_LOCK', `cannot take the data plane lock: ${error.message}`, 'later', error));
    });
    server.listen(`\0${name}`, () => resolve(true));
  });
}

function findHolder(name: string): Promise<Socket | 'stranger' | 'unanswered'> {
  return new Promise((resolve) => {
    const socket = connect(`\0${name}`).unref();
    socket.on('error', () => resolve('unanswered'));
    socket.once('connect', () => {
      if (isTrusted(socket)) return resolve(socket);
      socket.destroy();
      resolve('stranger');
    });
  });
}

/** The names NAME/RANDOM in this network namespace. The kernel's list shows an abstract name with `@` in front. */
async function substituteNames(name: string): Promise<Set<string>> {
  const list = await readFile('/proc/self/net/unix', 'latin1').catch(() => ''); // Only Linux has it.
  const ends = list.split(`@${name}/`).slice(1);
  return new Set(ends.map((end) => `${name}/${/^[\da-f-]*/.exec(end)![0]}`));
}
