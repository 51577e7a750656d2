/**
 * Gratuitous ARP: notifies a machine's neighbours that an address has moved to its link, so that they need not wait for
 * their ARP entry to expire. Node has no raw sockets, so this calls libc through node:ffi, or runs `arping` where FFI
 * is unavailable.
 */
import { networkInterfaces } from 'node:os';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { loadFfi } from '../system/ffi.ts';

const AF_PACKET = 17;
const SOCK_RAW = 3;
const ETH_P_ARP = 0x0806;
/** The size of struct sockaddr_ll. */
const ADDRESS_BYTES = 20;

/** Builds a gratuitous ARP frame: a broadcast request from an address for itself. Pure. */
export function buildGratuitousArp(ip: string, mac: string): Buffer {
  const link = Buffer.from(mac.replaceAll(':', ''), 'hex');
  const address = Buffer.from(ip.split('.').map(Number));
  const all = Buffer.alloc(6, 0xff);
  const head = Buffer.from([0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1]);
  return Buffer.concat([all, link, head, link, address, Buffer.alloc(6), address]);
}

function sendRaw(frame: Buffer, device: string): void {
  const ffi = loadFfi();
  const { functions } = ffi.dlopen('libc.so.6', {
    socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    sendto: { arguments: ['i32', 'pointer', 'u64', 'i32', 'pointer', 'i32'], return: 'i64' },
    if_nametoindex: { arguments: ['pointer'], return: 'u32' },
    close: { arguments: ['i32'], return: 'i32' },
  });
  const protocol = ((ETH_P_ARP & 0xff) << 8) | (ETH_P_ARP >> 8);
  const to = Buffer.alloc(ADDRESS_BYTES);
  to.writeUInt16LE(AF_PACKET, 0);
  to.writeUInt16BE(ETH_P_ARP, 2);
  to.writeUInt32LE(Number(functions['if_nametoindex']!(Buffer.from(`${device}\0`))), 4);
  to.writeUInt8(6, 11);
  to.fill(0xff, 12, 18);
  const socket = Number(functions['socket']!(AF_PACKET, SOCK_RAW, protocol));
  if (socket < 0) throw new Error('no raw socket');
  const sent = Number(functions['sendto']!(socket, frame, BigInt(frame.length), 0, to, ADDRESS_BYTES));
  functions['close']!(socket);
  if (sent !== frame.length) throw new Error('not sent');
}

/**
 * Sends a gratuitous ARP. Returns false if this machine has no way to send one; neighbours then learn the address when
 * their entries expire.
 */
export async function announceToNeighbours(ip: string, device: string): Promise<boolean> {
  const mac = networkInterfaces()[device]?.find((one) => one.mac !== '00:00:00:00:00:00')?.mac;
  if (mac === undefined) return false;
  try {
    sendRaw(buildGratuitousArp(ip, mac), device);
    return true;
  } catch {
    // This Node build has no FFI, or the machine has a different libc.
    const arping = findProgram('arping');
    if (arping === undefined) return false;
    await runSystemCommand(arping, ['-U', '-c', '1', '-I', device, ip]).catch(() => ''); // arping exits with 1 when there is no answer.
    return true;
  }
}
