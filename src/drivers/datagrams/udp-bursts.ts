/**
 * An IPv4 UDP server socket for high packet rates. One system call receives or sends a whole burst of packets
 * (recvmmsg(2), sendmmsg(2)), whereas Node makes one call per packet, with objects and callbacks around it. Node still
 * waits for the first packet of a burst, so nothing runs here while the socket is idle.
 */
import { createSocket, type Socket } from 'node:dgram';
import { isIPv4 } from 'node:net';
import { endianness } from 'node:os';
import type { DatagramClient } from '#src/base/ports/datagrams.ts';
import { formatIpv4, ipv4ToNumber } from '#src/base/ip-numbers.ts';
import { loadFfi, type ForeignFunction } from '../system/ffi.ts';

const BURST = 64;
/** The time budget per event-loop turn. After it no more bursts are read, so that other work can run. */
const TURN_MS = 10;
/** The size of a packet buffer. Longer queries are dropped, and longer responses are sent through Node's socket. */
const PACKET_BYTES = 2048;

const AF_INET = 2;
/** The socket type flags SOCK_DGRAM, SOCK_NONBLOCK and SOCK_CLOEXEC. */
const DATAGRAMS = 2 | 0o4000 | 0o2000000;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const SO_REUSEPORT = 15;
/** The socket option that sets a receive buffer above the machine's limit; it needs root. */
const SO_RCVBUFFORCE = 33;
const MSG_TRUNC = 0x20;
const MSG_DONTWAIT = 0x40;

/** The layouts of struct mmsghdr, iovec and sockaddr_in with 64-bit pointers. */
const HEADER_BYTES = 64;
const HEADER = { name: 0, nameBytes: 8, parts: 16, partCount: 24, flags: 48, bytes: 56 };
const PART_BYTES = 16;
const PART = { start: 0, bytes: 8 };
const NAME_BYTES = 16;
const NAME = { family: 0, port: 2, ip: 4 };

const PARTS_AT = BURST * HEADER_BYTES;
const NAMES_AT = PARTS_AT + BURST * PART_BYTES;
const PACKETS_AT = NAMES_AT + BURST * NAME_BYTES;

/** A UDP client. Its address is formatted only on demand, because most responses do not depend on the client. */
class Client implements DatagramClient {
  readonly transport = 'udp';
  readonly ip: number;
  readonly port: number;

  constructor(ip: number, port: number) {
    this.ip = ip;
    this.port = port;
  }

  get address(): string {
    return formatIpv4(this.ip);
  }
}

/** Buffers for the packets of one burst, with the descriptors that the kernel needs. */
class Burst {
  readonly #start: bigint;
  readonly #memory: ArrayBuffer;
  readonly #view: DataView;
  readonly #packets: Uint8Array;

  constructor(pointerOf: (source: ArrayBuffer) => bigint) {
    const memory = new ArrayBuffer(PACKETS_AT + BURST * PACKET_BYTES);
    const view = new DataView(memory);
    this.#start = pointerOf(memory);
    this.#memory = memory;
    this.#view = view;
    this.#packets = new Uint8Array(memory, PACKETS_AT);
    const pointerTo = (at: number): bigint => this.#start + BigInt(at);
    for (let i = 0; i < BURST; i += 1) {
      const header = i * HEADER_BYTES;
      const part = PARTS_AT + i * PART_BYTES;
      const name = NAMES_AT + i * NAME_BYTES;
      view.setBigUint64(header + HEADER.name, pointerTo(name), true);
      view.setUint32(header + HEADER.nameBytes, NAME_BYTES, true);
      view.setBigUint64(header + HEADER.parts, pointerTo(part), true);
      view.setBigUint64(header + HEADER.partCount, 1n, true);
      view.setBigUint64(part + PART.start, pointerTo(PACKETS_AT + i * PACKET_BYTES), true);
      view.setUint32(part + PART.bytes, PACKET_BYTES, true);
      view.setUint16(name + NAME.family, AF_INET, true);
    }
  }

  /** The address of the headers from packet `first` on, for the kernel. */
  from(first: number): bigint {
    return first === 0 ? this.#start : this.#start + BigInt(first * HEADER_BYTES);
  }

  /** A received packet, valid until the next burst; undefined when it was longer than its buffer. */
  packet(i: number): Uint8Array | undefined {
    const header = i * HEADER_BYTES;
    if ((this.#view.getUint32(header + HEADER.flags, true) & MSG_TRUNC) !== 0) return undefined;
    return new Uint8Array(
      this.#memory,
      PACKETS_AT + i * PACKET_BYTES,
      this.#view.getUint32(header + HEADER.bytes, true),
    );
  }

  sender(i: number): Client {
    const name = NAMES_AT + i * NAME_BYTES;
    return new Client(this.#view.getUint32(name + NAME.ip), this.#view.getUint16(name + NAME.port));
  }

  put(i: number, packet: Uint8Array, { ip, port }: Client): void {
    const name = NAMES_AT + i * NAME_BYTES;
    this.#view.setUint32(name + NAME.ip, ip);
    this.#view.setUint16(name + NAME.port, port);
    this.#view.setUint32(PARTS_AT + i * PART_BYTES + PART.bytes, packet.length, true);
    this.#packets.set(packet, i * PACKET_BYTES);
  }
}

interface Kernel {
  functions: Record<'socket' | 'setsockopt' | 'bind' | 'close' | 'recvmmsg' | 'sendmmsg', ForeignFunction>;
  newBurst: () => Burst;
}

function loadKernel(): Kernel | undefined {
  const isKnown = process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch) && endianness() === 'LE';
  if (!isKnown) return undefined;
  try {
    const { dlopen, getRawPointer } = loadFfi();
    const burst = ['i32', 'pointer', 'u32', 'i32'];
    const { functions } = dlopen('libc.so.6', {
      socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
      setsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'u32'], return: 'i32' },
      bind: { arguments: ['i32', 'pointer', 'u32'], return: 'i32' },
      close: { arguments: ['i32'], return: 'i32' },
      recvmmsg: { arguments: [...burst, 'pointer'], return: 'i32' },
      sendmmsg: { arguments: burst, return: 'i32' },
    });
    return { functions: functions as Kernel['functions'], newBurst: () => new Burst(getRawPointer) };
  } catch {
    return undefined; // This Node build has no FFI, or the machine has a different libc.
  }
}

/** The libc functions, which are loaded only once. */
let kernel: Kernel | undefined | 'unknown' = 'unknown';

export interface UdpPacketServer {
  readonly port: number;
  close(): Promise<void>;
}

export interface UdpPacketServerOptions {
  host: string;
  port: number;
  isShared: boolean;
  /** The size of the kernel's receive buffer, which fills while this process is busy. */
  receiveBytes: number;
  handle: (message: Uint8Array, client: DatagramClient, answer: (reply: Uint8Array) => void) => void;
}

/**
 * Serves UDP packets in bursts. Returns undefined if that is not possible; the caller then uses Node's own socket,
 * which also reports any error.
 */
export function serveUdpBursts(options: UdpPacketServerOptions): UdpPacketServer | undefined {
  const { handle } = options;
  if (!isIPv4(options.host)) return undefined;
  if (kernel === 'unknown') kernel = loadKernel();
  if (kernel === undefined) return undefined;
  const { functions, newBurst } = kernel;
  const opened = openSocket(functions, options);
  if (opened === undefined) return undefined;
  const { fd, socket } = opened;
  const incoming = newBurst();
  const outgoing = newBurst();
  /** After the socket is closed, its descriptor number may belong to another file. */
  let isOpen = true;
  let isBurst = false;
  /**
   * The number of queued responses. They are sent at the end of the burst, or at the end of the event-loop turn if no
   * more bursts are read in it.
   */
  let waiting = 0;
  /** The time at which the first burst of this turn of the event loop was read. */
  let turnMs: number | undefined;

  const isTurnOver = (): boolean => turnMs !== undefined && performance.now() - turnMs > TURN_MS;

  function receive(): number {
    if (!isOpen) return 0;
    const count = Number(functions.recvmmsg(fd, incoming.from(0), BURST, MSG_DONTWAIT, 0n));
    if (count > 0 && turnMs === undefined) {
      turnMs = performance.now();
      setImmediate(endTurn);
    }
    return count;
  }

  function endTurn(): void {
    turnMs = undefined;
    flush();
  }

  function flush(): void {
    for (let at = 0; at < waiting && isOpen;) {
      const sent = Number(functions.sendmmsg(fd, outgoing.from(at), waiting - at, MSG_DONTWAIT));
      // A datagram that the kernel rejects is dropped like any lost packet; the client retries.
      at += Math.max(1, sent);
    }
    waiting = 0;
  }

  function take(message: Uint8Array, client: Client): void {
    handle(message, client, (reply) => {
      if (!isOpen) return;
      if (reply.length > PACKET_BYTES) {
        socket.send(Uint8Array.from(reply), client.port, client.address);
        return;
      }
      outgoing.put(waiting, reply, client);
      waiting += 1;
      if (!isBurst || waiting === BURST) flush();
    });
  }

  socket.on('message', (first, { address, port }) => {
    isBurst = true;
    // After the time budget is spent, Node still delivers some packets one by one in this turn. Their responses are
    // sent together.
    const isLast = isTurnOver();
    try {
      take(first, new Client(ipv4ToNumber(address), port));
      // A client often sends its next query right after a response, and polling here is faster than waiting for Node's
      // event.
      for (let count = BURST; count > 0 && !isTurnOver();) {
        count = receive();
        for (let i = 0; i < count; i += 1) {
          const message = incoming.packet(i);
          if (message) take(message, incoming.sender(i));
        }
        flush();
      }
    } finally {
      isBurst = false;
      if (!isLast) flush();
    }
  });
  return {
    port: socket.address().port,
    close() {
      isOpen = false;
      return new Promise((resolve) => void socket.close(() => resolve()));
    },
  };
}

/**
 * Creates and binds a socket through libc, and wraps it in a Node socket. Returns undefined if the kernel rejects it.
 */
function openSocket(
  functions: Kernel['functions'],
  options: UdpPacketServerOptions,
): { fd: number; socket: Socket } | undefined {
  const fd = Number(functions.socket(AF_INET, DATAGRAMS, 0));
  if (fd < 0) return undefined;
  const set = (option: number, value: number): boolean => {
    const bytes = Buffer.alloc(4);
    bytes.writeInt32LE(value);
    return functions.setsockopt(fd, SOL_SOCKET, option, bytes, bytes.length) === 0;
  };
  const name = Buffer.alloc(NAME_BYTES);
  name.writeUInt16LE(AF_INET, NAME.family);
  name.writeUInt16BE(options.port, NAME.port);
  name.writeUInt32BE(ipv4ToNumber(options.host), NAME.ip);
  if ((options.isShared && !set(SO_REUSEPORT, 1)) || functions.bind(fd, name, NAME_BYTES) !== 0) {
    functions.close(fd);
    return undefined;
  }
  const socket = createSocket('udp4');
  // An unreachable client is reported as a socket error.
  socket.on('error', () => undefined);
  socket.bind({ fd, exclusive: true });
  // Node sets SO_REUSEADDR, which would let other processes bind the same address.
  set(SO_REUSEADDR, 0);
  if (!set(SO_RCVBUFFORCE, options.receiveBytes)) socket.setRecvBufferSize(options.receiveBytes);
  return { fd, socket };
}
