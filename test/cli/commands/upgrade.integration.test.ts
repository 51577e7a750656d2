/**
 * Tests how `kontiki upgrade` inspects a release file before it changes anything, and how it replaces and rolls back
 * the program.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { requireReleaseCanReadRaftLog } from '#src/cli/commands/cluster/upgrade.ts';
import { installedProgram, installRelease } from '#src/cli/upgrade/installed.ts';
import { readRelease, type ReleaseFile } from '#src/cli/upgrade/release-file.ts';
import { PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

/** These tests run serially, because unpacking a release removes the oldest one from the folder that they share. */
const onLinux = needs('Linux', process.platform === 'linux', { serial: true });

const MACHINE = process.arch === 'x64' ? 'x86_64' : 'aarch64';
const folder = mkdtempSync(join(tmpdir(), 'kt-upgrade-'));
process.env['KONTIKI_PROGRAM'] = join(folder, 'programs');
test.after.always(() => rmSync(folder, { recursive: true }));

/** Builds a release file in the format of `npm run build`, whose program is a small script. */
function makeRelease(name: string, { says, machine = MACHINE }: { says: string; machine?: string }): Buffer {
  const program = join(folder, `${name}.program`);
  mkdirSync(join(program, 'bin'), { recursive: true });
  mkdirSync(join(program, 'app'));
  writeFileSync(join(program, 'bin/node'), `#!/bin/sh\n${says}\n`);
  chmodSync(join(program, 'bin/node'), 0o755);
  writeFileSync(join(program, 'app/start.sh'), readFileSync(join(PROJECT, '.build/start.sh')));
  const payload = execFileSync('tar', ['-C', program, '--mtime=@0', '-czf', '-', '.']);
  const told: Record<string, string> = {
    VERSION: '9.9.9',
    MACHINE: machine,
    HASH: createHash('sha256').update(payload).digest('hex').slice(0, 16),
  };
  const head = readFileSync(join(PROJECT, '.build/one-file.sh'), 'utf8').replaceAll(
    /@(\w+)@/g,
    (_, key) => told[key] ?? '',
  );
  return Buffer.concat([Buffer.from(head), payload]);
}

const GOOD = "echo 'kontiki 9.9.9+abc, serves Kubernetes v1, command versions 1 to 3, node 26'";

onLinux("readRelease returns a release's version and the highest command version that it can read", async (t) => {
  const path = join(folder, 'good');
  writeFileSync(path, makeRelease('good', { says: GOOD }));
  const begunMs = Date.now() - 1000;
  t.deepEqual(await readRelease(path), { path, form: 'executable', version: '9.9.9+abc', commandVersionMax: 3 });
  const [home = ''] = readdirSync(join(folder, 'programs')).filter((name) =>
    readFileSync(join(folder, 'programs', name, 'bin/node'), 'utf8').includes('9.9.9+abc'),
  );
  t.true(statSync(join(folder, 'programs', home)).mtimeMs > begunMs, 'the oldest are removed, and this is the newest');
});

const refused: [title: string, content: () => Buffer, message: RegExp][] = [
  [
    'for another machine',
    () => makeRelease('other', { says: GOOD, machine: 'riscv64' }),
    /it is for riscv64, and this/,
  ],
  ['that was cut', () => makeRelease('cut', { says: GOOD }).subarray(0, -10), /incomplete: copy it again/],
  [
    'that does not run',
    () => makeRelease('ends', { says: 'echo no libc >&2; exit 1' }),
    /does not run here: .*no libc/,
  ],
  ['of another program', () => makeRelease('odd', { says: 'echo hello' }), /does not print its version, but 'hello'/],
  ['that is none', () => Buffer.from('#!/bin/sh\n'), /neither the one file/],
];
for (const [title, content, message] of refused)
  onLinux(`readRelease rejects a release ${title}`, async (t) => {
    const path = join(folder, title.replaceAll(' ', '-'));
    writeFileSync(path, content());
    await t.throwsAsync(readRelease(path), { code: 'CLI_NO_RELEASE', message });
  });

test("requireReleaseCanReadRaftLog rejects a release that cannot read the node's command version", (t) => {
  const release: ReleaseFile = { path: 'x', form: 'executable', version: '0.1.0', commandVersionMax: 1 };
  const node = (commandVersion: number) =>
    ({ replica: { commandVersion } }) as Parameters<typeof requireReleaseCanReadRaftLog>[1];
  t.notThrows(() => requireReleaseCanReadRaftLog(release, node(1)));
  const want = {
    code: 'CLI_DATA_FORMAT',
    message: /reads command versions up to 1, .* has version 2; 'kontiki cluster-version 1'/,
  };
  t.throws(() => requireReleaseCanReadRaftLog(release, node(2)), want);
  t.throws(() => requireReleaseCanReadRaftLog(release, node(3)), {
    message: /'kontiki secrets off', and then 'kontiki cluster-version 1'/,
  });
  t.throws(
    () => requireReleaseCanReadRaftLog(release, undefined),
    { code: 'CLI_DATA_FORMAT' },
    'a node that does not answer',
  );
});

test('install replaces the program file atomically, and can roll it back', async (t) => {
  const home = mkdtempSync(join(folder, 'bin-'));
  const file = join(home, 'kontiki');
  const next = join(folder, 'next');
  writeFileSync(file, 'old', { mode: 0o755 });
  writeFileSync(next, 'new', { mode: 0o755 });
  const release: ReleaseFile = { path: next, form: 'executable', version: '', commandVersionMax: 1 };
  const goBack = await installRelease(installedProgram(file), release);
  t.is(readFileSync(file, 'utf8'), 'new');
  t.is(statSync(file).mode & 0o777, 0o755);
  goBack();
  t.is(readFileSync(file, 'utf8'), 'old');
  t.deepEqual(readdirSync(home), ['kontiki']);
  t.throws(() => installedProgram(undefined), undefined, 'a checkout');
  await t.throwsAsync(installRelease(installedProgram(file), { ...release, form: 'package' }), {
    code: 'CLI_CANNOT_INSTALL',
  });
});
