/**
 * The results of a suite's parts, in `.cache/parts/SUITE/SOURCES/SEED/`. Each part has files of its own, so that several
 * runs can work side by side.
 */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, lstatSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { COMMIT_DIGITS, LEDGER_FOLDER } from './pass-ledger.ts';

const DAY_MS = 86_400_000;

export interface PartResult {
  /** 'skipped': nothing failed, but at least one test could not run. */
  outcome: 'passed' | 'failed' | 'skipped';
  seconds: number;
  /** What each skipped test needs. */
  needs: string[];
}

export class PartResults {
  readonly seed: number;
  readonly folder: string;
  readonly #root: string;
  readonly #sources: string;

  /** Without `seed`, that of the last run on these sources is used, and at first the number of the day. */
  constructor({ root, name }: { root: string; name: string }, seed: number | undefined) {
    this.#root = root;
    this.#sources = identifySources(root);
    const parent = join(root, '.cache/parts', name, this.#sources);
    const seedFile = join(parent, 'seed');
    this.seed = seed ?? readJson<number>(seedFile) ?? Math.floor(Date.now() / DAY_MS);
    this.folder = join(parent, String(this.seed));
    mkdirSync(this.folder, { recursive: true });
    writeJson(seedFile, this.seed);
  }

  get commit(): string {
    return this.#sources.slice(0, COMMIT_DIGITS);
  }

  /** False if the sources differ from their commit. */
  get isCommitted(): boolean {
    return this.#sources === this.commit;
  }

  /** False once the sources have changed. */
  isCurrent(): boolean {
    return identifySources(this.#root) === this.#sources;
  }

  pathOf(part: string, extension: 'json' | 'log' | 'skipped'): string {
    return join(this.folder, `${part.replaceAll('/', '.')}.${extension}`);
  }

  read(part: string): PartResult | undefined {
    return readJson(this.pathOf(part, 'json'));
  }

  write(part: string, result: PartResult): void {
    writeJson(this.pathOf(part, 'json'), result);
  }
}

/** Returns the commit, followed by a hash of the uncommitted changes and new files if there are any. */
function identifySources(root: string): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: Infinity }).trim();
  const commit = git('rev-parse', 'HEAD').slice(0, COMMIT_DIGITS);
  const paths = ['--', `:!${LEDGER_FOLDER}`];
  // Sources are in folders. A new file at the top may be the output of this very run, which would stop it by growing.
  const untracked = git('ls-files', '-z', '--others', '--exclude-standard', ...paths, '*/*')
    .split('\0')
    .filter(Boolean);
  const versions = untracked.map(
    (path) => `${path} ${lstatSync(join(root, path), { throwIfNoEntry: false })?.mtimeMs}`,
  );
  const changes = git('diff', '--no-ext-diff', 'HEAD', ...paths) + versions.join();
  return changes === '' ? commit : `${commit}+${hash('sha256', changes).slice(0, 8)}`;
}

const readJson = <T>(path: string): T | undefined =>
  existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as T) : undefined;

function writeJson(path: string, value: unknown): void {
  const draft = `${path}.${process.pid}`;
  writeFileSync(draft, JSON.stringify(value), { flush: true });
  renameSync(draft, path);
}
