/** Archives of folders for a release, piece by piece: a program with its Node has 240 MB. */
import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, createWriteStream, openSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { constants, createGzip, type ZlibOptions } from 'node:zlib';

/** The files have one age, so that the same sources make the same archive. */
const AGE = ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '--numeric-owner'];

/** How the parts of a release are compressed. By default zlib gives away pieces of 16 kB, which costs more than a quick build's packing itself. */
export const packing = (isQuick: boolean): ZlibOptions => ({
  level: isQuick ? constants.Z_NO_COMPRESSION : constants.Z_BEST_COMPRESSION,
  chunkSize: 1024 * 1024,
});

/** Writes what is in the folder to a new file, as `tar -c` does. */
export function tarFolder(folder: string, file: string): void {
  execFileSync('tar', ['-C', folder, ...AGE, '-cf', file, '.'], { stdio: 'inherit' });
}

/** The same as `tar -cz` does. The result is the hash of the file. */
export async function packFolder(folder: string, file: string, isQuick: boolean): Promise<string> {
  const tar = spawn('tar', ['-C', folder, ...AGE, '-cf', '-', '.'], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(tar, 'close');
  const hash = createHash('sha256');
  async function* noted(pieces: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
    for await (const piece of pieces) {
      hash.update(piece);
      yield piece;
    }
  }
  await pipeline(tar.stdout, createGzip(packing(isQuick)), noted, createWriteStream(file));
  const [code] = (await ended) as [number | null];
  if (code !== 0) throw new Error(`tar of ${folder} ended with ${code}`);
  return hash.digest('hex');
}

export function appendFiles(target: string, files: string[]): void {
  const descriptor = openSync(target, 'a');
  execFileSync('cat', files, { stdio: ['ignore', descriptor, 'inherit'] });
  closeSync(descriptor);
}
