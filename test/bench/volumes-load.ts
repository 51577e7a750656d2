/** The load for `volumes.ts`. It runs one kind of work in a folder, as a database would, and prints its rate. */
import { execFileSync } from 'node:child_process';
import { closeSync, fdatasyncSync, fstatSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';

const [work = '', folder = '.', ms = '1000', mb = '64'] = process.argv.slice(2);
const MB = 2 ** 20;
const BLOCK = 4096;
/** Small writes and reads stay within the first 64 MB, like a database's hot pages. */
const HOT_BLOCKS = (64 * MB) / BLOCK;
const READS = 4000;
const path = join(folder, 'data');
const small = Buffer.alloc(BLOCK, 'volumes');

/** Returns how many of these units per second `run` gets done. It returns their number. */
function rateOf(run: (startMs: number) => number): number {
  const startMs = performance.now();
  return (run(startMs) * 1000) / (performance.now() - startMs);
}

const syncedWrites = (file: number, at: () => number): number =>
  rateOf((startMs) => {
    let count = 0;
    for (; performance.now() - startMs < Number(ms); count += 1) {
      writeSync(file, small, 0, BLOCK, at());
      fdatasyncSync(file);
    }
    return count;
  });

/** `sequentialWrite` creates the file that the others use. */
const WORK: Record<string, (file: number) => number> = {
  sequentialWrite: (file) =>
    rateOf(() => {
      const large = Buffer.alloc(MB, 'kontiki');
      for (let count = 0; count < Number(mb); count += 1) writeSync(file, large, 0, MB, count * MB);
      fdatasyncSync(file);
      return Number(mb);
    }),
  syncedOverwrites: (file) => syncedWrites(file, () => Math.floor(Math.random() * HOT_BLOCKS) * BLOCK),
  syncedAppends(file) {
    let end = fstatSync(file).size;
    return syncedWrites(file, () => (end += BLOCK) - BLOCK);
  },
  directReads: () =>
    rateOf(() => {
      execFileSync('dd', [`if=${path}`, 'of=/dev/null', 'iflag=direct', `bs=${BLOCK}`, `count=${READS}`], {
        stdio: 'ignore',
      });
      return READS;
    }),
};

const file = openSync(path, work === 'sequentialWrite' ? 'w+' : 'r+');
console.log(WORK[work]!(file));
closeSync(file);
