/** Runs the lint rules against long functions and casts to never, in a copy of the plug-in with its own allowances. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';

const ROOT = join(import.meta.dirname, '../..');
/** The sums of the allowances when the rules came. Lower them at will; a higher one would admit a new case. */
const ALLOWED_MAX = { 'no-long-function': 117, 'no-as-never': 236 };

const functionOf = (lines: number): string => `export const f${lines} = () => {\n${'  run();\n'.repeat(lines - 2)}};\n`;
const CAST = 'run(1 as never);\n';
const FILES = {
  'new-fits.ts': `${functionOf(100)}run(1 as number);\n`,
  'new-long.ts': functionOf(101),
  'new-cast.ts': CAST,
  'old-kept.ts': functionOf(150) + CAST,
  'old-mended.ts': functionOf(50),
  'old-grown.ts': functionOf(150) + functionOf(101) + CAST + CAST,
};

test('lint refuses a new long function and a new cast to never, and lets older files keep or lose theirs', (t) => {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-lint-')));
  t.teardown(() => rmSync(folder, { recursive: true }));
  for (const name of ['.oxlint', 'package.json']) cpSync(join(ROOT, name), join(folder, name), { recursive: true });
  const old = { 'old-kept.ts': 1, 'old-mended.ts': 1, 'old-grown.ts': 1, 'old-removed.ts': 1 };
  const rules = { 'kontiki/no-long-function': 'error', 'kontiki/no-as-never': 'error' };
  const texts = {
    ...FILES,
    '.oxlint/allowances.json': JSON.stringify({ 'no-long-function': old, 'no-as-never': old }),
    '.oxlintrc.json': JSON.stringify({ jsPlugins: ['./.oxlint/kontiki.js'], rules }),
  };
  for (const [name, text] of Object.entries(texts)) writeFileSync(join(folder, name), text);
  const command = [join(ROOT, 'node_modules/oxlint/bin/oxlint'), '--threads=1', '--format=unix', ...Object.keys(FILES)];
  const { stdout } = spawnSync(process.execPath, command, { cwd: folder, encoding: 'utf8' });
  const reported = [...stdout.matchAll(/^(\S+\.ts):.*kontiki\(([\w-]+)\)/gm)].map(
    ([, file, rule]) => `${file} ${rule}`,
  );
  t.deepEqual([...new Set(reported)].toSorted(), [
    'new-cast.ts no-as-never',
    'new-long.ts no-long-function',
    'old-grown.ts no-as-never',
    'old-grown.ts no-long-function',
  ]);
});

test('the allowances of older files have not grown', (t) => {
  const text = readFileSync(join(ROOT, '.oxlint/allowances.json'), 'utf8');
  const allowances = JSON.parse(text) as Record<string, Record<string, number>>;
  for (const [rule, max] of Object.entries(ALLOWED_MAX)) {
    const sum = Object.values(allowances[rule] ?? {}).reduce((all, count) => all + count, 0);
    t.true(sum <= max, `${rule}: ${sum} cases are allowed, and were ${max}`);
  }
});
