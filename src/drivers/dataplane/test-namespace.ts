/** A network namespace that the node keeps for its self-tests. It is connected like a Pod's, at an address that no Pod gets. */
import { spawn, type ChildProcess } from 'node:child_process';
import type { Socket as UdpSocket } from 'node:dgram';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { PodAttachment } from '#src/base/ports/dataplane.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { findProgram } from '../system/commands.ts';

const START_MS_MAX = 10_000;
/** UDP, in these namespaces only. */
export const ECHO_PORT = 19_999;

/**
 * Node cannot create a socket in another namespace, but a socket stays in the namespace of its creation. So this program runs there
 * once and hands its sockets over, and the node needs no process for later tests.
 */
const SOCKETS_PROGRAM = `
for (const [name, port] of [['listener', ${ECHO_PORT}], ['sender', 0]]) {
  const socket = require('node:dgram').createSocket('udp4');
  socket.bind(port, () => process.send(name, socket));
}
process.on('disconnect', () => process.exit());
`;

export interface TestSockets {
  /** Bound to `ECHO_PORT`. */
  listener: UdpSocket;
  sender: UdpSocket;
}

export interface TestNamespace {
  /**
   * The command that runs a program inside. The first call creates the namespace.
   * Faults: DATAPLANE_ATTACH when it cannot be connected, DATAPLANE_COMMAND when it cannot be created.
   */
  enter(): Promise<[string, ...string[]]>;
  /** The same object until the namespace is closed. Faults: as `enter`. */
  sockets(): Promise<TestSockets>;
  /** The next call creates and connects a new namespace. */
  close(): void;
}

export const firstAddressOf = (range: string): string => range.split('/')[0] ?? '';

/** Of the range of a node, which ends within its last byte. */
export function lastAddressOf(range: string): string {
  const parts = firstAddressOf(range).split('.');
  return [...parts.slice(0, 3), Number(parts[3]) + 2 ** (32 - Number(range.split('/')[1])) - 1].join('.');
}

export function createTestNamespace(options: {
  nsenter: string;
  ip: () => string;
  attach: (pod: PodAttachment) => Promise<void>;
}): TestNamespace {
  let holder: Promise<ChildProcess> | undefined;
  let sockets: Promise<TestSockets> | undefined;

  function close(): void {
    // Whoever waits for them gets their errors.
    holder?.then((child) => child.kill('SIGKILL')).catch(() => undefined);
    sockets?.then(closeSockets).catch(() => undefined);
    holder = undefined;
    sockets = undefined;
  }

  async function create(): Promise<ChildProcess> {
    const child = await startHolder();
    const ip = options.ip();
    try {
      await options.attach({ podUid: `self-test ${ip}`, ip, netnsPath: netnsPathOf(child) });
      return child;
    } catch (error) {
      child.kill('SIGKILL');
      throw new Fault('DATAPLANE_ATTACH', `a Pod cannot be connected: ${messageOf(error)}`, 'later', error);
    }
  }

  async function enter(): Promise<[string, ...string[]]> {
    const known = holder;
    const child = await known?.catch(() => undefined); // Its creator got the error.
    if (known !== undefined && known === holder && !(child && isConnected(child))) close();
    holder ??= create();
    return [options.nsenter, `--net=${netnsPathOf(await holder)}`];
  }

  return {
    enter,
    close,
    async sockets() {
      const command = await enter();
      const opening = (sockets ??= openSockets(command));
      return await opening.catch((error: unknown) => {
        if (sockets === opening) sockets = undefined;
        throw error;
      });
    },
  };
}

const netnsPathOf = ({ pid }: ChildProcess): string => `/proc/${pid}/ns/net`;

/** Another program may have ended the process, or removed its link. */
function isConnected(child: ChildProcess): boolean {
  if (child.exitCode !== null || child.signalCode !== null) return false;
  try {
    return readFileSync(`/proc/${child.pid}/net/dev`, 'utf8').includes('eth0:');
  } catch {
    return false; // It has just ended.
  }
}

function closeSockets({ listener, sender }: Partial<TestSockets>): void {
  listener?.close();
  sender?.close();
}

/** Resolves when `whenReady` says so. Faults: DATAPLANE_COMMAND if the program ends before that, or takes too long. */
async function untilReady(child: ChildProcess, what: string, whenReady: (ready: () => void) => void): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let said = '';
  const fail = (why: string): void => reject(new Fault('DATAPLANE_COMMAND', `${what} failed: ${why}`, 'later'));
  child.on('error', (error) => fail(error.message));
  child.on('close', (code, signal) => fail(said.trim() || (signal ?? `exit code ${code}`)));
  child.stderr?.on('data', (data: Buffer) => (said = String(data)));
  whenReady(resolve);
  const timer = setTimeout(() => child.kill('SIGKILL'), START_MS_MAX);
  await promise.finally(() => clearTimeout(timer));
}

/** A process in a new network namespace, which ends with this one. */
async function startHolder(): Promise<ChildProcess> {
  const unshare = findProgram('unshare') ?? 'unshare';
  const child = spawn(unshare, ['--net', '/bin/sh', '-c', 'echo; read _'], { stdio: 'pipe', cwd: '/', detached: true });
  await untilReady(child, `${unshare} --net`, (ready) => child.stdout.once('data', ready));
  for (const one of [child, ...(child.stdio as unknown as Socket[])]) one.unref();
  return child;
}

async function openSockets([nsenter, ...inside]: readonly [string, ...string[]]): Promise<TestSockets> {
  const child = spawn(nsenter, [...inside, process.execPath, '-'], { stdio: ['pipe', 'ignore', 'pipe', 'ipc'] });
  child.stdin?.on('error', () => undefined).end(SOCKETS_PROGRAM); // A program that ends early is reported below.
  const opened: Partial<TestSockets> = {};
  try {
    await untilReady(child, nsenter, (ready) =>
      child.on('message', (name: keyof TestSockets, socket: UdpSocket) => {
        // An error concerns one packet, which counts as lost.
        opened[name] = socket.on('error', () => undefined).unref();
        if (opened.listener && opened.sender) ready();
      }),
    );
    return opened as TestSockets;
  } catch (error) {
    closeSockets(opened);
    throw error;
  } finally {
    child.kill('SIGKILL');
  }
}
