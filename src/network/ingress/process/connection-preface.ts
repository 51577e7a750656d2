/** Reads the first bytes of a connection: the PROXY header, which names the client, and the server name of a TLS handshake. */
import type { Socket } from 'node:net';
import { parseTlsServerName } from './client-hello.ts';
import { parseProxyProtocolHeader, type ProxyProtocolHeader } from './proxy-protocol.ts';

/** The size limit for the PROXY header and the ClientHello together. A ClientHello fits into one TLS record. */
const BYTES_MAX = 20_000;
const MS_MAX = 30_000;

interface Opening {
  client: ProxyProtocolHeader['client'];
  /** The TLS server name; undefined if it was not requested. */
  serverName: string | undefined;
  /** The bytes after the PROXY header. */
  bytes: Buffer;
}

/**
 * Reads the preface of a connection and calls `done` at most once, with the socket paused. A connection with an invalid
 * preface is closed.
 */
export function readConnectionPreface(
  socket: Socket,
  wanted: { proxied: boolean; serverName: boolean },
  done: (opening: Opening) => void,
): void {
  let bytes: Buffer = Buffer.alloc(0);
  const late = setTimeout(() => socket.destroy(), MS_MAX);
  const stop = (): void => {
    clearTimeout(late);
    for (const [event, listener] of listeners) socket.off(event, listener);
  };
  const take = (chunk: Buffer): void => {
    bytes = bytes.length === 0 ? chunk : Buffer.concat([bytes, chunk]);
    const opening = openingOf(bytes, wanted);
    if (opening === 'more' && bytes.length < BYTES_MAX) return;
    stop();
    if (typeof opening === 'string') socket.destroy();
    else {
      socket.pause();
      done(opening);
    }
  };
  const close = (): void => {
    stop();
    socket.destroy();
  };
  const listeners: [string, (chunk: Buffer) => void][] = [
    ['data', take],
    ['end', close],
    ['close', close],
  ];
  for (const [event, listener] of listeners) socket.on(event, listener);
}

function openingOf(bytes: Buffer, wanted: { proxied: boolean; serverName: boolean }): Opening | 'more' | 'broken' {
  const proxied = wanted.proxied ? parseProxyProtocolHeader(bytes) : 'none';
  if (proxied === 'more' || proxied === 'broken') return proxied;
  const client = proxied === 'none' ? undefined : proxied.client;
  const rest = proxied === 'none' ? bytes : bytes.subarray(proxied.end);
  if (!wanted.serverName) return { client, serverName: undefined, bytes: rest };
  const hello = rest.length === 0 ? 'more' : parseTlsServerName(rest);
  return typeof hello === 'string' ? hello : { client, serverName: hello.name, bytes: rest };
}
