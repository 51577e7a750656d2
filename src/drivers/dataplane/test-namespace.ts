/** A network namespace that the node keeps for its self-tests. It is connected like a Pod's, at an address that no Pod gets. */
import { spawn, type ChildProcess } from 'node:child_process';
import type { Socket as UdpSocket } from 'node:dgram';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { splitCidr, ipv4RangeSize, ipv4AtOffset } from '#src/base/cidr.ts';
import type { PodNetworkAttachment } from '#src/base/ports/dataplane.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { findProgram } from '../system/commands.ts';

const START_MS_MAX = 10_000;
/** The UDP echo port, which is used only inside the test namespaces. */
export const SELF_TEST_ECHO_PORT = 19_999;

/**
 * Node cannot create a socket in another namespace, but a socket stays in the namespace of its creation. So this program runs there
 * once and hands its sockets over, and the node needs no process for later tests.
 */
const SOCKETS_PROGRAM = `
for (const [name, port] of [['listener', ${SELF_TEST_ECHO_PORT}], ['sender', 0]]) {
  const socket = require('node:dgram').createSocket('udp4');
  socket.bind(port, () => process.send(name, socket));
}
process.on('disconnect', () => process.exit());
`;

export interface SelfTestSockets {
  /** The socket that is bound to `SELF_TEST_ECHO_PORT`. */
  listener: UdpSocket;
  sender: UdpSocket;
}

export interface SelfTestNetns {
  /**
   * Returns the command that runs a program inside the test namespace. The first call creates the namespace.
   * @throws DATAPLANE_ATTACH when it cannot be connected, DATAPLANE_COMMAND when it cannot be created.
   */
  enter(): Promise<[string, ...string[]]>;
  /** The namespace's sockets; the same object is returned until the namespace is closed. @throws as for `enter`. */
  sockets(): Promise<SelfTestSockets>;
  /** Closes the test namespace. The next use creates and connects a new namespace. */
  close(): void;
}

export const firstAddressOfCidr = (range: string): string => splitCidr(range).address;

/** The last address of a node's Pod CIDR. */
export function lastAddressOfCidr(range: string): string {
  return ipv4AtOffset(range, ipv4RangeSize(splitCidr(range).prefix) - 1);
}

const podUidAt = (ip: string): string => `self-test ${ip}`;

/** The Pod uids under which the self-test namespaces of the node with this Pod CIDR are connected. */
export const selfTestPodUids = (podCidr: string): string[] =>
  [firstAddressOfCidr(podCidr), lastAddressOfCidr(podCidr)].map(podUidAt);

export function createSelfTestNetns(options: {
  nsenter: string;
  ip: () => string;
  attach: (pod: PodNetworkAttachment) => Promise<void>;
}): SelfTestNetns {
  let holder: Promise<ChildProcess> | undefined;
  let sockets: Promise<SelfTestSockets> | undefined;

  function close(): void {
    // Errors are ignored here; the callers that await these promises receive them.
    holder?.then((child) => child.kill('SIGKILL')).catch(() => undefined);
    sockets?.then(closeSockets).catch(() => undefined);
    holder = undefined;
    sockets = undefined;
  }

  async function create(): Promise<ChildProcess> {
    const child = await startHolder();
    const ip = options.ip();
    try {
      await options.attach({ podUid: podUidAt(ip), ip, netnsPath: netnsPathOf(child) });
      return child;
    } catch (error) {
      child.kill('SIGKILL');
      throw new KontikiError('DATAPLANE_ATTACH', `a Pod cannot be connected: ${errorMessageOf(error)}`, 'later', error);
    }
  }

  async function enter(): Promise<[string, ...string[]]> {
    const known = holder;
    const child = await known?.catch(() => undefined); // The caller that created the namespace has received the error.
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

/** Whether the namespace is still usable. Another program may have killed its process or removed its link. */
function isConnected(child: ChildProcess): boolean {
  if (child.exitCode !== null || child.signalCode !== null) return false;
  try {
    return readFileSync(`/proc/${child.pid}/net/dev`, 'utf8').includes('eth0:');
  } catch {
    return false; // The process has just exited.
  }
}

function closeSockets({ listener, sender }: Partial<SelfTestSockets>): void {
  listener?.close();
  sender?.close();
}

/**
 * Resolves when `whenReady` calls its callback.
 * @throws DATAPLANE_COMMAND if the program exits before that, or takes too long.
 */
async function untilReady(child: ChildProcess, what: string, whenReady: (ready: () => void) => void): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let said = '';
  const fail = (why: string): void => reject(new KontikiError('DATAPLANE_COMMAND', `${what} failed: ${why}`, 'later'));
  child.on('error', (error) => fail(error.message));
  child.on('close', (code, signal) => fail(said.trim() || (signal ?? `exit code ${code}`)));
  child.stderr?.on('data', (data: Buffer) => (said = String(data)));
  whenReady(resolve);
  const timer = setTimeout(() => child.kill('SIGKILL'), START_MS_MAX);
  await promise.finally(() => clearTimeout(timer));
}

/** Starts the process that holds a new network namespace. It exits when this process does. */
async function startHolder(): Promise<ChildProcess> {
  const unshare = findProgram('unshare') ?? 'unshare';
  const child = spawn(unshare, ['--net', '/bin/sh', '-c', 'echo; read _'], { stdio: 'pipe', cwd: '/', detached: true });
  await untilReady(child, `${unshare} --net`, (ready) => child.stdout.once('data', ready));
  for (const one of [child, ...(child.stdio as unknown as Socket[])]) one.unref();
  return child;
}

async function openSockets([nsenter, ...inside]: readonly [string, ...string[]]): Promise<SelfTestSockets> {
  const child = spawn(nsenter, [...inside, process.execPath, '-'], { stdio: ['pipe', 'ignore', 'pipe', 'ipc'] });
  child.stdin?.on('error', () => undefined).end(SOCKETS_PROGRAM); // A program that exits early is reported below.
  const opened: Partial<SelfTestSockets> = {};
  try {
    await untilReady(child, nsenter, (ready) =>
      child.on('message', (name: keyof SelfTestSockets, socket: UdpSocket) => {
        // A socket error affects only one packet, which counts as lost.
        opened[name] = socket.on('error', () => undefined).unref();
        if (opened.listener && opened.sender) ready();
      }),
    );
    return opened as SelfTestSockets;
  } catch (error) {
    closeSockets(opened);
    throw error;
  } finally {
    child.kill('SIGKILL');
  }
}
