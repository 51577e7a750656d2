/**
 * Simulates a power cut for programs that write real files. Only synced data survives, and only under names whose
 * directory was synced. The tracing affects the whole process, so a test file that uses it must be serial.
 */
import fs from 'node:fs';
import promises from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, join, resolve } from 'node:path';

export interface PowerTrace {
  /**
   * Simulates the power cut: a file that is not durable is left empty, as file systems leave a new file, or is removed.
   */
  cut(): void;
  end(): void;
}

/** Starts tracing all files under `root`. */
export function tracePower(root: string): PowerTrace {
  /** The synced content of each file, keyed by inode, so that it survives renames and links. */
  const synced = new Map<number, Buffer>();
  const durableNames = new Map<string, number>();
  const original = { open: promises.open };
  const inodeOf = (path: string): number => fs.statSync(path).ino;
  const noteSync = (path: string): void => {
    if (!fs.statSync(path).isDirectory()) {
      synced.set(inodeOf(path), fs.readFileSync(path));
      return;
    }
    for (const known of durableNames.keys()) if (dirname(known) === path) durableNames.delete(known);
    for (const name of fs.readdirSync(path)) durableNames.set(join(path, name), inodeOf(join(path, name)));
  };
  promises.open = async (path, ...rest) => {
    const handle = await original.open(path, ...rest);
    const full = resolve(String(path));
    for (const kind of ['sync', 'datasync'] as const) {
      const sync = handle[kind].bind(handle);
      handle[kind] = async () => {
        await sync();
        if (full.startsWith(root)) noteSync(full);
      };
    }
    return handle;
  };
  syncBuiltinESMExports();
  return {
    cut: () => {
      for (const entry of fs.readdirSync(root, { recursive: true, withFileTypes: true })) {
        const path = join(entry.parentPath, entry.name);
        if (!entry.isFile()) continue;
        const inode = durableNames.get(path);
        if (inode === undefined) fs.rmSync(path);
        else fs.writeFileSync(path, synced.get(inode) ?? '');
      }
    },
    end: () => {
      promises.open = original.open;
      syncBuiltinESMExports();
    },
  };
}
