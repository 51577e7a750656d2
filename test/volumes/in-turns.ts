/**
 * A test program that accesses the same files alternately through two folders, and checks that each folder shows the
 * changes made through the other.
 * Usage: `node in-turns.ts FOLDER OTHER SEED STEPS`. The folders are meant to be the mounts of two machines.
 */
import {
  appendFileSync,
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  truncateSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { createPrng } from '#src/sim/random.ts';

const FILES = 6;
const SHORT = 3000;
const LONG = 200_000;

const orNone = <T>(look: () => T): T | undefined => {
  try {
    return look();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
};

function run(folders: readonly string[], seed: number, steps: number): void {
  const random = createPrng(seed, 'in-turns');
  const files = new Map<string, string>();
  const same = (what: string, found: unknown, wanted: unknown): void => {
    if (found !== wanted) throw new Error(`${what}: ${String(found).slice(0, 80)}, not ${String(wanted).slice(0, 80)}`);
  };
  for (let step = 0; step < steps; step += 1) {
    const folder = folders[random.below(2)]!;
    const name = `f${random.below(FILES)}`;
    const path = join(folder, name);
    const known = files.get(name);
    const text = String.fromCharCode(97 + random.below(26)).repeat(
      1 + random.below(random.below(4) === 0 ? LONG : SHORT),
    );
    const what = random.below(12);
    const about = `seed ${seed}, step ${step}, ${path}`;
    if (what <= 1) {
      writeFileSync(path, text);
      files.set(name, text);
    } else if (what === 2)
      same(`names in ${about}`, readdirSync(folder).toSorted().join(), [...files.keys()].toSorted().join());
    else if (what === 3)
      same(
        `size, ${about}`,
        orNone(() => statSync(path).size),
        known?.length,
      );
    else if (what <= 6 || known === undefined)
      same(
        `content, ${about}`,
        orNone(() => readFileSync(path, 'latin1')),
        known,
      );
    else if (what === 7) {
      appendFileSync(path, text);
      files.set(name, known + text);
    } else if (what === 8) {
      const file = openSync(path, 'r+');
      const at = random.below(known.length + 1);
      writeSync(file, text, at);
      closeSync(file);
      files.set(name, known.slice(0, at) + text + known.slice(at + text.length));
    } else if (what === 9) {
      const length = random.below(known.length + 1);
      truncateSync(path, length);
      files.set(name, known.slice(0, length));
    } else {
      const other = `f${random.below(FILES)}`;
      if (what === 10) unlinkSync(path);
      else renameSync(path, join(folder, other));
      files.delete(name);
      if (what === 11) files.set(other, known);
    }
  }
}

const [folder = '', other = '', seed = '1', steps = '100'] = process.argv.slice(2);
run([folder, other], Number(seed), Number(steps));
