/**
 * The channel between a node and a companion that it does not trust: length-prefixed frames on a socket pair. Node's
 * own IPC channel buffers without limit, throws in the parent for a malformed message, and accepts descriptors.
 * Read next: value-codec.ts (what a companion sends).
 */
import { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import { errorMessageOf } from '#src/base/errors.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import { NODE_CHANNEL_DESCRIPTOR } from './plan.ts';
import { decodeValue, encodeValue } from './value-codec.ts';

/** The variable that tells a companion that it has this channel, and the encoding of the node's messages. */
export const CHANNEL_ENCODING_VARIABLE = 'KONTIKI_CHANNEL';
/**
 * Set if the node reads the encoding of value-codec.ts. A node of release 0.5.0, which starts the new program after the
 * files were upgraded, expects its own encoding back.
 */
export const CHANNEL_VALUES_VARIABLE = 'KONTIKI_CHANNEL_VALUES';
/** `bytes` is V8's serialization format. */
export type ChannelEncoding = 'json' | 'bytes';

const MIB = 1024 * 1024;
/** The largest message from a companion: the proxy's metrics, or the result of a query. */
const MESSAGE_BYTES_MAX: Record<ChannelEncoding, number> = { json: 32 * MIB, bytes: 128 * MIB };
/** The most that the node queues for a companion that does not read. */
const UNREAD_BYTES_MAX = 256 * MIB;

const encode = (message: object, encoding: ChannelEncoding): Uint8Array =>
  encodeLengthPrefixedFrame(encoding === 'json' ? Buffer.from(JSON.stringify(message)) : serialize(message));

/** Opens the node's end, and returns the function that sends. After `broken`, nothing more is delivered. */
export function openChannelToCompanion(
  socket: Socket,
  encoding: ChannelEncoding,
  on: { message: (message: unknown) => void; broken: (why: string) => void },
): (message: object) => void {
  const frames = new LengthPrefixedFrameReader(MESSAGE_BYTES_MAX[encoding]);
  const fail = (why: string): void => {
    socket.destroy();
    on.broken(why);
  };
  socket.on('error', () => undefined); // The process has exited, which its `close` event reports.
  socket.on('data', (chunk: Buffer) => {
    try {
      for (const frame of frames.push(chunk)) on.message(decodeValue(frame));
    } catch (error) {
      fail(`it sent an invalid message: ${errorMessageOf(error)}`);
    }
  });
  return (message) => {
    if (!socket.writable) return;
    if (socket.writableLength > UNREAD_BYTES_MAX) fail(`it left ${UNREAD_BYTES_MAX / MIB} MiB of messages unread`);
    else socket.write(encode(message, encoding));
  };
}

/** A companion's end of the channel. */
export interface ParentChannel {
  readonly isConnected: boolean;
  /** Drops the message if the parent has gone. @throws Error if it is beyond the limits of value-codec.ts. */
  send(message: object): void;
  /** `handle` is a socket that came with the message. */
  listen(on: { message: (message: unknown, handle?: unknown) => void; disconnect: () => void }): void;
}

/**
 * Connects to the process that started this one; undefined if a user did. The proxy's workers, and companions of a node
 * that still runs an earlier release, have Node's IPC channel.
 */
export function connectToParent(): ParentChannel | undefined {
  if (process.send !== undefined) return process.connected ? ipcChannel() : undefined;
  const encoding = process.env[CHANNEL_ENCODING_VARIABLE];
  if (encoding !== 'json' && encoding !== 'bytes') return undefined;
  const isEarlierNode = process.env[CHANNEL_VALUES_VARIABLE] === undefined;
  const socket = new Socket({ fd: NODE_CHANNEL_DESCRIPTOR, readable: true, writable: true });
  socket.on('error', () => undefined); // The node has exited, and `close` follows.
  return {
    get isConnected() {
      return socket.writable;
    },
    send(message) {
      if (!socket.writable) return;
      socket.write(isEarlierNode ? encode(message, encoding) : encodeLengthPrefixedFrame(encodeValue(message)));
    },
    listen(on) {
      const frames = new LengthPrefixedFrameReader(Infinity);
      socket.on('data', (chunk: Buffer) => {
        for (const frame of frames.push(chunk))
          on.message(encoding === 'json' ? JSON.parse(new TextDecoder().decode(frame)) : deserialize(frame));
      });
      socket.once('close', on.disconnect);
    },
  };
}

const ipcChannel = (): ParentChannel => ({
  get isConnected() {
    return process.connected;
  },
  send(message) {
    // Without a callback, a send to a parent that is exiting would crash this process.
    if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
  },
  listen(on) {
    process.on('message', on.message).on('disconnect', on.disconnect);
  },
});
