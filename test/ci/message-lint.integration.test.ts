/** Runs the lint rule against code that depends on the wording of a message. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';

const ROOT = join(import.meta.dirname, '../..');

const REFUSED = [
  "error.message.includes(' cannot ');",
  "errorMessageOf(error).toLowerCase().startsWith('there is no');",
  "/allocated/.test(status?.message ?? '');",
  "const text = String(error); text.endsWith('not found');",
  "const REMOVED = 'was removed'; reason.includes(REMOVED);",
  'why.includes(`no such method ${name}`);',
  "error.message.replace(/^https:\\S+ /, '');",
  "line.message === 'snapshot saved';",
  "switch (message) { case 'snapshot saved': }",
];
const ALLOWED = [
  "import { SHARED } from './writer.ts'; message.includes(SHARED);",
  'reason.includes(FIXED_TEXTS.memberRemoved);',
  "error.code.startsWith('WIRE_');",
  "reason === 'Evicted' || reason.startsWith('ErrImage');",
  "error.message.split('\\n');",
  "path.endsWith('status');",
];

test('lint refuses searches for words in a message, and allows codes and shared constants', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-lint-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const lines = [...REFUSED, ...ALLOWED];
  const config = { jsPlugins: [join(ROOT, '.oxlint/kontiki.js')], rules: { 'kontiki/no-message-matching': 'error' } };
  writeFileSync(join(folder, '.oxlintrc.json'), JSON.stringify(config));
  writeFileSync(join(folder, 'code.ts'), lines.join('\n'));
  const oxlint = join(ROOT, 'node_modules/oxlint/bin/oxlint');
  const { stdout } = spawnSync(process.execPath, [oxlint, '--threads=1', '--format=unix', 'code.ts'], {
    cwd: folder,
    encoding: 'utf8',
  });
  const reported = [...stdout.matchAll(/^code\.ts:(\d+):.*no-message-matching/gm)].map(
    ([, line]) => lines[Number(line) - 1],
  );
  t.deepEqual(new Set(reported), new Set(REFUSED));
});
