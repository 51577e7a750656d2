/**
 * The visible names in a volume of written files: links through `..data`, which change all at once with it. If another volume
 * of the Pod is mounted inside, the mount point is a real directory or file instead: a link would lead the mount to a version
 * of the files that is removed with the next one, and the mount with it.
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

/** Brings what is seen of the volume at `root` in line with `..data`. `below`: the parts of a path inside it. */
export function showFiles(root: string, below: readonly string[] = []): void {
  const at = join(root, ...below);
  const made = join(root, DATA, ...below);
  const names = new Set(found(made)?.isDirectory() ? readdirSync(made) : []);
  for (const name of names)
    if (looked(join(at, name)) === undefined)
      symlinkSync(join(...below.map(() => '..'), DATA, ...below, name), join(at, name));
  for (const entry of readdirSync(at, { withFileTypes: true })) {
    const { name } = entry;
    // The directories of the versions, and the link to the current one.
    if (below.length === 0 && name.startsWith('..')) continue;
    if (entry.isDirectory()) showFiles(root, [...below, name]);
    else if (entry.isFile()) copyInto(join(at, name), join(made, name));
    else if (!names.has(name)) rmSync(join(at, name), { force: true });
  }
}

/**
 * A file that a container has something mounted over is still read by the others. It is written over and not replaced,
 * which would end the mount.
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

/** Makes a place for a mount at `path` inside the volume at `root`; an existing one stays. */
export function makeMountPoint(root: string, path: string, kind: 'directory' | 'file'): void {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  for (const [index, name] of parts.entries()) {
    const below = parts.slice(0, index);
    const place = join(root, ...below, name);
    const wanted = index === parts.length - 1 ? kind : 'directory';
    const there = looked(place);
    if (there !== undefined && !there.isSymbolicLink()) continue;
    const shown = there && found(place);
    // The volume has a file where a directory is wanted, or the reverse: the engine reports it.
    if (shown && shown.isDirectory() !== (wanted === 'directory')) return;
    if (there) unlinkSync(place);
    if (wanted === 'directory') mkdirSync(place, { mode: 0o755 });
    else writeFileSync(place, '');
    if (there) showFiles(root, below);
  }
}
