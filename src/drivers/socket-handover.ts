/**
 * Passes listening sockets from one process to its successor over a Unix socket (SCM_RIGHTS, unix(7)). The sockets
 * never close, so clients that connect in the meantime wait in the accept queues. Node passes descriptors only between
 * a parent and its child, so this calls libc directly.
 */
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { constants, open } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { SocketHandover } from '#src/base/ports/socket-handover.ts';
import { descriptorPath, O_PATH } from './confinement/syscalls.ts';
import { shortenSocketPath } from './plugins/socket-path.ts';
import { loadFfi } from './system/ffi.ts';

/** The kernel's limit SCM_MAX_FD. The successor reopens any further sockets itself. */
const SOCKETS_MAX = 253;
/** A predecessor that does not respond within this time is considered hung. */
const ANSWER_MS = 10_000;
const POLL_MS = 2;

const SOL_SOCKET = 1;
const SCM_RIGHTS = 1;
const SO_PEERCRED = 17;
const UCRED_BYTES = 12;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
const MSG_CMSG_CLOEXEC = 0x4000_0000;

/**
 * Offsets in one memory block that holds struct msghdr, iovec and cmsghdr (with 64-bit pointers), the descriptors, and
 * their names.
 */
const HEADER = { parts: 16, partCount: 24, control: 32, controlBytes: 40 };
const PART = { start: 56, bytes: 64 };
const CONTROL = { bytes: 72, level: 80, type: 84, descriptors: 88 };
const CONTROL_HEAD_BYTES = CONTROL.descriptors - CONTROL.bytes;
const TEXT_AT = 2048;
const TEXT_BYTES_MAX = 16_384;

/** The file descriptor of a socket, read from an undocumented Node field. */
export const socketDescriptorOf = (socket: Server | Socket): number | undefined =>
  (socket as unknown as { _handle?: { fd?: number } | null })._handle?.fd;

export const socketHandover: SocketHandover<Server> = {
  async offer(path, { sockets, taken }) {
    rmSync(path, { force: true });
    const server = createServer({ pauseOnConnect: true }, (successor) => {
      successor.on('error', () => undefined); // An error means that the successor process has disconnected. The sockets are released anyway.
      try {
        send(successor, sockets());
      } catch {
        // This Node build cannot call libc. The successor reopens the ports once they are closed here.
      }
      server.close();
      taken();
      successor.destroy();
    });
    server.listen(await shortenSocketPath(path));
    await once(server, 'listening');
    // An accept error is ignored: it affects only one successor's connection, and must not crash this process.
    server.on('error', () => undefined).unref();
    return { isOpen: () => server.listening && existsSync(path), close: () => void server.close() };
  },

  async take(path) {
    const found = new Map<string, number>();
    const predecessor = await dial(path);
    if (predecessor === undefined) return found;
    try {
      // The predecessor closes the connection once it has closed its ports.
      for (const endMs = performance.now() + ANSWER_MS; performance.now() < endMs; await sleep(POLL_MS))
        if (receive(predecessor, found) === 'ended') break;
    } finally {
      predecessor.destroy();
    }
    return found;
  },
};

/**
 * Makes the process that offers its sockets at `path` close them, and returns its pid. Undefined if there is no such
 * process or its pid is not visible.
 */
export async function cancelSocketHandover(path: string): Promise<number | undefined> {
  const holder = await dial(path);
  if (holder === undefined) return undefined;
  const pid = peerCredentialsOf(holder)?.pid || undefined;
  holder.setTimeout(ANSWER_MS, () => holder.destroy());
  await new Promise((resolve) => holder.resume().once('close', resolve));
  return pid;
}

/**
 * The struct ucred of a Unix socket's peer. The pid is 0 for a process outside this pid namespace. Undefined if this
 * Node build cannot call libc.
 */
export function peerCredentialsOf(socket: Socket): { pid: number; userId: number } | undefined {
  const block = new ArrayBuffer(UCRED_BYTES + 4);
  const memory = Buffer.from(block);
  memory.writeInt32LE(UCRED_BYTES, UCRED_BYTES);
  try {
    const { ffi, library } = (libc ??= openLibc());
    const start = ffi.getRawPointer(block);
    const length = start + BigInt(UCRED_BYTES);
    const descriptor = socketDescriptorOf(socket) ?? -1;
    if (Number(library.functions['getsockopt']!(descriptor, SOL_SOCKET, SO_PEERCRED, start, length)) < 0)
      return undefined;
  } catch {
    return undefined;
  }
  return { pid: memory.readInt32LE(0), userId: memory.readUInt32LE(4) };
}

/** Connects to the predecessor. The connection is paused, because a plain read would drop the passed descriptors. */
async function dial(path: string): Promise<Socket | undefined> {
  if (!existsSync(path)) return undefined;
  if (process.platform !== 'linux') return await connectPaused(await shortenSocketPath(path));
  // The folder belongs to the proxy. With a symbolic link, a taken-over one could make root connect to another program,
  // and then stop it.
  const file = await open(path, O_PATH | constants.O_NOFOLLOW).catch(() => undefined);
  try {
    return file && (await file.stat()).isSocket() ? await connectPaused(descriptorPath(file.fd)) : undefined;
  } finally {
    await file?.close();
  }
}

function connectPaused(path: string): Promise<Socket | undefined> {
  const socket = connect(path).pause();
  return new Promise((resolve) => {
    socket.once('connect', () => resolve(socket));
    socket.on('error', () => resolve(undefined));
  });
}

function send(to: Socket, sockets: ReadonlyMap<string, Server>): void {
  const listening = [...sockets].filter(([, server]) => server.listening).slice(0, SOCKETS_MAX);
  sendDescriptors(to, new Map(listening.map(([name, server]) => [name, socketDescriptorOf(server) ?? -1])));
}

/** Sends open files or sockets by name, for the other end's `take`. Throws if this Node build cannot call libc. */
export function sendDescriptors(to: Socket, descriptors: ReadonlyMap<string, number>): void {
  if (descriptors.size === 0) return;
  const text = [...descriptors.keys()].join(' ');
  const { memory, call } = createMessage(descriptors.size, Buffer.byteLength(text));
  memory.write(text, TEXT_AT);
  for (const [at, descriptor] of [...descriptors.values()].entries())
    memory.writeInt32LE(descriptor, CONTROL.descriptors + 4 * at);
  call('sendmsg', to, MSG_NOSIGNAL);
}

/** Receives a message and adds its descriptors to `found`. */
function receive(from: Socket, found: Map<string, number>): 'ended' | 'open' {
  const { memory, call } = createMessage(SOCKETS_MAX, TEXT_BYTES_MAX);
  const bytes = call('recvmsg', from, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
  if (bytes <= 0) return bytes === 0 ? 'ended' : 'open';
  if (memory.readBigUInt64LE(HEADER.controlBytes) === 0n) return 'open';
  const count = (Number(memory.readBigUInt64LE(CONTROL.bytes)) - CONTROL_HEAD_BYTES) / 4;
  const names = memory.toString('utf8', TEXT_AT, TEXT_AT + bytes).split(' ');
  for (let at = 0; at < count; at += 1) found.set(names[at] ?? '', memory.readInt32LE(CONTROL.descriptors + 4 * at));
  return 'open';
}

interface Message {
  memory: Buffer;
  call: (name: 'sendmsg' | 'recvmsg', socket: Socket, flags: number) => number;
}

let libc: ReturnType<typeof openLibc> | undefined;

function openLibc() {
  const ffi = loadFfi();
  const signature = { arguments: ['i32', 'pointer', 'i32'], return: 'i64' };
  const getsockopt = { arguments: ['i32', 'i32', 'i32', 'pointer', 'pointer'], return: 'i32' };
  return { ffi, library: ffi.dlopen(null, { sendmsg: signature, recvmsg: signature, getsockopt }) };
}

/** Allocates a message with space for this many descriptors and bytes of text. */
function createMessage(count: number, textBytes: number): Message {
  const { ffi, library } = (libc ??= openLibc());
  const block = new ArrayBuffer(TEXT_AT + textBytes);
  const start = ffi.getRawPointer(block);
  const memory = Buffer.from(block);
  const controlBytes = CONTROL_HEAD_BYTES + 4 * count;
  memory.writeBigUInt64LE(start + BigInt(PART.start), HEADER.parts);
  memory.writeBigUInt64LE(1n, HEADER.partCount);
  memory.writeBigUInt64LE(start + BigInt(CONTROL.bytes), HEADER.control);
  memory.writeBigUInt64LE(BigInt(Math.ceil(controlBytes / 8) * 8), HEADER.controlBytes);
  memory.writeBigUInt64LE(start + BigInt(TEXT_AT), PART.start);
  memory.writeBigUInt64LE(BigInt(textBytes), PART.bytes);
  memory.writeBigUInt64LE(BigInt(controlBytes), CONTROL.bytes);
  memory.writeInt32LE(SOL_SOCKET, CONTROL.level);
  memory.writeInt32LE(SCM_RIGHTS, CONTROL.type);
  return {
    memory,
    call: (name, socket, flags) =>
      Number(library.functions[name]!(socketDescriptorOf(socket) ?? -1, ffi.getRawPointer(block), flags)),
  };
}
