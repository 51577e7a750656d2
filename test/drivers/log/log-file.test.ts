/** Tests of the log file that rotates to limit its size. */
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createLogFile } from '#src/drivers/log/log-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'kt-log-'));
test.after.always(() => rmSync(directory, { recursive: true }));

test('a log file stays within its size limit by rotating, and keeps the newest lines', (t) => {
  const path = join(directory, 'n1.log');
  const write = createLogFile(path, 100);
  for (let i = 100; i < 200; i += 1) write(`line ${i}\n`);
  const old = readFileSync(`${path}.1`, 'utf8');
  const now = readFileSync(path, 'utf8');
  t.true(old.length <= 120 && now.length <= 120, `${old.length} and ${now.length} bytes`);
  t.regex(old + now, /^(line \d+\n)+$/);
  t.true((old + now).endsWith('line 198\nline 199\n'));
});

test('a log file that is already oversized is cut to its end, and lines from another writer stay in order', (t) => {
  const path = join(directory, 'n2.log');
  writeFileSync(path, `${'old\n'.repeat(1000)}newest\n`);
  const write = createLogFile(path, 100);
  t.false(existsSync(`${path}.1`));
  write('one\n');
  t.is(readFileSync(`${path}.1`, 'utf8').length, 100);
  t.true(readFileSync(`${path}.1`, 'utf8').endsWith('newest\n'));
  appendFileSync(path, 'a crash\n');
  write('two\n');
  t.is(readFileSync(path, 'utf8'), 'one\na crash\ntwo\n');
});
