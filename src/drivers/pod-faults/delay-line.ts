/**
 * The process that delays one Pod's packets; delay.ts says how they get here. fault-process.ts has its protocol.
 * Node has no packet sockets, so it calls libc. It has nothing else to do, and blocks.
 */
import { writeSync } from 'node:fs';
import { BlockList } from 'node:net';
import type { FaultHost } from '#src/base/fault-request.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PacketDelay } from '#src/base/ports/pod-fault-tools.ts';
import { loadFfi } from '../system/ffi.ts';

const AF_PACKET = 17;
const SOCK_RAW = 3;
const ETH_P_ALL = 3;
const SOL_SOCKET = 1;
const SO_RCVBUF = 8;
const SO_RCVBUFFORCE = 33;
const SOL_PACKET = 263;
/**
 * With this option each frame comes and goes behind a struct virtio_net_hdr. A virtual link carries frames of 64 KiB
 * whose checksums are not filled in yet. The header says so, and without it the Pod would drop them as damaged.
 */
const PACKET_VNET_HDR = 15;
const VNET_HEADER_BYTES = 10;
const ETHERNET_HEADER_BYTES = 14;
/** TCP and UDP. */
const PROTOCOLS_WITH_PORTS = [6, 17];
const MSG_DONTWAIT = 0x40;
const POLLIN = 1;
/** The sizes of struct sockaddr_ll and struct pollfd. */
const ADDRESS_BYTES = 20;
const POLL_ENTRY_BYTES = 8;
const FRAME_BYTES_MAX = 128 * 1024;
const SOCKET_BUFFER_BYTES = 8 * 1024 * 1024;
/** Further frames are dropped, as by a router whose queue is full. TCP's windows stay far below this. */
const HELD_BYTES_MAX = 64 * 1024 * 1024;
/** Frames that are due must not wait behind an endless burst of new ones. */
const FRAMES_PER_TURN_MAX = 256;

type DelayOrder = PacketDelay & { linkIndex: number; heldMac: string; podMac: string };

interface PacketSocket {
  /** Waits for a frame, or for the end of the standard input, which it returns. -1 waits without a limit. */
  wait(timeoutMs: number): { isInputClosed: boolean };
  /** The next frame with its header, valid until the next call. */
  receive(): Buffer | undefined;
  send(frame: Buffer): void;
}

function openPacketSocket(linkIndex: number): PacketSocket {
  const { functions: libc } = loadFfi().dlopen(null, {
    socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    setsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'u32'], return: 'i32' },
    bind: { arguments: ['i32', 'pointer', 'u32'], return: 'i32' },
    poll: { arguments: ['pointer', 'u64', 'i32'], return: 'i32' },
    recv: { arguments: ['i32', 'pointer', 'u64', 'i32'], return: 'i64' },
    send: { arguments: ['i32', 'pointer', 'u64', 'i32'], return: 'i64' },
  });
  // With the protocol 0 it receives nothing until it is bound, and so no frame of another link.
  const socket = Number(libc['socket']!(AF_PACKET, SOCK_RAW, 0));
  if (socket < 0) throw new Error('it cannot open a packet socket, which needs the capability NET_RAW');
  const setOption = (level: number, name: number, value: number): boolean =>
    libc['setsockopt']!(socket, level, name, Buffer.from(Int32Array.of(value).buffer), 4) === 0;
  if (!setOption(SOL_SOCKET, SO_RCVBUFFORCE, SOCKET_BUFFER_BYTES))
    setOption(SOL_SOCKET, SO_RCVBUF, SOCKET_BUFFER_BYTES);
  const address = Buffer.alloc(ADDRESS_BYTES);
  address.writeUInt16LE(AF_PACKET, 0);
  address.writeUInt16BE(ETH_P_ALL, 2);
  address.writeUInt32LE(linkIndex, 4);
  if (!setOption(SOL_PACKET, PACKET_VNET_HDR, 1) || libc['bind']!(socket, address, ADDRESS_BYTES) !== 0)
    throw new Error("it cannot listen on the Pod's link");
  const polled = Buffer.alloc(2 * POLL_ENTRY_BYTES);
  for (const [at, descriptor] of [0, socket].entries()) {
    polled.writeInt32LE(descriptor, at * POLL_ENTRY_BYTES);
    polled.writeInt16LE(POLLIN, at * POLL_ENTRY_BYTES + 4);
  }
  const buffer = Buffer.alloc(FRAME_BYTES_MAX);
  return {
    wait(timeoutMs) {
      // Nothing is ever written to the input, so any event of it is its end.
      return { isInputClosed: Number(libc['poll']!(polled, 2n, timeoutMs)) > 0 && polled.readInt16LE(6) !== 0 };
    },
    receive() {
      const bytes = Number(libc['recv']!(socket, buffer, BigInt(buffer.length), MSG_DONTWAIT));
      return bytes > 0 ? buffer.subarray(0, bytes) : undefined;
    },
    // A frame that cannot be sent is lost, as when the Pod's link has been removed.
    send: (frame) => void libc['send']!(socket, frame, BigInt(frame.length), 0),
  };
}

/** Returns the number of frames that it has held. */
function delayFrames(socket: PacketSocket, order: DelayOrder): number {
  const { byMs, jitterMs = 0, only = [], hosts = [], share = 1, damage } = order;
  const heldMac = macOf(order.heldMac);
  const podMac = macOf(order.podMac);
  const isMeant = senderFilterOf([...only.map((host) => ({ host })), ...hosts]);
  const held: { dueMs: number; frame: Buffer }[] = [];
  let heldBytes = 0;
  let count = 0;
  for (let isOver = false; !isOver;) {
    const waitMs = held[0] === undefined ? -1 : Math.max(0, Math.ceil(held[0].dueMs - performance.now()));
    isOver = socket.wait(waitMs).isInputClosed;
    for (let taken = 0; taken < FRAMES_PER_TURN_MAX; taken += 1) {
      const seen = socket.receive();
      if (seen === undefined) break;
      // The socket also sees what the Pod sends.
      const isHeld = heldMac.equals(seen.subarray(VNET_HEADER_BYTES, VNET_HEADER_BYTES + heldMac.length));
      if (!isHeld || heldBytes + seen.length > HELD_BYTES_MAX) continue;
      const frame = Buffer.from(seen);
      podMac.copy(frame, VNET_HEADER_BYTES);
      if (!isMeant(frame) || Math.random() >= share) {
        socket.send(frame);
        continue;
      }
      if (damage === 'duplicate') socket.send(frame);
      if (damage === 'corrupt') corruptFrame(frame);
      // With jitter a frame can overtake another, as with netem. Keeping their order would raise the mean delay.
      const dueMs = performance.now() + byMs + jitterMs * (2 * Math.random() - 1);
      held.splice(held.findLastIndex((one) => one.dueMs <= dueMs) + 1, 0, { dueMs, frame });
      heldBytes += frame.length;
      count += 1;
    }
    const nowMs = isOver ? Infinity : performance.now();
    const firstKept = held.findIndex(({ dueMs }) => dueMs > nowMs);
    for (const { frame } of held.splice(0, firstKept < 0 ? held.length : firstKept)) {
      socket.send(frame);
      heldBytes -= frame.length;
    }
  }
  return count;
}

/** The header is cleared, or the Pod would trust the frame without a checksum, which it never does behind a real link. */
function corruptFrame(frame: Buffer): void {
  frame.fill(0, 0, VNET_HEADER_BYTES);
  frame[frame.length - 1]! ^= 1;
}

function senderFilterOf(senders: readonly FaultHost[]): (frame: Buffer) => boolean {
  if (senders.length === 0) return () => true;
  const byPort = new Map<number | undefined, BlockList>();
  for (const { host, port } of senders) {
    const [address = '', length] = host.split('/');
    const [family, bits] = address.includes(':') ? (['ipv6', 128] as const) : (['ipv4', 32] as const);
    byPort.getOrInsertComputed(port, () => new BlockList()).addSubnet(address, Number(length ?? bits), family);
  }
  return (frame) => {
    const { address, family, port } = senderOf(frame.subarray(VNET_HEADER_BYTES + ETHERNET_HEADER_BYTES));
    return [undefined, port].some((one) => byPort.get(one)?.check(address, family));
  };
}

/** The source is at byte 12 of an IPv4 header, and at byte 8 of an IPv6 header. TCP and UDP begin with the source's port. */
function senderOf(packet: Buffer): { address: string; family: 'ipv4' | 'ipv6'; port: number | undefined } {
  const portAt = (at: number, protocol = 0): number | undefined =>
    PROTOCOLS_WITH_PORTS.includes(protocol) && packet.length >= at + 2 ? packet.readUInt16BE(at) : undefined;
  const first = packet[0] ?? 0;
  if (first >> 4 === 4)
    return { address: packet.subarray(12, 16).join('.'), family: 'ipv4', port: portAt(4 * (first & 15), packet[9]) };
  const address = packet.toString('hex', 8, 24).replaceAll(/.{4}(?!$)/g, '$&:');
  return { address, family: 'ipv6', port: portAt(40, packet[6]) };
}

const macOf = (text = ''): Buffer => Buffer.from(text.replaceAll(':', ''), 'hex');

try {
  const order = JSON.parse(process.argv[2]!) as DelayOrder;
  const socket = openPacketSocket(order.linkIndex);
  writeSync(1, '"listening"\n');
  writeSync(1, `${JSON.stringify({ count: delayFrames(socket, order) })}\n`);
} catch (error) {
  writeSync(2, errorMessageOf(error));
  process.exitCode = 1;
}
