/** What Kubernetes showed in each story, as `play.ts --record` saw it. */
import { readFileSync, writeFileSync } from 'node:fs';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import type { Recording } from './steps.ts';

const FILE = new URL('recordings.json.br', import.meta.url);

export const readRecordings = (): Record<string, Recording> =>
  JSON.parse(brotliDecompressSync(readFileSync(FILE)).toString()) as Record<string, Recording>;

/** Keeps the recordings of other stories. */
export function saveRecordings(recordings: Record<string, Recording>): void {
  writeFileSync(FILE, brotliCompressSync(JSON.stringify({ ...readRecordings(), ...recordings })));
}
