import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { MAIN } from '#test/support/lab.ts';

test("lab init --reconciler writes an existing adapter again, and keeps the user's files", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'kt-init-'));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  const init = () => promisify(execFile)(process.execPath, [MAIN, 'lab', 'init', '--reconciler'], { cwd });
  const files = ['experiment.yaml', 'main.go', 'kontiki.go'].map((name) => join(cwd, 'kontiki', name));
  writeFileSync(join(cwd, 'go.mod'), 'module example.com/shop\n');
  await init();
  const adapter = readFileSync(files[2]!, 'utf8');
  for (const file of files) writeFileSync(file, 'earlier');
  await init();
  t.deepEqual(
    files.map((file) => readFileSync(file, 'utf8')),
    ['earlier', 'earlier', adapter],
  );
});
