/** Works around the length limit of Unix socket paths. */
import { open } from 'node:fs/promises';
import { basename, dirname } from 'node:path';

const SOCKET_PATH_MAX = 100;

/**
 * Returns a path that fits into a socket address. A long path is reached through a descriptor of its folder, which
 * stays open until the process exits.
 */
export async function shortenSocketPath(path: string): Promise<string> {
  if (Buffer.byteLength(path) <= SOCKET_PATH_MAX) return path;
  const folder = dirname(path);
  const handle = folders.get(folder) ?? open(folder);
  folders.set(folder, handle);
  handle.catch(() => folders.delete(folder)); // A failure is not cached, because the folder may exist at the next attempt.
  return `/proc/self/fd/${(await handle).fd}/${basename(path)}`;
}
const folders = new Map<string, ReturnType<typeof open>>();
