/** Converts the home server's responses into responses for this machine's kernel. Pure. */
import { entriesIn, OP, OUT_HEAD, type Request } from './protocol.ts';

export const MAKES_NAMES: ReadonlySet<number> = new Set([OP.SYMLINK, OP.MKNOD, OP.MKDIR, OP.LINK, OP.CREATE]);
/**
 * Sets the file handle to the number of the request that opened the file, which is unique within this mount. `at` is
 * the offset of fuse_open_out.
 */
export const giveHandle = (answer: Buffer, at: number): void =>
  void answer.writeBigUInt64LE(answer.readBigUInt64LE(8), at);

/** Strips the fields that are meant only for this process. */
export function shortened(answer: Buffer, length: number): Buffer {
  if (answer.length <= length) return answer;
  answer.writeUInt32LE(length, 0);
  return answer.subarray(0, length);
}

/** Marks a response as uncacheable for the kernel, because no recall will arrive when it changes. */
export function askAgain(operation: number, answer: Buffer): void {
  // Zero the validity periods of the name and of its attributes.
  const forget = (entry: number): void => void answer.fill(0, entry + 16, entry + 32);
  if (operation === OP.LOOKUP || MAKES_NAMES.has(operation)) forget(OUT_HEAD);
  else if (operation === OP.GETATTR || operation === OP.SETATTR) answer.fill(0, OUT_HEAD, OUT_HEAD + 8);
  else if (operation === OP.READDIRPLUS)
    for (const { at } of entriesIn(answer.subarray(OUT_HEAD))) forget(OUT_HEAD + at);
}

export function writtenAll({ body }: Request): Buffer {
  const answer = Buffer.alloc(8);
  body.copy(answer, 0, 16, 20);
  return answer;
}
