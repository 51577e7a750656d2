/**
 * Makes the root of a new volume what charts know from a `local-path` directory: empty, and writable for every user.
 * PostgreSQL, MySQL and Kafka refuse a folder with `lost+found`, and an image that does not run as root cannot write to
 * the root that mkfs leaves.
 */
import { runVolumeCommand } from '../commands.ts';

/**
 * The script decides by what it finds, and not by whether the volume was just formatted, so a crash at any point is
 * repaired by the next mount. A root that has files, or whose owner or mode a Pod has set, keeps its mode.
 *
 * A full run of e2fsck creates `lost+found` again, with one block where mkfs gives it four. That one is removed too,
 * unless it has files.
 */
const SCRIPT = `
  cd "$1"
  if [ -n "$(find . -maxdepth 0 -user 0 -group 0 '(' -perm 755 -o -perm 777 ')')" ] &&
     [ -z "$(find . -mindepth 1 ! -path ./lost+found -print -quit || echo unreadable)" ]; then
    chmod 777 .
    [ ! -d lost+found ] || rmdir lost+found
  elif [ -d lost+found ]; then
    find lost+found -maxdepth 0 -type d -empty -size 4096c -delete || true
  fi`;

/** Runs in a child process, because this process serves the requests that it causes. @throws VOLUME_COMMAND. */
export async function prepareRootFolder(path: string): Promise<void> {
  await runVolumeCommand('sh', ['-ec', SCRIPT, 'prepare-root', path]);
}
