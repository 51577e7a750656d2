/**
 * TCP inside a Pod's network namespace, which Node cannot enter. A helper for each namespace, not for each connection: it
 * connects there and hands the connected socket over, so that no byte goes through it. It ends soon after its last use.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { statSync } from 'node:fs';
import type { Socket } from 'node:net';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { DialedConnection } from '#src/base/ports/runtime.ts';
import { findProgram } from '../system/commands.ts';
import { connectionOf, DIAL_TIMEOUT_MS } from './socket-connection.ts';

/** A page is a burst of connections, and a helper takes 0.1 s to start and 40 MB. */
const HELPER_IDLE_MS = 30_000;
/** Namespaces entered at once; beyond them the one that was used longest ago has to go. */
const HELPERS_MAX = 16;
const SAID_CHARACTERS_MAX = 1000;

/** Tries the addresses in turn. The first bytes of the server stay in the socket for its new owner. */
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
  /** Present when no address answered. */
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
      // The caller may have given up while the socket was being passed here.
      const answer = this.#waiting.get(message.id);
      if (answer === undefined) socket?.destroy();
      else answer(socket ?? message.why ?? 'the connection could not be handed over');
    });
    this.#child.once('error', (error) => this.#fail(error.message));
    this.#child.once('close', () => this.#fail(this.#said.trim() || 'the helper in its namespace has ended'));
    // The helper must not keep the program from ending; it ends with the program.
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
          reject(new Fault('RUNTIME_DIAL', `dial tcp port ${port} in the Pod: ${outcome}`, 'later'));
        else {
          // The socket arrives without this setting, so that the end of one side would close both.
          outcome.allowHalfOpen = true;
          resolve(connectionOf(outcome));
        }
      };
      this.#waiting.set(id, answer);
      this.#child.send({ id, port, hosts }, (error) => {
        if (error !== null) answer(error.message);
      });
    });
  }

  /** Sockets that it has handed over live on. */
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

/** The helpers by the namespace itself, since a path may lead to another one later. The last used comes last. */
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
 * Needs root. The namespace's loopback comes first, where port-forward looks for a server, then the Pod's own address; it is never
 * dialed from outside, where that address may belong to another machine. Faults: RUNTIME_DIAL.
 */
export async function dialInside(netnsPath: string, hosts: string[], port: number): Promise<DialedConnection> {
  let helper: Helper;
  try {
    helper = helperOf(netnsPath);
  } catch (error) {
    throw new Fault('RUNTIME_DIAL', `the Pod's network cannot be entered: ${messageOf(error)}`, 'later', error);
  }
  return await helper.connect(port, hosts);
}
