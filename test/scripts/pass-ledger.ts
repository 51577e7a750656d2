/**
 * The tracked file that says at which commit each part of a long suite last passed or failed, and how many seconds it took. It has a
 * line for each part, so that the runs of several machines can be merged.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const LEDGER_FOLDER = 'test/passed';
export const COMMIT_DIGITS = 12;
const LINE = new RegExp(`^([0-9a-f]{${COMMIT_DIGITS}}) +(\\d+) s  (\\S+)(?: FAILED with seed (\\d+(?:,\\d+)*))?$`);

export interface LedgerEntry {
  commit: string;
  seconds: number;
  /** Set if the part has failed. A pass with another seed would not show that the fault is mended. */
  failedSeeds?: number[];
}

export class PassLedger {
  readonly #root: string;
  readonly #file: string;

  constructor({ root, name }: { root: string; name: string }) {
    this.#root = root;
    this.#file = join(root, LEDGER_FOLDER, `${name}.txt`);
  }

  read(): Map<string, LedgerEntry> {
    const lines = existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split(/\r?\n/).filter(Boolean) : [];
    const entries = new Map<string, LedgerEntry>();
    for (const line of lines) {
      const [, commit, seconds, part, seeds] = LINE.exec(line) ?? [];
      if (commit === undefined || part === undefined)
        throw new Error(`${this.#file} has the line '${line}', which is not 'COMMIT SECONDS s  PART'; delete it`);
      if (entries.has(part))
        throw new Error(`${this.#file} has two lines for ${part}; keep one, with every seed that has FAILED in either`);
      entries.set(part, {
        commit,
        seconds: Number(seconds),
        ...(seeds !== undefined && { failedSeeds: seeds.split(',').map(Number) }),
      });
    }
    return entries;
  }

  record(part: string, entry: LedgerEntry): void {
    const lines = [...this.read().set(part, entry)]
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, { commit, seconds, failedSeeds }]) => {
        const failure = failedSeeds === undefined ? '' : ` FAILED with seed ${failedSeeds.join()}`;
        return `${commit} ${String(seconds).padStart(5)} s  ${name}${failure}\n`;
      });
    const draft = `${this.#file}.${process.pid}`;
    writeFileSync(draft, lines.join(''));
    renameSync(draft, this.#file);
  }

  /**
   * Returns how many commits ago each part passed. A pass outside the history of HEAD was of other code, and is left out.
   * So is one at or before the commit `after`.
   */
  ages(after?: string): Map<string, number> {
    const range = after === undefined ? 'HEAD' : `${after}..HEAD`;
    const listed = execFileSync('git', ['rev-list', range], { cwd: this.#root, encoding: 'utf8', maxBuffer: Infinity });
    const history = listed.split('\n').map((commit) => commit.slice(0, COMMIT_DIGITS));
    const passes = [...this.read()].filter(([, { failedSeeds }]) => failedSeeds === undefined);
    const ages = passes.map(([part, { commit }]) => [part, history.indexOf(commit)] as const);
    return new Map(ages.filter(([, age]) => age >= 0));
  }
}
