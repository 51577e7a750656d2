/** Collects what the tests of a run had to skip, across their processes, and says what to install for it. */
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { remediesFor } from './remedies.ts';

/** The environment variable that names the file with one line for each skipped test: what it needs. */
export const SKIPPED_FILE_VARIABLE = 'KONTIKI_SKIPPED_FILE';

/** Set by .ci/run, which installs everything: there a test that cannot run fails. */
export const isSkippingForbidden = process.env['KONTIKI_NO_SKIPS'] !== undefined;

export function noteSkipped(need: string): void {
  const file = process.env[SKIPPED_FILE_VARIABLE];
  if (file !== undefined) appendFileSync(file, `${need}\n`);
}

export const readSkipped = (file: string): string[] =>
  existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];

export function describeSkipped(needs: readonly string[]): string[] {
  if (needs.length === 0) return [];
  const counted = [...Map.groupBy(needs, (need) => need)]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([need, { length }]) => `${String(length).padStart(5)}  ${need}`);
  return [
    'Skipped tests and parts of tests, by what they need:',
    ...counted,
    'To run them:',
    ...remediesFor(needs).map((remedy) => `  - ${remedy}`),
    '  .ci/run provides all of this; docs/CONTRIBUTING.md shows how to run it in a container.',
  ];
}

/** Prints at this process's exit what its children skipped, unless a parent process already collects that. */
export function reportSkippedAtExit(): void {
  if (process.env[SKIPPED_FILE_VARIABLE] !== undefined) return;
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-skipped-'));
  const file = join(folder, 'needs');
  process.env[SKIPPED_FILE_VARIABLE] = file;
  process.once('exit', () => {
    const lines = describeSkipped(readSkipped(file));
    if (lines.length > 0) console.log(`\n${lines.join('\n')}`);
    rmSync(folder, { recursive: true, force: true });
  });
}
