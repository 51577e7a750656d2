/**
 * Maintains the file names that containers see in a volume whose files the node writes. They are symbolic links through
 * `..data`, so they all change atomically. If another volume of the Pod is mounted inside, its mount point is a real
 * directory or file instead: a link would put the mount into one version directory, and the next update would remove
 * both.
 */
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  type Stats,
  statSync,
  symlinkSync,
  truncateSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';

const DATA = '..data';

const looked = (path: string): Stats | undefined => lstatSync(path, { throwIfNoEntry: false });
const found = (path: string): Stats | undefined => statSync(path, { throwIfNoEntry: false });

/**
 * Updates the visible names of the volume at `root` to match `..data`. `below` holds the components of a path inside
 * the volume.
 */
export function syncVolumeDataLinks(root: string, below: readonly string[] = []): void {
  const at = join(root, ...below);
  const made = join(root, DATA, ...below);
  const names = new Set(found(made)?.isDirectory() ? readdirSync(made) : []);
  for (const name of names)
    if (looked(join(at, name)) === undefined)
      symlinkSync(join(...below.map(() => '..'), DATA, ...below, name), join(at, name));
  for (const entry of readdirSync(at, { withFileTypes: true })) {
    const { name } = entry;
    // Names that start with `..` are the version directories and the link to the current one.
    if (below.length === 0 && name.startsWith('..')) continue;
    if (entry.isDirectory()) syncVolumeDataLinks(root, [...below, name]);
    else if (entry.isFile()) copyInto(join(at, name), join(made, name));
    else if (!names.has(name)) rmSync(join(at, name), { force: true });
  }
}

/**
 * Updates a file that is a mount point in one container and is still read by other containers. It is overwritten in
 * place, because replacing it would detach the mount.
 */
function copyInto(file: string, source: string): void {
  const stats = found(source);
  if (!stats?.isFile()) {
    truncateSync(file);
    return;
  }
  writeFileSync(file, readFileSync(source));
  if (process.getuid?.() === 0) chownSync(file, stats.uid, stats.gid);
  chmodSync(file, stats.mode & 0o7777);
}

/** Creates a mount point at `path` inside the volume at `root`; an existing one is kept. */
export function makeMountPoint(root: string, path: string, kind: 'directory' | 'file'): void {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  for (const [index, name] of parts.entries()) {
    const below = parts.slice(0, index);
    const place = join(root, ...below, name);
    const wanted = index === parts.length - 1 ? kind : 'directory';
    const there = looked(place);
    if (there !== undefined && !there.isSymbolicLink()) continue;
    const shown = there && found(place);
    // The volume has a file where a directory is needed, or the reverse. The engine reports that.
    if (shown && shown.isDirectory() !== (wanted === 'directory')) return;
    if (there) unlinkSync(place);
    if (wanted === 'directory') mkdirSync(place, { mode: 0o755 });
    else writeFileSync(place, '');
    if (there) syncVolumeDataLinks(root, below);
  }
}
