/**
 * The wire format of the messages in src/volumes/replication/messages.ts: length of the rest (u32), kind (u8), flags (u8),
 * length of the volume's id (u16), the id, the numbers (f64 each), then the data. All little endian.
 *
 * A process closes the link on an unknown kind, but ignores unknown flags. The kinds after `files` are therefore sent
 * only after a `hello` with the flag `wantsProof` has been answered, and the last two only to a copy that
 * `hasBlockChecksums`, so that releases without those kinds can share a volume with this one.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { DiskError, MessageFromVolumeCopy, MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';
import { takeBuffer } from '../buffer-pool.ts';

/** The maximum frame size, enough for the marks of a volume of 8 TiB. */
const FRAME_BYTES_MAX = 64 * 1024 * 1024;
const HEAD_BYTES = 8;

/** The message type whose payload only src/volumes/shared interprets. */
export const SHARED_FILES_MESSAGE_TYPE = 'files';
type FilesMessage = { type: typeof SHARED_FILES_MESSAGE_TYPE; data: Uint8Array };
export const isSharedFilesMessage = (message: AnyMessage): message is { type: string; data: Buffer } =>
  message.type === SHARED_FILES_MESSAGE_TYPE;

/**
 * A frame kind: a message type and its numeric fields. If a type has several kinds, a message is encoded as the last
 * kind for which it has all fields.
 */
type Kind = readonly [type: string, ...numbers: string[]];
const TO_COPY: readonly Kind[] = [
  ['hello', 'generation', 'session'],
  ['beat', 'generation', 'session', 'sentMs'],
  ['write', 'generation', 'session', 'id', 'mark', 'at', 'length'],
  ['read', 'generation', 'session', 'id', 'at', 'length'],
  ['flush', 'generation', 'session', 'id'],
  ['settle', 'generation', 'session', 'id', 'syncedMark', 'hot'],
  ['bye', 'generation', 'session', 'id'],
  [SHARED_FILES_MESSAGE_TYPE],
  ['settle', 'generation', 'session', 'id', 'syncedMark', 'hot', 'floor'],
  ['legacyChecksums', 'generation', 'session', 'id', 'at', 'length'],
  ['checksums', 'generation', 'session', 'id', 'at', 'length'],
  ['adopt', 'generation', 'session', 'id', 'at', 'length'],
];
const FROM_COPY: readonly Kind[] = [
  ['welcome', 'session', 'syncedMark', 'busyMs'],
  ['refused', 'generation'],
  ['beat', 'session', 'sentMs'],
  ['done', 'session', 'id'],
  ['damaged', 'session', 'region'],
  [SHARED_FILES_MESSAGE_TYPE],
  ['refused', 'generation', 'session'],
  ['welcome', 'session', 'syncedMark', 'busyMs', 'acknowledged', 'flushGeneration', 'flushId'],
  ['welcome', 'session', 'syncedMark', 'busyMs', 'acknowledged', 'flushGeneration', 'flushId', 'floor'],
];
const ERRORS: readonly DiskError[] = ['full', 'damaged', 'failed'];
/** The flag for a frame with data. The lowest two bits of the flags encode the error. */
const HAS_DATA = 4;
/** The other flags, by the type of the message. */
const FLAGS: Record<string, readonly (readonly [name: string, bit: number])[] | undefined> = {
  hello: [['wantsProof', 32]],
  write: [
    ['mayWait', 16],
    ['isLost', 32],
  ],
  done: [
    ['mayWait', 16],
    ['isUnverified', 32],
  ],
  legacyChecksums: [['isQuick', 32]],
  checksums: [['isQuick', 32]],
  welcome: [
    ['lost', 8],
    ['storesLostBlocks', 16],
    ['isMoved', 32],
    ['isRebooted', 64],
    ['hasBlockChecksums', 128],
  ],
};

interface AnyMessage {
  type: string;
  data?: Uint8Array;
  marks?: Float64Array;
  error?: DiskError;
}

/** A kind with everything that encoding it needs, since each request has several frames. */
interface Layout {
  kind: number;
  type: string;
  numbers: readonly string[];
  flags: readonly { name: string; bit: number }[];
}

interface Layouts {
  byKind: readonly Layout[];
  /** The layouts of each type, with the last kind first. */
  byType: ReadonlyMap<string, readonly Layout[]>;
}

function layoutsOf(kinds: readonly Kind[]): Layouts {
  const byKind = kinds.map(([type, ...numbers], kind) => ({
    kind,
    type,
    numbers,
    flags: (FLAGS[type] ?? []).map(([name, bit]) => ({ name, bit })),
  }));
  return { byKind, byType: Map.groupBy(byKind.toReversed(), ({ type }) => type) };
}

const LAYOUTS_TO_COPY = layoutsOf(TO_COPY);
const LAYOUTS_FROM_COPY = layoutsOf(FROM_COPY);

function encode({ byType }: Layouts, volume: string, message: AnyMessage): Uint8Array[] {
  const fields = message as unknown as Record<string, unknown>;
  const layouts = byType.get(message.type)!;
  const layout =
    layouts.length === 1
      ? layouts[0]!
      : layouts.find(({ numbers }) => numbers.every((name) => fields[name] !== undefined))!;
  const { marks } = message;
  const data = marks === undefined ? message.data : new Uint8Array(marks.buffer, marks.byteOffset, marks.byteLength);
  const id = Buffer.byteLength(volume);
  const head = Buffer.allocUnsafe(HEAD_BYTES + id + layout.numbers.length * 8);
  head.writeUInt32LE(head.length - 4 + (data?.length ?? 0), 0);
  head[4] = layout.kind;
  const error = message.error === undefined ? 0 : ERRORS.indexOf(message.error) + 1;
  let flags = error | (data === undefined ? 0 : HAS_DATA);
  for (const { name, bit } of layout.flags) if (fields[name] === true) flags |= bit;
  head[5] = flags;
  head.writeUInt16LE(id, 6);
  let at = HEAD_BYTES + head.write(volume, HEAD_BYTES);
  for (const name of layout.numbers) at = head.writeDoubleLE(fields[name] as number, at);
  return data === undefined ? [head] : [head, data];
}

function decode({ byKind }: Layouts, frame: Buffer): { volume: string; message: AnyMessage } {
  const layout = byKind[frame[0]!];
  const flags = frame[1]!;
  const numbersAt = HEAD_BYTES - 4 + frame.readUInt16LE(2);
  if (layout === undefined || frame.length < numbersAt + layout.numbers.length * 8)
    throw new KontikiError(
      'VOLUME_FRAME',
      `a message of another node's volumes cannot be read: kind ${frame[0]}`,
      'elsewhere',
    );
  const { type } = layout;
  const message: AnyMessage & Record<string, unknown> = { type };
  let at = numbersAt;
  for (const name of layout.numbers) {
    message[name] = frame.readDoubleLE(at);
    at += 8;
  }
  if (type === 'welcome') {
    // The bytes may be unaligned.
    message.marks = new Float64Array(Uint8Array.from(frame.subarray(at)).buffer);
  } else if ((flags & HAS_DATA) !== 0) message.data = frame.subarray(at);
  for (const { name, bit } of layout.flags) message[name] = (flags & bit) !== 0;
  if ((flags & 3) !== 0) message.error = ERRORS[(flags & 3) - 1]!;
  return { volume: frame.toString('utf8', HEAD_BYTES - 4, numbersAt), message };
}

export const encodeMessageToVolumeCopy = (volume: string, message: MessageToVolumeCopy | FilesMessage): Uint8Array[] =>
  encode(LAYOUTS_TO_COPY, volume, message);
export const encodeMessageFromVolumeCopy = (
  volume: string,
  message: MessageFromVolumeCopy | FilesMessage,
): Uint8Array[] => encode(LAYOUTS_FROM_COPY, volume, message);
export const decodeMessageToVolumeCopy = (frame: Buffer): { volume: string; message: MessageToVolumeCopy } =>
  decode(LAYOUTS_TO_COPY, frame) as { volume: string; message: MessageToVolumeCopy };
export const decodeMessageFromVolumeCopy = (frame: Buffer): { volume: string; message: MessageFromVolumeCopy } =>
  decode(LAYOUTS_FROM_COPY, frame) as { volume: string; message: MessageFromVolumeCopy };

/**
 * Splits a byte stream into frames, without their length prefix. A frame that spans several chunks has a buffer of the
 * pool to itself, which its receiver may release. The splitter returns `copied` if no frame is a view of the chunk.
 * @throws VOLUME_FRAME.
 */
export function createFrameSplitter(take: (frame: Buffer) => void): (chunk: Buffer) => 'copied' | undefined {
  const prefix = Buffer.alloc(4);
  /** The buffer that is being filled: the next length prefix, or its frame. */
  let target: Buffer = prefix;
  let filled = 0;
  return (chunk) => {
    let isShared = false;
    for (let at = 0; at < chunk.length;) {
      const count = chunk.copy(target, filled, at);
      at += count;
      filled += count;
      if (filled < target.length) break;
      const complete = target;
      target = prefix;
      filled = 0;
      if (complete !== prefix) {
        take(complete);
        continue;
      }
      const length = prefix.readUInt32LE(0);
      if (length > FRAME_BYTES_MAX)
        throw new KontikiError(
          'VOLUME_FRAME',
          `a message has ${length} bytes; at most ${FRAME_BYTES_MAX} are taken`,
          'never',
        );
      if (at + length > chunk.length) target = takeBuffer(length);
      else {
        isShared = true;
        take(chunk.subarray(at, (at += length)));
      }
    }
    return isShared ? undefined : 'copied';
  };
}
