/**
 * Runs the program of a node as one script, with the compiled code of the functions that an earlier node has called. Without it
 * V8 compiles each function at its first call, which slows down a start, and a new leader in its first moments.
 */
import { chmodSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { cachedDataVersionTag, setFlagsFromString } from 'node:v8';
import { constants, Script } from 'node:vm';
import { crc32 } from 'node:zlib';

/** V8 checks the length of the compiled code and not its bytes: a damaged file would end the process. */
const CHECKSUM_BYTES = 4;

/**
 * From now on V8 keeps the code of functions that are not called for long: a follower that has to lead needs it at once. Set from
 * the start, this makes Node compile its own modules, too.
 */
export const keepUnusedCode = (): void => setFlagsFromString('--no-flush-bytecode');

/**
 * The code that a released program brings with it, for its first start: that of the functions which a server calls while it loads. V8
 * takes it on each processor, since it is no machine code.
 */
export const broughtCode = (file: string): string => `${file}.code`;

/** Saves the compiled code for later nodes, unless it is saved already. */
export type KeepCode = (write: (path: string, content: Uint8Array) => Promise<void>) => Promise<void>;

export interface Compiled<Exports> {
  exports: Exports;
  keepCode: KeepCode;
}

/**
 * `file` holds one expression: a function with the parameters of a CommonJS module (.build/join.ts). Its content must never change,
 * because V8 would run saved code for another text of the same length.
 */
export function runCompiled<Exports extends object>(file: string): Compiled<Exports> {
  // V8 takes only code that was made by its own version with the same flags.
  const codeFile = `${file}.${cachedDataVersionTag().toString(16)}.code`;
  const kept = readCode(codeFile);
  const cachedData = kept ?? readCode(broughtCode(file));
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
      // V8 refuses compiled code that was made under other settings than those of a start.
      setFlagsFromString('--flush-bytecode');
      const code = script.createCachedData();
      try {
        await write(codeFile, Buffer.concat([code, checksumOf(code)]));
        chmodSync(codeFile, 0o644);
      } catch {
        // The folder is read-only or the disk is full: the next start compiles again.
      }
    },
  };
}

function checksumOf(code: Buffer): Buffer {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(code));
  return checksum;
}

/** Undefined when the file is missing, unreadable for this user, or damaged. */
function readCode(path: string): Buffer | undefined {
  try {
    const content = readFileSync(path);
    const code = content.subarray(0, -CHECKSUM_BYTES);
    return checksumOf(code).equals(content.subarray(-CHECKSUM_BYTES)) ? code : undefined;
  } catch {
    return undefined;
  }
}
