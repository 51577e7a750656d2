/**
 * Opens TCP connections inside a Pod's network namespace, which Node cannot enter. There is one helper process per
 * namespace, not per connection. The helper connects inside the namespace and passes the socket back, so no data flows
 * through the helper. It exits soon after its last use.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { statSync } from 'node:fs';
import type { Socket } from 'node:net';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { DialedConnection } from '#src/base/ports/runtime.ts';
import { findProgram } from '../system/commands.ts';
import { connectionFromSocket, DIAL_TIMEOUT_MS } from './socket-connection.ts';

/**
 * How long an idle helper is kept. Loading a web page causes a burst of connections, and a helper takes 0.1 s to start
 * and uses 40 MB.
 */
const HELPER_IDLE_MS = 30_000;
/** The maximum number of helpers. Beyond it, the least recently used one is stopped. */
const HELPERS_MAX = 16;
const SAID_CHARACTERS_MAX = 1000;

/**
 * The helper's script, which tries the addresses in order. It leaves the server's first bytes in the socket for the new
 * owner.
 */
const HELPER = `const net = require('node:net');
process.on('disconnect', () => process.exit());
process.on('message', ({ id, port, hosts }) => {
  const next = ([host, ...rest], why) => {
    if (host === undefined) return process.send({ id, why });
    const socket = net.connect({ host, port, allowHalfOpen: true });
    socket.pause();
    socket.once('error', (error) => next(rest, error.code === 'ECONNREFUSED' ? 'connect: connection refused' : error.message));
    socket.once('connect', () => process.send({ id }, socket, { keepOpen: false }));
  };
  next(hosts, 'it has no address');
});`;

interface ChildMessage {
  id: number;
  /** The failure reason; present if no address accepted the connection. */
  why?: string;
}

class Helper {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<number, (outcome: Socket | string) => void>();
  readonly #onGone: () => void;
  #lastId = 0;
  #said = '';
  #idle: NodeJS.Timeout | undefined;

  constructor(netnsPath: string, onGone: () => void) {
    this.#onGone = onGone;
    const nsenter = findProgram('nsenter') ?? 'nsenter';
    const node = [process.execPath, '--max-semi-space-size=1', '-e', HELPER];
    this.#child = spawn(nsenter, [`--net=${netnsPath}`, '--', ...node], { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    this.#child.stderr?.on('data', (chunk: Buffer) => {
      this.#said = (this.#said + chunk.toString('utf8')).slice(0, SAID_CHARACTERS_MAX);
    });
    this.#child.on('message', (message: ChildMessage, socket: Socket | undefined) => {
      // The caller may have stopped waiting while the helper process was passing the socket back.
      const answer = this.#waiting.get(message.id);
      if (answer === undefined) socket?.destroy();
      else answer(socket ?? message.why ?? 'the connection could not be handed over');
    });
    this.#child.once('error', (error) => this.#fail(error.message));
    this.#child.once('close', () => this.#fail(this.#said.trim() || 'the helper in its namespace has ended'));
    // The helper must not keep this process alive; it exits when this process does.
    this.#child.unref();
    this.#child.channel?.unref();
  }

  connect(port: number, hosts: string[]): Promise<DialedConnection> {
    clearTimeout(this.#idle);
    const id = (this.#lastId += 1);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => answer('i/o timeout'), DIAL_TIMEOUT_MS);
      const answer = (outcome: Socket | string): void => {
        clearTimeout(timer);
        this.#waiting.delete(id);
        if (this.#waiting.size === 0) this.#idle = setTimeout(() => this.end(), HELPER_IDLE_MS).unref();
        if (typeof outcome === 'string')
          reject(new KontikiError('RUNTIME_DIAL', `dial tcp port ${port} in the Pod: ${outcome}`, 'later'));
        else {
          // A socket passed between processes loses `allowHalfOpen`, without which closing one direction would close
          // both.
          outcome.allowHalfOpen = true;
          resolve(connectionFromSocket(outcome));
        }
      };
      this.#waiting.set(id, answer);
      this.#child.send({ id, port, hosts }, (error) => {
        if (error !== null) answer(error.message);
      });
    });
  }

  /** Stops the helper. Sockets that it has already passed stay open. */
  end(): void {
    clearTimeout(this.#idle);
    this.#onGone();
    this.#child.kill('SIGKILL');
  }

  #fail(why: string): void {
    this.#onGone();
    for (const answer of this.#waiting.values()) answer(why);
    clearTimeout(this.#idle);
  }
}

/**
 * The helpers, keyed by the namespace's device and inode, since a path may later refer to another namespace. They are
 * ordered by last use.
 */
const helpers = new Map<string, Helper>();

function helperOf(netnsPath: string): Helper {
  const { dev, ino } = statSync(netnsPath);
  const key = `${dev} ${ino}`;
  const helper =
    helpers.get(key) ??
    new Helper(netnsPath, () => {
      if (helpers.get(key) === helper) helpers.delete(key);
    });
  helpers.delete(key);
  helpers.set(key, helper);
  const [oldest] = helpers.values();
  if (helpers.size > HELPERS_MAX) oldest?.end();
  return helper;
}

/**
 * Connects to a port inside a network namespace; needs root. It tries the namespace's loopback first, as port-forward
 * does, and then the Pod's own address. That address is never dialled from outside, where it may belong to another
 * machine.
 * @throws RUNTIME_DIAL.
 */
export async function dialInsideNetns(netnsPath: string, hosts: string[], port: number): Promise<DialedConnection> {
  let helper: Helper;
  try {
    helper = helperOf(netnsPath);
  } catch (error) {
    throw new KontikiError(
      'RUNTIME_DIAL',
      `the Pod's network cannot be entered: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  }
  return await helper.connect(port, hosts);
}
