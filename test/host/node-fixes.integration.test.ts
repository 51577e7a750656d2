import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { FIXED_NODE_VERSION, lacksSecurityFixes, reportOutdatedNode } from '#src/host/node-fixes.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const { optionalDependencies: bundled } = JSON.parse(readFileSync('package.json', 'utf8')) as {
  optionalDependencies: Record<string, string>;
};

test('the Node.js of each Linux package has the known security fixes, and the manual names any other that lacks them', (t) => {
  const manual = readFileSync('docs/local-cluster.md', 'utf8');
  for (const [name, version] of Object.entries(bundled))
    if (name.includes('linux')) t.false(lacksSecurityFixes(version), name);
    else
      t.is(
        manual.includes(`is ${version}, and lacks the security fixes of ${FIXED_NODE_VERSION}`),
        lacksSecurityFixes(version),
        name,
      );
});

for (const [version, isProblem] of [
  ['26.9.0', true],
  ['26.15.0', true],
  [FIXED_NODE_VERSION, false],
  ['26.100.0', false],
] as const)
  test(`a node on Node.js ${version} has ${isProblem ? 'a' : 'no'} problem`, (t) => {
    const log = memoryLog();
    reportOutdatedNode(log, version);
    t.deepEqual(
      log.problems.list().map(({ cause }) => cause),
      isProblem ? [`Node.js ${version} lacks security fixes`] : [],
    );
  });

for (const [version, runs] of [
  ['26.100.0', 'bundled'],
  ['26.9.0', 'own'],
] as const)
  test(`with a bundled Node.js ${version}, the launcher continues with the ${runs} one`, (t) => {
    const root = mkdtempSync(join(tmpdir(), 'kontiki-launcher-'));
    t.teardown(() => rmSync(root, { recursive: true }));
    cpSync('src/kontiki.js', join(root, 'src/kontiki.js'));
    writeFileSync(join(root, 'package.json'), '{"type":"module"}');
    cpSync('src/host/compile-cache.js', join(root, 'src/host/compile-cache.js'));
    writeFileSync(join(root, 'src/main.js'), "console.log('own');");
    for (const name of Object.keys(bundled)) {
      const folder = join(root, 'node_modules', name);
      mkdirSync(join(folder, 'bin'), { recursive: true });
      writeFileSync(join(folder, 'package.json'), JSON.stringify({ version }));
      writeFileSync(join(folder, 'bin/node'), '#!/bin/sh\necho bundled\n', { mode: 0o755 });
    }
    t.is(execFileSync(process.execPath, [join(root, 'src/kontiki.js')], { encoding: 'utf8' }), `${runs}\n`);
  });
