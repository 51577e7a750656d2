/**
 * The load for `volumes.ts`. It reads and writes one folder sequentially, as a database would, and prints one figure
 * per kind of operation.
 */
import { execFileSync } from 'node:child_process';
import { closeSync, fdatasyncSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { join } from 'node:path';

const [folder = '.', ms = '1000', mb = '64'] = process.argv.slice(2);
const MB = 2 ** 20;
const BLOCK = 8192;
const bytes = Number(mb) * MB;
const large = Buffer.alloc(MB, 'kontiki');
const small = Buffer.alloc(BLOCK, 'volumes');

/** Repeats `work` for the configured time and returns the calls per second. */
function rate(work: (n: number) => void): number {
  const start = performance.now();
  let n = 0;
  while (performance.now() - start < Number(ms)) work(n++);
  return (n * 1000) / (performance.now() - start);
}

const path = join(folder, 'data');
const place = (): number => Math.floor(Math.random() * (bytes / BLOCK)) * BLOCK;
const start = performance.now();
const file = openSync(path, 'w+');
for (let at = 0; at < bytes; at += MB) writeSync(file, large, 0, MB, at);
fdatasyncSync(file);
const sequentialWrite = bytes / MB / ((performance.now() - start) / 1000);

const synced = (at: () => number): number =>
  rate(() => {
    writeSync(file, small, 0, BLOCK, at());
    fdatasyncSync(file);
  });
let end = bytes;
const syncedAppends = synced(() => (end += BLOCK) - BLOCK);
const syncedOverwrites = synced(place);
const randomWrite = (rate(() => void writeSync(file, small, 0, BLOCK, place())) * BLOCK) / MB;
fdatasyncSync(file);
const randomRead = (rate(() => void readSync(file, small, 0, BLOCK, place())) * BLOCK) / MB;
let at = 0;
const sequentialRead = rate(() => void readSync(file, large, 0, MB, (at = (at + MB) % bytes)));
closeSync(file);

// Bypasses the page cache, as for data that is larger than memory.
const direct = (block: string, count: number): number => {
  const begun = performance.now();
  execFileSync('dd', [`if=${path}`, 'of=/dev/null', 'iflag=direct', `bs=${block}`, `count=${count}`], {
    stdio: 'ignore',
  });
  return count / ((performance.now() - begun) / 1000);
};
const uncachedLarge = direct('1M', bytes / MB);
const uncachedSmall = direct('8k', 2000);
unlinkSync(path);
const figures = { syncedAppends, syncedOverwrites, sequentialWrite, randomWrite, sequentialRead, randomRead };
console.log(JSON.stringify({ ...figures, uncachedLarge, uncachedSmall }));
