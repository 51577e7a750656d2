/**
 * The handshake of a connection between two relays: a header that names the target Service, and a reply that says
 * whether it was reached.
 */
import type { Readable } from 'node:stream';

export interface RelayRequestHeader {
  /** NAMESPACE/NAME, or NAMESPACE/NAME/HOST for one endpoint of a headless Service. */
  service: string;
  port: number;
  /** The protocol; absent means TCP. */
  protocol?: 'UDP';
}

export const RELAY_REPLY_ACCEPTED = Buffer.from([1]);
export const RELAY_REPLY_REFUSED = Buffer.from([2]);

const LENGTH_BYTES = 2;
/** The size limit of a header. Namespace and name have at most 63 characters each. */
const HEAD_BYTES_MAX = 512;
const WAIT_MS = 5_000;

export function encodeRelayHeader(head: RelayRequestHeader): Buffer {
  const text = Buffer.from(JSON.stringify(head));
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt16BE(text.length);
  return Buffer.concat([length, text]);
}

/**
 * Reads the header. Returns undefined if the peer sent something else or timed out. Bytes after the header stay in the
 * stream.
 */
export async function readRelayHeader(stream: Readable): Promise<RelayRequestHeader | undefined> {
  const length = (await readBytes(stream, LENGTH_BYTES))?.readUInt16BE();
  if (length === undefined || length > HEAD_BYTES_MAX) return undefined;
  const text = await readBytes(stream, length);
  try {
    const { service, port, protocol } = JSON.parse(String(text)) as Partial<RelayRequestHeader>;
    if (typeof service !== 'string' || !Number.isInteger(port)) return undefined;
    return { service, port: port!, ...(protocol === 'UDP' ? { protocol } : {}) };
  } catch {
    return undefined;
  }
}

function readBytes(stream: Readable, count: number): Promise<Buffer | undefined> {
  return new Promise((resolve) => {
    const done = (bytes: Buffer | undefined): void => {
      clearTimeout(timer);
      stream.off('readable', tryRead).off('end', over).off('close', over);
      resolve(bytes);
    };
    const tryRead = (): void => {
      const bytes = stream.read(count) as Buffer | null;
      if (bytes !== null) done(bytes.length === count ? bytes : undefined);
    };
    const over = (): void => done(undefined);
    const timer = setTimeout(over, WAIT_MS);
    stream.on('readable', tryRead).on('end', over).on('close', over);
    tryRead();
  });
}
