/** Finds the file system that is mounted at a path in the kernel's table, since a call to a failed file system may hang. */
import { readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';

/** The table is read once for all Pods that ask within this many milliseconds. */
const FRESH_MS = 250;

/**
 * Paths are relative to `directory`. The name is the device with the mounted part of it. The kernel gives a device's number to no other
 * while a container still has the old file system.
 */
export function createFileSystems(directory: string): (path: string) => string | undefined {
  let table = new Map<string, string>();
  let root = directory;
  let readMs = -Infinity;
  const read = (): void => {
    root = realpathSync(directory);
    table = mountTable(readFileSync('/proc/self/mountinfo', 'utf8'));
    readMs = performance.now();
  };
  return (path) => {
    // A mount that was made a moment ago must be found.
    if (performance.now() - readMs > FRESH_MS || !table.has(join(root, path))) read();
    return table.get(join(root, path));
  };
}

/** By mount point; of mounts on top of each other the last one counts (proc_pid_mountinfo(5)). */
function mountTable(mountinfo: string): Map<string, string> {
  const unescaped = (text: string): string =>
    text.replaceAll(/\\(\d{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8)));
  return new Map(
    mountinfo.split('\n').map((line) => {
      const [, , device = '', part = '', path = ''] = line.split(' ');
      return [unescaped(path), device + part];
    }),
  );
}
