/**
 * Binds a socket to an IPv4 address that this machine need not have yet (IP_FREEBIND, ip(7)). Node lacks that option, and the
 * sysctl `ip_nonlocal_bind` would change every program on the machine.
 */
import { closeSync } from 'node:fs';
import { type ForeignFunction, loadFfi } from './ffi.ts';

const AF_INET = 2;
const SOCKET_TYPES = { tcp: 1, udp: 2 };
const SOCK_CLOEXEC = 0x80000;
const SOL_IP = 0;
const IP_FREEBIND = 15;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const SOCKADDR_IN_BYTES = 16;

let libc: Record<string, ForeignFunction> | undefined;

/** Returns the descriptor of the bound socket. Throws if the port cannot be had. */
export function bindToAbsentAddress(protocol: 'tcp' | 'udp', ip: string, port: number): number {
  libc ??= loadFfi().dlopen(null, {
    socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    setsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'u32'], return: 'i32' },
    bind: { arguments: ['i32', 'pointer', 'u32'], return: 'i32' },
  }).functions;
  const fd = Number(libc['socket']!(AF_INET, SOCKET_TYPES[protocol] | SOCK_CLOEXEC, 0));
  if (fd < 0) throw new Error('no socket can be created');
  const on = Buffer.from(Int32Array.of(1).buffer);
  libc['setsockopt']!(fd, SOL_IP, IP_FREEBIND, on, on.length);
  if (protocol === 'tcp') libc['setsockopt']!(fd, SOL_SOCKET, SO_REUSEADDR, on, on.length);
  const address = Buffer.alloc(SOCKADDR_IN_BYTES);
  address.writeUInt16LE(AF_INET, 0);
  address.writeUInt16BE(port, 2);
  address.set(ip.split('.').map(Number), 4);
  if (libc['bind']!(fd, address, address.length) === 0) return fd;
  closeSync(fd);
  throw new Error('another program is using it, or the user of this node may not open it');
}
