/** Builds tar archives for images and containers. Timestamps are 0 by default, so that equal contents give equal bytes. */
import { createReadStream, lstatSync, readdirSync, readlinkSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { pack, type Pack } from 'tar-stream';

export type TarEntry = { metadata?: { uid: number; gid: number; mtime: Date } } & (
  | { path: string; type: 'file'; content: Uint8Array; mode?: number }
  /** A `copy` entry is read from this host while the archive is written. */
  | { path: string; type: 'copy'; source: string; mode?: number }
  | { path: string; type: 'link'; target: string }
  | { path: string; type: 'directory'; mode?: number }
);

/** Lists a file or a directory tree, to be unpacked at `path`. This user's files go to root. Sockets and pipes are left out. */
export function tarEntriesOfTree(source: string, path: string): TarEntry[] {
  const stats = lstatSync(source);
  const owner = stats.uid === process.getuid?.() && stats.uid !== 0 ? { uid: 0, gid: 0 } : stats;
  const common = { path, mode: stats.mode & 0o7777, metadata: { uid: owner.uid, gid: owner.gid, mtime: stats.mtime } };
  if (stats.isSymbolicLink()) return [{ ...common, type: 'link', target: readlinkSync(source) }];
  if (stats.isFile()) return [{ ...common, type: 'copy', source }];
  if (!stats.isDirectory()) return [];
  const below = readdirSync(source).flatMap((name) => tarEntriesOfTree(`${source}/${name}`, `${path}/${name}`));
  return [{ ...common, type: 'directory' }, ...below];
}

export function streamTarArchive(entries: TarEntry[]): AsyncIterable<Buffer> {
  const archive = pack();
  fill(archive, entries).then(
    () => archive.finalize(),
    (error: unknown) => archive.destroy(error as Error),
  );
  return archive as AsyncIterable<Buffer>;
}

const READ_AT_ONCE_BYTES = 256 * 1024;

async function fill(archive: Pack, entries: TarEntry[]): Promise<void> {
  for (const entry of entries) {
    const common = {
      name: entry.path,
      mtime: new Date(0),
      ...entry.metadata,
      mode: entry.type === 'link' ? 0o777 : (entry.mode ?? 0o755),
    };
    if (entry.type === 'copy') {
      const { size } = statSync(entry.source);
      // Small files are read at once, because a stream for each of thousands of small files takes ten times as long.
      if (size < READ_AT_ONCE_BYTES) {
        await add(archive, common, await readFile(entry.source));
        continue;
      }
      // A file that grows in the meantime, such as a log, is truncated to its initial size.
      const source = createReadStream(entry.source, { end: size - 1, highWaterMark: 1024 * 1024 });
      await pipeline(source, archive.entry({ ...common, size }));
    } else if (entry.type === 'file') await add(archive, common, Buffer.from(entry.content));
    else if (entry.type === 'directory') await add(archive, { ...common, name: `${entry.path}/`, type: 'directory' });
    else await add(archive, { ...common, type: 'symlink', linkname: entry.target });
  }
}

const add = (archive: Pack, header: Parameters<Pack['entry']>[0], content?: Buffer): Promise<void> =>
  new Promise((resolve, reject) => {
    const done = (error?: Error | null): void => (error ? reject(error) : resolve());
    if (content) archive.entry(header, content, done);
    else archive.entry(header, done);
  });

/** Builds a whole archive in memory. */
export async function buildTarArchive(entries: TarEntry[]): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(streamTarArchive(entries)));
}
