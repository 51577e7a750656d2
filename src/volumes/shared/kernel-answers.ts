/** Converts the file server's responses into responses for this machine's kernel. Pure. */
import { FUSE_OP, FUSE_OUT_HEADER_BYTES, type FuseRequest, readdirPlusEntries } from './protocol.ts';

export const NAME_CREATING_OPCODES: ReadonlySet<number> = new Set([
  FUSE_OP.SYMLINK,
  FUSE_OP.MKNOD,
  FUSE_OP.MKDIR,
  FUSE_OP.LINK,
  FUSE_OP.CREATE,
]);
/**
 * Sets the file handle to the number of the request that opened the file, which is unique within this mount. `at` is
 * the offset of fuse_open_out.
 */
export const assignFuseFileHandle = (answer: Buffer, at: number): void =>
  void answer.writeBigUInt64LE(answer.readBigUInt64LE(8), at);

/** Strips the fields that are meant only for this process. */
export function truncateFuseResponse(answer: Buffer, length: number): Buffer {
  if (answer.length <= length) return answer;
  answer.writeUInt32LE(length, 0);
  return answer.subarray(0, length);
}

/** Marks a response as uncacheable for the kernel, because no recall will arrive when it changes. */
export function disableKernelCaching(operation: number, answer: Buffer): void {
  // Zero the validity periods of the name and of its attributes.
  const forget = (entry: number): void => void answer.fill(0, entry + 16, entry + 32);
  if (operation === FUSE_OP.LOOKUP || NAME_CREATING_OPCODES.has(operation)) forget(FUSE_OUT_HEADER_BYTES);
  else if (operation === FUSE_OP.GETATTR || operation === FUSE_OP.SETATTR)
    answer.fill(0, FUSE_OUT_HEADER_BYTES, FUSE_OUT_HEADER_BYTES + 8);
  else if (operation === FUSE_OP.READDIRPLUS)
    for (const { at } of readdirPlusEntries(answer.subarray(FUSE_OUT_HEADER_BYTES))) forget(FUSE_OUT_HEADER_BYTES + at);
}

export function fuseWriteSuccessResponse({ body }: FuseRequest): Buffer {
  const answer = Buffer.alloc(8);
  body.copy(answer, 0, 16, 20);
  return answer;
}
