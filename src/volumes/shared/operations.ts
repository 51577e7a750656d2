/** What each FUSE operation changes and looks up, and which are not idempotent. Pure. */
import { ALONE_AT, ATTRIBUTES, CHANGES_NAMES, ENTRY, entriesIn, OP, OUT_HEAD, type Request, O } from './protocol.ts';

/** The FATTR_SIZE flag. */
const SETS_SIZE = 8;
/** The size of the response to OPEN, including the file's attributes. */
const OPENED_BYTES = 16 + ATTRIBUTES;

/** The operations whose retry must get the original response, because others may have changed the file in between. */
const ONCE: ReadonlySet<number> = new Set([
  ...CHANGES_NAMES,
  OP.OPEN,
  OP.RELEASE,
  OP.WRITE,
  OP.SETATTR,
  OP.FALLOCATE,
  OP.COPY_FILE_RANGE,
  OP.SETXATTR,
  OP.REMOVEXATTR,
  OP.SETLK,
  OP.SETLKW,
]);
export const isOnce = (operation: number): boolean => ONCE.has(operation);

/** Whether an operation may delete a file. */
export const removesName = (operation: number): boolean =>
  operation === OP.UNLINK || operation === OP.RENAME || operation === OP.RENAME2;

/** The operations that change what the home server records about a machine: its open files and its locks. */
export const CHANGES_SESSION: ReadonlySet<number> = new Set([
  OP.OPEN,
  OP.CREATE,
  OP.RELEASE,
  OP.FLUSH,
  OP.SETLK,
  OP.SETLKW,
]);

/**
 * Returns the form of a response that is kept for retries. It grants no write delegation and omits the content, which
 * the machine can reread.
 */
export function repeatable(operation: number, answer: Buffer): Buffer {
  const at = operation === OP.OPEN ? OUT_HEAD : operation === OP.CREATE ? OUT_HEAD + ENTRY : 0;
  if (at === 0 || answer.length === OUT_HEAD) return answer;
  const again = Buffer.from(answer.subarray(0, at + OPENED_BYTES));
  again.writeUInt32LE(0, at + ALONE_AT);
  again.writeUInt32LE(again.length, 0);
  return again;
}

/** Returns those of the files changed by a request whose content changes. */
export function writtenBy({ operation, body }: Request, changed: readonly bigint[]): readonly bigint[] {
  switch (operation) {
    case OP.WRITE:
    case OP.OPEN:
    case OP.FALLOCATE:
    case OP.COPY_FILE_RANGE:
      return changed;
    case OP.CREATE:
      return changed.slice(1);
    case OP.SETATTR:
      return (body.readUInt32LE(0) & SETS_SIZE) === 0 ? [] : changed;
    default:
      return [];
  }
}

/** Returns the files that a request has looked up by name. */
export function foundIn(operation: number, answer: Buffer): bigint[] {
  switch (operation) {
    case OP.LOOKUP:
    case OP.SYMLINK:
    case OP.MKNOD:
    case OP.MKDIR:
    case OP.LINK:
      return [answer.readBigUInt64LE(0)];
    case OP.READDIRPLUS:
      return [...entriesIn(answer)].map(({ node }) => node);
    default:
      return [];
  }
}

/** Returns the files whose attributes or content a request changes. */
export function changesOf({ operation, node, body }: Request): bigint[] {
  switch (operation) {
    case OP.SETATTR:
    case OP.WRITE:
    case OP.FALLOCATE:
    case OP.SETXATTR:
    case OP.REMOVEXATTR:
    case OP.SYMLINK:
    case OP.MKNOD:
    case OP.MKDIR:
    case OP.CREATE:
    case OP.UNLINK:
    case OP.RMDIR:
      return [node];
    case OP.OPEN:
      return (body.readUInt32LE(0) & O.TRUNC) === 0 ? [] : [node];
    case OP.RENAME:
    case OP.RENAME2:
    case OP.LINK:
      return [node, body.readBigUInt64LE(0)];
    case OP.COPY_FILE_RANGE:
      return [body.readBigUInt64LE(16)];
    default:
      return [];
  }
}
