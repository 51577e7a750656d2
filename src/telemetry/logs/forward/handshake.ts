/**
 * The shared-key handshake of Fluentd's forward protocol: HELO from the server, PING from the client, PONG from the
 * server.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { encodeMsgpack, type MsgpackValue } from './msgpack.ts';

const digestOf = (...parts: (string | Uint8Array)[]): string => {
  const hash = createHash('sha512');
  for (const part of parts) hash.update(part);
  return hash.digest('hex');
};

const bytesOf = (value: MsgpackValue | undefined): Buffer => (Buffer.isBuffer(value) ? value : Buffer.alloc(0));

export const buildFluentdHelo = (nonce: Uint8Array): Buffer =>
  encodeMsgpack(['HELO', { nonce, auth: '', keepalive: true }]);

/**
 * Builds the client's PING in response to HELO. The salt is sent as a string, because some servers accept nothing else.
 */
export function buildFluentdPing(
  hello: MsgpackValue[],
  { host, salt, key }: { host: string; salt: string; key: string },
): Buffer {
  const options = hello[1];
  const nonce = bytesOf(options instanceof Map ? options.get('nonce') : undefined);
  return encodeMsgpack(['PING', host, salt, digestOf(salt, host, nonce, key), '', '']);
}

/** Verifies a PING and builds the server's PONG. */
export function buildFluentdPong(
  ping: MsgpackValue[],
  { host, nonce, key }: { host: string; nonce: Uint8Array; key: string },
): { isRight: boolean; answer: Buffer } {
  const [, client, salt, digest] = ping;
  const wanted = Buffer.from(digestOf(bytesOf(salt), bytesOf(client), nonce, key));
  const given = bytesOf(digest);
  const isRight = given.length === wanted.length && timingSafeEqual(given, wanted);
  const answer = isRight
    ? encodeMsgpack(['PONG', true, '', host, digestOf(bytesOf(salt), host, nonce, key)])
    : encodeMsgpack(['PONG', false, 'shared_key mismatch', '', '']);
  return { isRight, answer };
}

/** Returns the reason why the server's PONG is rejected, or undefined if it is valid. */
export function checkFluentdPong(
  pong: MsgpackValue[],
  hello: MsgpackValue[],
  { salt, key }: { salt: string; key: string },
): string | undefined {
  const [, isRight, reason, host, digest] = pong;
  if (isRight !== true) return `it refuses the key: ${bytesOf(reason).toString('utf8')}`;
  const options = hello[1];
  const nonce = bytesOf(options instanceof Map ? options.get('nonce') : undefined);
  const wanted = digestOf(salt, bytesOf(host), nonce, key);
  return bytesOf(digest).toString('utf8') === wanted ? undefined : 'it does not know the key itself';
}
