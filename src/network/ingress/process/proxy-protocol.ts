/**
 * Parses the PROXY protocol, versions 1 and 2, with which a load balancer passes the client's address at the start of a
 * connection. Pure.
 */
import { isIP } from 'node:net';
import { RELAY_KEY_TLV_TYPE } from '#src/base/ports/relay.ts';

export interface ProxyProtocolHeader {
  /** The client's address; undefined if the load balancer connects on its own behalf, as for a health check. */
  client: { address: string; port: number } | undefined;
  /** The key by which an agent is known, if the header has one. */
  key?: Buffer;
  /** The address to which the client has connected. It is read only from a header with a key. */
  destination?: string;
  /** The index of the first byte after the header. */
  end: number;
}

const V1_START = Buffer.from('PROXY ');
const V1_BYTES_MAX = 107;
const V2_START = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const V2_HEAD_BYTES = 16;
const IPV4_TCP = 0x11;
const IPV6_TCP = 0x21;

/**
 * Parses a PROXY header. Returns 'none' if the connection starts with something else, and 'more' if more bytes are
 * needed to decide.
 */
export function parseProxyProtocolHeader(bytes: Buffer): ProxyProtocolHeader | 'none' | 'more' | 'broken' {
  for (const [start, read] of [
    [V1_START, readText],
    [V2_START, readBinary],
  ] as const) {
    const length = Math.min(start.length, bytes.length);
    if (start.compare(bytes, 0, length, 0, length) !== 0) continue;
    return length < start.length ? 'more' : read(bytes);
  }
  return 'none';
}

function readText(bytes: Buffer): ProxyProtocolHeader | 'more' | 'broken' {
  const end = bytes.subarray(0, V1_BYTES_MAX).indexOf('\r\n');
  if (end < 0) return bytes.length < V1_BYTES_MAX ? 'more' : 'broken';
  const [, family, address = '', , , port, ...rest] = bytes.toString('latin1', 0, end).split(' ');
  if (family === 'UNKNOWN') return { client: undefined, end: end + 2 };
  const isRight = (family === 'TCP4' && isIP(address) === 4) || (family === 'TCP6' && isIP(address) === 6);
  if (!isRight || rest.length > 0 || !isPort(port)) return 'broken';
  return { client: { address, port: Number(port) }, end: end + 2 };
}

const isPort = (text: string | undefined): boolean => /^\d{1,5}$/.test(text ?? '') && Number(text) < 65_536;

function readBinary(bytes: Buffer): ProxyProtocolHeader | 'more' | 'broken' {
  if (bytes.length < V2_HEAD_BYTES) return 'more';
  const command = bytes[12] ?? 0;
  const family = bytes[13];
  const length = bytes.readUInt16BE(14);
  if (command >> 4 !== 2 || (command & 15) > 1) return 'broken';
  const end = V2_HEAD_BYTES + length;
  if (bytes.length < end) return 'more';
  const isLocal = (command & 15) === 0;
  if (isLocal || (family !== IPV4_TCP && family !== IPV6_TCP)) return { client: undefined, end };
  const size = family === IPV4_TCP ? 4 : 16;
  if (length < 2 * size + 4) return 'broken';
  const addressAt = (at: number): string =>
    size === 4 ? bytes.subarray(at, at + 4).join('.') : ipv6Of(bytes.subarray(at, at + 16));
  const client = { address: addressAt(V2_HEAD_BYTES), port: bytes.readUInt16BE(V2_HEAD_BYTES + 2 * size + 2) };
  const key = keyIn(bytes.subarray(V2_HEAD_BYTES + 2 * size + 4, end));
  return key === undefined ? { client, end } : { client, key, destination: addressAt(V2_HEAD_BYTES + size), end };
}

/** An agent sends exactly one field after the addresses: its type, its length in two bytes, and the key. */
const keyIn = (fields: Buffer): Buffer | undefined =>
  fields.length > 3 && fields[0] === RELAY_KEY_TLV_TYPE && fields.readUInt16BE(1) === fields.length - 3
    ? fields.subarray(3)
    : undefined;

/** Returns the address in the usual short form, so that it equals addresses from other sources. */
function ipv6Of(bytes: Buffer): string {
  const groups = Array.from({ length: 8 }, (_, i) => bytes.readUInt16BE(i * 2).toString(16)).join(':');
  return new URL(`http://[${groups}]`).hostname.slice(1, -1);
}
