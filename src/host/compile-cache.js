/**
 * The directory of Node's compile cache. Node runs the code that it finds there, and its default directory is one that any user can
 * create first.
 * Plain JavaScript, because it is loaded before the cache is enabled, and must not load the TypeScript compiler.
 */
const { lstatSync, mkdirSync } = process.getBuiltinModule('node:fs');

const WRITABLE_BY_OTHERS = 0o022;

const userId = process.geteuid?.();

export const compileCachePath = () => `${process.getBuiltinModule('node:os').tmpdir()}/kontiki-compile-cache-${userId}`;

export function claimCompileCacheDirectory() {
  const path = compileCachePath();
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    const found = lstatSync(path);
    return found.isDirectory() && found.uid === userId && (found.mode & WRITABLE_BY_OTHERS) === 0 ? path : undefined;
  } catch {
    return undefined; // The program works without a cache, and only starts more slowly.
  }
}

export function enableOwnCompileCache() {
  // Node has already followed these variables.
  if (process.env.NODE_COMPILE_CACHE || process.env.NODE_DISABLE_COMPILE_CACHE) return;
  const directory = claimCompileCacheDirectory();
  if (directory !== undefined) process.getBuiltinModule('node:module').enableCompileCache(directory);
}
