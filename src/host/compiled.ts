/**
 * Runs a node's program as one script, with V8's code cache for the functions that an earlier node has called. Without
 * the cache V8 compiles each function at its first call, which slows down startup and a new leader's first moments.
 */
import { chmodSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { cachedDataVersionTag, setFlagsFromString } from 'node:v8';
import { constants, Script } from 'node:vm';
import { crc32 } from 'node:zlib';

/**
 * The size of the code cache's checksum. V8 checks only the length of cached code and not its bytes, so a damaged file
 * would crash the process.
 */
const CHECKSUM_BYTES = 4;

/**
 * Makes V8 keep the bytecode of functions that have not been called for a long time, because a follower that becomes
 * leader needs it at once. If set from the start, this flag would make Node recompile its own modules too.
 */
export const disableBytecodeFlushing = (): void => setFlagsFromString('--no-flush-bytecode');

/**
 * The path of the code cache that a release ships for its first start. It covers the functions that a server calls
 * while loading, and works on any CPU, since it is bytecode.
 */
export const shippedCodeCachePath = (file: string): string => `${file}.code`;

/** Saves the code cache for later nodes, unless it is already saved. */
export type SaveCodeCache = (write: (path: string, content: Uint8Array) => Promise<void>) => Promise<void>;

export interface CachedScript<Exports> {
  exports: Exports;
  keepCode: SaveCodeCache;
}

/**
 * Runs a bundled script with its code cache. `file` holds one expression: a function with the parameters of a CommonJS
 * module (.build/join.ts). Its content must never change, because V8 would run the cached code for any other text of
 * the same length.
 */
export function runWithCodeCache<Exports extends object>(file: string): CachedScript<Exports> {
  // V8 accepts only code that was cached by the same version with the same flags.
  const codeFile = `${file}.${cachedDataVersionTag().toString(16)}.code`;
  const kept = readCode(codeFile);
  const cachedData = kept ?? readCode(shippedCodeCachePath(file));
  const script = new Script(readFileSync(file, 'latin1'), {
    filename: file,
    ...(cachedData === undefined ? {} : { cachedData }),
    importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER,
  });
  const isKept = kept !== undefined && script.cachedDataRejected !== true;
  const module = { exports: {} as Exports };
  const run = script.runInThisContext() as (...given: unknown[]) => void;
  run.call(module.exports, module.exports, createRequire(file), module, file, dirname(file));
  return {
    exports: module.exports,
    async keepCode(write) {
      if (isKept) return;
      // The flag is reset, because V8 rejects cached code that was created under different flags than those at startup.
      setFlagsFromString('--flush-bytecode');
      const code = script.createCachedData();
      try {
        await write(codeFile, Buffer.concat([code, checksumOf(code)]));
        chmodSync(codeFile, 0o644);
      } catch {
        // A write error is ignored: the folder is read-only or the disk is full, and the next start just compiles
        // again.
      }
    },
  };
}

function checksumOf(code: Buffer): Buffer {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(code));
  return checksum;
}

/** Reads a code cache; undefined if the file is missing, unreadable for this user, or damaged. */
function readCode(path: string): Buffer | undefined {
  try {
    const content = readFileSync(path);
    const code = content.subarray(0, -CHECKSUM_BYTES);
    return checksumOf(code).equals(content.subarray(-CHECKSUM_BYTES)) ? code : undefined;
  } catch {
    return undefined;
  }
}
