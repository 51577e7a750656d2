/** Calls libc functions that Node does not expose. Node's FFI module is experimental, so callers need a fallback. */
import { createRequire } from 'node:module';

export type ForeignFunction = (...args: unknown[]) => number | bigint;

interface Ffi {
  dlopen: (library: string | null, functions: object) => { functions: Record<string, ForeignFunction> };
  getRawPointer: (source: ArrayBuffer) => bigint;
  getInt32: (pointer: bigint, offset: number) => number;
}

/** Loads node:ffi. Throws if this Node build lacks it. */
export function loadFfi(): Ffi {
  // Suppresses Node's warning that node:ffi is experimental, since readers of a node's log cannot do anything about it.
  const { emitWarning } = process as { emitWarning: (this: void, ...args: unknown[]) => void };
  process.emitWarning = () => undefined;
  try {
    return createRequire(import.meta.url)('node:ffi') as Ffi;
  } finally {
    process.emitWarning = emitWarning;
  }
}
