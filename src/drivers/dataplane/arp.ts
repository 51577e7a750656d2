/**
 * Gratuitous ARP: tells the neighbours of a machine that an address is at its link now, so that they need not wait until their
 * entry for the last holder ages. Node has no raw sockets: libc is called (node:ffi), or `arping` where that is not there.
 */
import { networkInterfaces } from 'node:os';
import { findProgram, run } from '../system/commands.ts';
import { loadFfi } from '../system/ffi.ts';

const AF_PACKET = 17;
const SOCK_RAW = 3;
const ETH_P_ARP = 0x0806;
/** struct sockaddr_ll */
const ADDRESS_BYTES = 20;

/** An ARP request of the address for itself, from its link to all. Pure. */
export function gratuitousArp(ip: string, mac: string): Buffer {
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

/** False when nothing here can say it; neighbours then learn it when their entries age. */
export async function announceToNeighbours(ip: string, device: string): Promise<boolean> {
  const mac = networkInterfaces()[device]?.find((one) => one.mac !== '00:00:00:00:00:00')?.mac;
  if (mac === undefined) return false;
  try {
    sendRaw(gratuitousArp(ip, mac), device);
    return true;
  } catch {
    // This Node has no FFI, or libc is another one.
    const arping = findProgram('arping');
    if (arping === undefined) return false;
    await run(arping, ['-U', '-c', '1', '-I', device, ip]).catch(() => ''); // arping exits with 1 when there is no answer.
    return true;
  }
}
