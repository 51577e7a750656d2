/** The installation of packages that precedes each command in a checkout. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

/** An npm that installs until the test lets it end. */
const NPM = '#!/bin/sh\necho install >>calls; while [ -e hold ]; do sleep 0.05; done; mkdir -p node_modules\n';

needs('flock', onPath('flock') !== undefined)('a second command waits for the first installation', async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'kontiki-install-'));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  cpSync(join(PROJECT, '.build/ensure-modules'), join(cwd, '.build/ensure-modules'));
  for (const name of ['package-lock.json', 'hold']) writeFileSync(join(cwd, name), '');
  writeFileSync(join(cwd, 'npm'), NPM, { mode: 0o755 });
  const start = () => spawn('sh', ['.build/ensure-modules'], { cwd, env: { PATH: `${cwd}:${process.env['PATH']}` } });
  const first = start();
  await eventually('the first installs', 10_000, async () => existsSync(join(cwd, 'calls')));
  const second = start();
  await once(second.stderr, 'data');
  rmSync(join(cwd, 'hold'));
  await Promise.all([once(first, 'exit'), once(second, 'exit')]);
  t.is(readFileSync(join(cwd, 'calls'), 'utf8'), 'install\n');
});
