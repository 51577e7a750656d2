/** The address of a Unix socket holds only a short path. */
import { open } from 'node:fs/promises';
import { basename, dirname } from 'node:path';

const SOCKET_PATH_MAX = 100;

/** A long path is reached through its open folder, which stays open as long as the process. */
export async function shortPath(path: string): Promise<string> {
  if (Buffer.byteLength(path) <= SOCKET_PATH_MAX) return path;
  const folder = dirname(path);
  const handle = folders.get(folder) ?? open(folder);
  folders.set(folder, handle);
  handle.catch(() => folders.delete(folder)); // The folder may exist at the next attempt.
  return `/proc/self/fd/${(await handle).fd}/${basename(path)}`;
}
const folders = new Map<string, ReturnType<typeof open>>();
