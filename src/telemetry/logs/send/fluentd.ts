/**
 * Sends log lines to Fluentd and Fluent Bit by the forward protocol, over TCP or TLS. The receiver acknowledges each
 * batch once it has stored the lines.
 */
import { randomUUID } from 'node:crypto';
import type { LookupFunction, Socket } from 'node:net';
import { hostname } from 'node:os';
import { errorMessageOf } from '#src/base/errors.ts';
import { openEgressConnection } from '#src/drivers/egress/egress.ts';
import { buildFluentdPing, checkFluentdPong } from '../forward/handshake.ts';
import {
  FluentdEventTime,
  encodeMsgpack,
  decodeMsgpack,
  type MsgpackInput,
  type MsgpackValue,
} from '../forward/msgpack.ts';
import type { LogDestination } from './outcome.ts';
import { type OutgoingLogLine, toFluentRecord } from './sent-line.ts';

export const FLUENTD_PORT_DEFAULT = 24_224;
/** The time to wait for a confirmation, as long as Fluentd itself waits. */
const ACK_MS_MAX = 190_000;
const CONNECT_MS_MAX = 10_000;

export interface FluentdTarget {
  host: string;
  port: number;
  isSecure: boolean;
  sharedKey?: string;
  tag: string;
  lookup: LookupFunction;
  ca?: string | undefined;
}

interface Link {
  socket: Socket;
  /** Returns the next value that the peer sends. Rejects when the connection closes. */
  next: (timeoutMs: number) => Promise<MsgpackValue>;
}

export function createFluentdDestination(target: FluentdTarget): LogDestination {
  let link: Link | undefined;

  async function opened(): Promise<Link> {
    if (link !== undefined && !link.socket.destroyed) return link;
    const made = await linkTo(target);
    link = made;
    if (target.sharedKey !== undefined) await greet(made, target.sharedKey);
    return made;
  }

  return {
    async send(lines) {
      try {
        const { socket, next } = await opened();
        const chunk = randomUUID();
        socket.write(encodeFluentdForwardMessage(target.tag, lines, chunk));
        const answer = await next(ACK_MS_MAX);
        const ack = answer instanceof Map ? answer.get('ack') : undefined;
        if (Buffer.isBuffer(ack) && ack.toString('utf8') === chunk) return { state: 'done' };
        throw new Error('it confirms something else than what was sent');
      } catch (error) {
        link?.socket.destroy();
        link = undefined;
        return { state: 'again', lines, why: errorMessageOf(error) };
      }
    },
    close: () => link?.socket.destroy(),
  };
}

export function encodeFluentdForwardMessage(tag: string, lines: readonly OutgoingLogLine[], chunk: string): Buffer {
  const events = lines.map((line): MsgpackInput => {
    const time = new FluentdEventTime(Math.floor(line.atUs / 1e6), (line.atUs % 1e6) * 1000);
    return [time, toFluentRecord(line) as Record<string, MsgpackInput>];
  });
  return encodeMsgpack([tag, events, { size: events.length, chunk }]);
}

async function greet({ socket, next }: Link, key: string): Promise<void> {
  const hello = await next(CONNECT_MS_MAX);
  if (!Array.isArray(hello)) throw new Error('it does not greet as a server with a shared key does');
  const salt = randomUUID();
  socket.write(buildFluentdPing(hello, { host: hostname(), salt, key }));
  const pong = await next(CONNECT_MS_MAX);
  const wrong = Array.isArray(pong) ? checkFluentdPong(pong, hello, { salt, key }) : 'it does not answer the greeting';
  if (wrong !== undefined) throw new Error(wrong);
}

async function linkTo({ host, port, isSecure, lookup, ca }: FluentdTarget): Promise<Link> {
  const tls = isSecure ? { authorityPem: ca } : undefined;
  const socket = await openEgressConnection({ host, port }, { tls, lookup, timeoutMs: CONNECT_MS_MAX });
  let rest = Buffer.alloc(0);
  const values: MsgpackValue[] = [];
  let waiting: PromiseWithResolvers<MsgpackValue> | undefined;
  let ended: Error | undefined;
  const end = (error: Error): void => {
    ended ??= error;
    waiting?.reject(ended);
    waiting = undefined;
  };
  socket.on('data', (part: Buffer) => {
    rest = Buffer.concat([rest, part]);
    try {
      for (let read = decodeMsgpack(rest); read.needed === undefined; read = decodeMsgpack(rest)) {
        rest = rest.subarray(read.end);
        values.push(read.value);
      }
    } catch (error) {
      socket.destroy(error as Error);
    }
    if (waiting === undefined || values.length === 0) return;
    waiting.resolve(values.shift() ?? null);
    waiting = undefined;
  });
  socket.on('error', end);
  socket.on('close', () => end(new Error('it closed the connection')));
  return {
    socket,
    async next(timeoutMs) {
      const [value] = values;
      if (value !== undefined) {
        values.shift();
        return value;
      }
      if (ended !== undefined) throw ended;
      const timer = setTimeout(() => socket.destroy(new Error(`no answer within ${timeoutMs / 1000} s`)), timeoutMs);
      waiting = Promise.withResolvers();
      try {
        return await waiting.promise;
      } finally {
        clearTimeout(timer);
      }
    },
  };
}
