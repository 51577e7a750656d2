/** The states that Kubernetes reached in each scenario, as recorded by `play.ts --record`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import type { Recording } from './steps.ts';

const FILE = new URL('recordings.json.br', import.meta.url);

export const readRecordings = (): Record<string, Recording> =>
  JSON.parse(brotliDecompressSync(readFileSync(FILE)).toString()) as Record<string, Recording>;

/** Saves the given recordings and keeps those of all other scenarios. */
export function saveRecordings(recordings: Record<string, Recording>): void {
  writeFileSync(FILE, brotliCompressSync(JSON.stringify({ ...readRecordings(), ...recordings })));
}
