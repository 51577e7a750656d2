/**
 * The msgpack format of frames. A peer frame is an array of all messages from one event-loop turn; a bulk frame is one
 * stream message. Decoded bytes are views of the frame, so code that keeps them must copy them.
 *
 *   hello    ['h', {protocol, clusterId, node, incarnation, version, boots, runs}]
 *   message  ['m', channel, payload]
 *   request  ['q', id, method, payload]     reply ['r', id, payload]     refusal ['f', id, code, text, retry]
 *   ping     ['p', id]                      pong  ['o', id], with the time of day ['t', id, ms]
 *   stream   ['s', id, method, header]  open    ['a', id]  accepted  ['d', id, bytes]
 *            ['w', id, credit]          ['e', id] end      ['c', id, reason] cancelled
 */
import { Packr, RESET_BUFFER_MODE } from 'msgpackr';
import { KontikiError } from '#src/base/errors.ts';

export const WIRE_PROTOCOL_VERSION = 1;
export const WIRE_FRAME_BYTES_MAX = 8 * 1024 * 1024;
/** The maximum number of messages in one frame. Further messages go into the next frame. */
export const WIRE_FRAME_MESSAGES_MAX = 4096;
/** The maximum length of the list of run ids in a hello, in characters. */
const RUNS_LENGTH_MAX = 8192;

export interface PeerHello {
  protocol: number;
  clusterId: string;
  node: string;
  /** An id that is new at each start of the process. */
  incarnation: string;
  version: string;
  /** The number of times that a process has started on this data directory, including the current start. */
  boots?: number;
  /**
   * The run ids of the directory's most recent starts, oldest first and separated by spaces. This start is the last.
   */
  runs?: string;
  /**
   * Set if the sender understands a pong with the time of day. Earlier releases close the link when they receive such a
   * pong.
   */
  clocks?: true;
}

export type PeerMessage =
  | ['h', PeerHello]
  | ['m', string, unknown]
  | ['q', number, string, unknown]
  | ['r', number, unknown]
  | ['f', number, string, string, string]
  | ['p', number]
  | ['o', number]
  | ['t', number, number];

export type BulkMessage =
  | ['h', PeerHello]
  | ['s', number, string, unknown]
  | ['a', number]
  | ['d', number, Uint8Array]
  | ['w', number, number]
  | ['e', number]
  | ['c', number, string, string, string];

const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  int64AsType: 'number',
  variableMapSize: true,
  // Disable references between values. With cyclic or heavily shared values, a few hundred bytes could expand to
  // billions of items to visit.
  structuredClone: false,
});

/**
 * Encodes a frame. The bytes are valid only until the next call, because the encoder reuses one buffer; the transport
 * copies what it sends (ports/transport.ts).
 */
export function encodeWireFrame(messages: PeerMessage[] | BulkMessage): Uint8Array {
  return packr.pack(messages, RESET_BUFFER_MODE);
}

function broken(what: string): KontikiError {
  return new KontikiError('WIRE_FRAME', `a frame that is not of this protocol: ${what}`, 'never');
}

function decode(frame: Uint8Array): unknown {
  let values: unknown;
  try {
    // Avoid `unpack`: if bytes follow the value, its error message formats that value as JSON, which takes seconds for
    // a large frame.
    values = packr.unpackMultiple(frame);
  } catch (error) {
    throw new KontikiError('WIRE_FRAME', 'a frame that is not msgpack', 'never', error);
  }
  if (!Array.isArray(values) || values.length !== 1) throw broken('more than one value');
  return values[0];
}

/** Returns true if each element of a message has the type given by its letter in `shapes`. */
function fits(message: unknown, shapes: ReadonlyMap<unknown, string>): boolean {
  if (!Array.isArray(message)) return false;
  const shape = shapes.get(message[0]);
  if (shape === undefined || message.length !== shape.length + 1) return false;
  for (let i = 0; i < shape.length; i += 1) if (!isA(shape[i], message[i + 1])) return false;
  return true;
}

function isA(letter: string | undefined, value: unknown): boolean {
  switch (letter) {
    case 'n':
      return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
    case 's':
      return typeof value === 'string';
    case 'b':
      return value instanceof Uint8Array;
    case 'o':
      return typeof value === 'object' && value !== null;
    default:
      return true;
  }
}

/**
 * The element types of each message. These are Maps because a plain object inherits properties, so 'toString' would be
 * a valid message type.
 */
const PEER_SHAPES = new Map(Object.entries({ h: 'o', m: 's?', q: 'ns?', r: 'n?', f: 'nsss', p: 'n', o: 'n', t: 'nn' }));
const BULK_SHAPES = new Map(Object.entries({ h: 'o', s: 'ns?', a: 'n', d: 'nb', w: 'nn', e: 'n', c: 'nsss' }));

/** Decodes and validates a peer frame. @throws WIRE_FRAME. */
export function decodePeerFrame(frame: Uint8Array): PeerMessage[] {
  const messages = decode(frame);
  if (!Array.isArray(messages) || messages.length > WIRE_FRAME_MESSAGES_MAX) throw broken('not a list of messages');
  for (const message of messages) if (!fits(message, PEER_SHAPES)) throw broken('an unknown message');
  return messages as PeerMessage[];
}

/** Decodes and validates a bulk frame. @throws WIRE_FRAME. */
export function decodeBulkFrame(frame: Uint8Array): BulkMessage {
  const message = decode(frame);
  if (!fits(message, BULK_SHAPES)) throw broken('an unknown stream message');
  return message as BulkMessage;
}

/** Validates the fields of a hello. @throws WIRE_FRAME. */
export function validatePeerHello(value: unknown): PeerHello {
  const hello = value as Partial<PeerHello>;
  const texts = [hello.clusterId, hello.node, hello.incarnation, hello.version];
  const isBoots = hello.boots === undefined || isA('n', hello.boots);
  const isRuns = hello.runs === undefined || (typeof hello.runs === 'string' && hello.runs.length <= RUNS_LENGTH_MAX);
  if (typeof hello.protocol !== 'number' || !isBoots || !isRuns || texts.some((text) => typeof text !== 'string'))
    throw broken('a malformed hello');
  return hello as PeerHello;
}
