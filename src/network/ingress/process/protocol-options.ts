/**
 * Every option of TCP, TLS and HTTP/2 that the proxy sets, with its reason. Node's defaults suit near and trusted peers,
 * so none is inherited unread. test/network/ingress/process/protocol-options.integration.test.ts reads them off the wire.
 */
import { constants } from 'node:crypto';
import type { ClientSessionOptions, ServerOptions } from 'node:http2';
import type { SetKeepAliveOptions } from 'node:net';
import { DEFAULT_CIPHERS, type SecureContextOptions } from 'node:tls';
import { HEAD_FIELDS_MAX } from '#src/network/ingress/head.ts';

const MIB = 1024 ** 2;

/**
 * Finds a vanished client after two minutes, where its WebSocket or passed-through connection could otherwise stay for an
 * hour. The probes span a minute, so that a phone survives a short gap in its coverage.
 */
export const TCP_KEEPALIVE: SetKeepAliveOptions = { enable: true, initialDelay: 60_000, interval: 15_000, count: 4 };

/** Forward secrecy and AEAD only (RFC 9325 §4.1, §4.2). The first three are those of TLS 1.3. */
const CIPHERS = [
  'TLS_AES_128_GCM_SHA256',
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':');

/** Whoever obtains a ticket key can read the TLS 1.2 sessions that it protected, so it is replaced (RFC 9325 §3.4). */
export const TICKET_KEY_MS = 3_600_000;
export const TLS_HANDSHAKE_MS_MAX = 10_000;
/** A handshake fails if the client offers none of these, so `http/1.0` is listed although it changes nothing. */
export const ALPN_PROTOCOLS = ['h2', 'http/1.1', 'http/1.0'];

/**
 * The options of a context with which a handshake begins. A context that is chosen later by server name contributes only
 * its certificates.
 */
export const tlsContextOptions = (wanted: { legacyCiphers: boolean; hasTickets: boolean }): SecureContextOptions => ({
  minVersion: 'TLSv1.2',
  ciphers: wanted.legacyCiphers ? DEFAULT_CIPHERS : CIPHERS,
  honorCipherOrder: true,
  sessionTimeout: TICKET_KEY_MS / 1000,
  // Renegotiation lets a client buy expensive handshakes cheaply.
  secureOptions: constants.SSL_OP_NO_RENEGOTIATION | (wanted.hasTickets ? 0 : constants.SSL_OP_NO_TICKET),
});

/**
 * The bytes of one body that may be in flight or wait in the proxy. One window per round trip is the most that a stream
 * carries: 160 Mbit/s at 50 ms.
 */
export const HTTP2_STREAM_WINDOW_BYTES = MIB;
/** The same for all streams of a connection. It limits no memory, since Node reopens it as soon as bytes arrive. */
export const HTTP2_CONNECTION_WINDOW_BYTES = 16 * MIB;

/**
 * Returns the stream window for a client that sends this many bodies at once on one connection. Together they may fill
 * about one connection window, so that many uploads slow their client down instead of filling the proxy's memory.
 */
export const http2WindowBytesFor = (uploads: number): number =>
  HTTP2_STREAM_WINDOW_BYTES / (uploads <= 16 ? 1 : uploads <= 64 ? 4 : 16);

const HTTP2_SESSION = {
  // Browsers send each cookie as a field of its own. Node's default of 128 would reset such a request.
  maxHeaderListPairs: 2 * HEAD_FIELDS_MAX,
  // In MB. Queued bodies count, and at Node's default of 10 a slow peer's further streams would be refused.
  maxSessionMemory: 64,
};

const HTTP2_SETTINGS = {
  initialWindowSize: HTTP2_STREAM_WINDOW_BYTES,
  // HTTP/2 counts 32 extra bytes for each field. A head that is too large gets 431 from the proxy's own check.
  maxHeaderListSize: 128 * 1024,
  enablePush: false,
};

/**
 * Disables Node's own limits on reset and rejected streams; http2.ts has one instead. At such a limit Node would end the
 * session, with all its other requests, even if the reset streams had already received a response.
 */
const NO_LIMIT = 2 ** 31;

export const HTTP2_FOR_CLIENTS: ServerOptions = {
  ...HTTP2_SESSION,
  maxSessionInvalidFrames: 100,
  streamResetBurst: NO_LIMIT,
  streamResetRate: NO_LIMIT,
  maxSessionRejectedStreams: NO_LIMIT,
  // Twice nginx's number, because Node briefly counts reset streams as open. A browser that leaves a page resets its
  // requests and sends the next ones at once, and on a slow line they arrive together.
  settings: { ...HTTP2_SETTINGS, maxConcurrentStreams: 256 },
};

export const HTTP2_FOR_PODS: ClientSessionOptions = { ...HTTP2_SESSION, settings: HTTP2_SETTINGS };
