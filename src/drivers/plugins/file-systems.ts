/**
 * Finds the file system that is mounted at a path from the kernel's mount table, since a call to a failed file system
 * may hang.
 */
import { readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';

/** The mount table is cached for this many milliseconds, so that lookups for many Pods share one read. */
const FRESH_MS = 250;

/**
 * Returns a function that identifies the file system at a path relative to `directory`. The identity is the device
 * number plus the mounted subtree. The kernel does not reuse a device number while a container still has the old file
 * system.
 */
export function createMountIdentityLookup(directory: string): (path: string) => string | undefined {
  let table = new Map<string, string>();
  let root = directory;
  let readMs = -Infinity;
  const read = (): void => {
    root = realpathSync(directory);
    table = mountTable(readFileSync('/proc/self/mountinfo', 'utf8'));
    readMs = performance.now();
  };
  return (path) => {
    // An unknown path triggers a new read, so that a mount made a moment ago is found.
    if (performance.now() - readMs > FRESH_MS || !table.has(join(root, path))) read();
    return table.get(join(root, path));
  };
}

/** Parses proc_pid_mountinfo(5) into a map keyed by mount point. Of stacked mounts, the last one counts. */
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
