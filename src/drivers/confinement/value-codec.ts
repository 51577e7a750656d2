/**
 * The encoding of a companion's messages to its node: JSON's values, and also bytes, bigints, NaN and the infinities.
 *
 * The node decodes as root what a taken-over process may have written. `v8.deserialize` and `JSON.parse` are native
 * code, in which a flaw corrupts memory, and both allocate before anything can be counted. This decoder is plain
 * JavaScript, the format has no references, and an array is only as long as the values that follow it.
 *
 *   value = tag byte, then   number: 8 bytes          array: count, values
 *                            string, bytes: length, content       object: count, pairs of string and value
 *
 * Lengths and counts have four bytes, big-endian.
 */
const TAG = {
  undefined: 0,
  null: 1,
  false: 2,
  true: 3,
  number: 4,
  bigint: 5,
  string: 6,
  bytes: 7,
  buffer: 8,
  array: 9,
  object: 10,
} as const;

/** Bounds the heap that one message takes, since a value of one byte can become an object of a hundred. */
export const MESSAGE_VALUES_MAX = 1_000_000;
const DEPTH_MAX = 200;
const BIGINT_CHARS_MAX = 100;
const FIRST_BYTES = 1024;

/** Counts the values of one message, the same way at both ends. */
function createValueCounter(): (depth: number) => void {
  let count = 0;
  return (depth) => {
    count += 1;
    if (count > MESSAGE_VALUES_MAX) throw new Error(`the message has more than ${MESSAGE_VALUES_MAX} values`);
    if (depth > DEPTH_MAX) throw new Error(`the message is nested deeper than ${DEPTH_MAX} levels`);
  };
}

/** Leaves out members that are undefined, as JSON does. @throws Error for a value that the node would refuse. */
export function encodeValue(message: unknown): Uint8Array {
  const count = createValueCounter();
  let out = Buffer.allocUnsafe(FIRST_BYTES);
  let at = 0;

  /** Writes a tag, and makes room for the `bytes` after it. */
  function begin(tag: number, bytes = 0): void {
    const needed = at + 1 + bytes;
    if (needed > out.length) out = Buffer.concat([out.subarray(0, at)], needed + out.length);
    out[at++] = tag;
  }

  function writeSized(tag: number, content: string | Uint8Array): void {
    const length = Buffer.byteLength(content);
    begin(tag, 4 + length);
    at = out.writeUInt32BE(length, at);
    if (typeof content === 'string') out.write(content, at);
    else out.set(content, at);
    at += length;
  }

  function writeCount(tag: number, length: number): void {
    begin(tag, 4);
    at = out.writeUInt32BE(length, at);
  }

  function write(value: unknown, depth: number): void {
    count(depth);
    if (value === undefined) begin(TAG.undefined);
    else if (value === null) begin(TAG.null);
    else if (typeof value === 'boolean') begin(value ? TAG.true : TAG.false);
    else if (typeof value === 'string') writeSized(TAG.string, value);
    else if (typeof value === 'bigint') writeSized(TAG.bigint, String(value));
    else if (value instanceof Uint8Array) writeSized(Buffer.isBuffer(value) ? TAG.buffer : TAG.bytes, value);
    else if (typeof value === 'number') {
      begin(TAG.number, 8);
      at = out.writeDoubleBE(value, at);
    } else if (Array.isArray(value)) {
      writeCount(TAG.array, value.length);
      for (const inner of value) write(inner, depth + 1);
    } else {
      const kind = Object.prototype.toString.call(value);
      if (kind !== '[object Object]') throw new Error(`a message cannot contain ${kind}`);
      const members = Object.entries(value).filter(([, inner]) => inner !== undefined);
      writeCount(TAG.object, members.length);
      for (const [name, inner] of members) {
        writeSized(TAG.string, name);
        write(inner, depth + 1);
      }
    }
  }

  write(message, 0);
  return out.subarray(0, at);
}

/** Bytes in the result are views of `frame`. @throws Error if the frame is not exactly one value within the limits. */
export function decodeValue(frame: Uint8Array): unknown {
  const bytes = Buffer.from(frame.buffer, frame.byteOffset, frame.length);
  const count = createValueCounter();
  let at = 0;

  /** Skips `length` bytes, and returns where they begin. */
  function take(length: number): number {
    if (length > bytes.length - at) throw new Error('the message ends within a value');
    at += length;
    return at - length;
  }

  const readLength = (): number => bytes.readUInt32BE(take(4));
  const readText = (): string => bytes.toString('utf8', take(readLength()), at);

  function readObject(depth: number): object {
    const object: Record<string, unknown> = {};
    for (let left = readLength(); left > 0; left -= 1) {
      if (bytes[take(1)] !== TAG.string) throw new Error('the name of a member is no string');
      const name = readText();
      const value = read(depth + 1);
      // An assignment to this name would replace the prototype.
      if (name === '__proto__')
        Object.defineProperty(object, name, { value, enumerable: true, writable: true, configurable: true });
      else object[name] = value;
    }
    return object;
  }

  function read(depth: number): unknown {
    count(depth);
    const tag = bytes.readUInt8(take(1));
    switch (tag) {
      case TAG.undefined:
        return undefined;
      case TAG.null:
        return null;
      case TAG.false:
      case TAG.true:
        return tag === TAG.true;
      case TAG.number:
        return bytes.readDoubleBE(take(8));
      case TAG.bigint: {
        const digits = readText();
        if (digits.length > BIGINT_CHARS_MAX) throw new Error(`an integer has more than ${BIGINT_CHARS_MAX} digits`);
        return BigInt(digits);
      }
      case TAG.string:
        return readText();
      case TAG.buffer:
        return bytes.subarray(take(readLength()), at);
      case TAG.bytes: {
        const length = readLength();
        return new Uint8Array(bytes.buffer, bytes.byteOffset + take(length), length);
      }
      case TAG.array: {
        const array: unknown[] = [];
        for (let left = readLength(); left > 0; left -= 1) array.push(read(depth + 1));
        return array;
      }
      case TAG.object:
        return readObject(depth);
      default:
        throw new Error(`a value has the unknown tag ${tag}`);
    }
  }

  const message = read(0);
  if (at < bytes.length) throw new Error('bytes follow the end of the message');
  return message;
}
