/** Converts the home's responses into those for this machine's kernel. Pure. */
import { entriesIn, OP, OUT_HEAD, type Request } from './protocol.ts';

export const MAKES_NAMES: ReadonlySet<number> = new Set([OP.SYMLINK, OP.MKNOD, OP.MKDIR, OP.LINK, OP.CREATE]);
/** The number of the request that opened a file is its handle: no other open file of this mount has it. `at`: of fuse_open_out. */
export const giveHandle = (answer: Buffer, at: number): void =>
  void answer.writeBigUInt64LE(answer.readBigUInt64LE(8), at);

/** Strips the fields that are meant only for this process. */
export function shortened(answer: Buffer, length: number): Buffer {
  if (answer.length <= length) return answer;
  answer.writeUInt32LE(length, 0);
  return answer.subarray(0, length);
}

/** No recall will come when this changes, so the kernel must not cache it. */
export function askAgain(operation: number, answer: Buffer): void {
  // The validity of a name and of its attributes.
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
