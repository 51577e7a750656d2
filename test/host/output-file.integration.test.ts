/**
 * Tests of output files that the user names on the command line: they are checked before the work, written completely
 * or not at all, and only regular files are replaced.
 */
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { type FileHandle, open, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { resolveOutputFlags, writeCommandOutputs } from '#src/cli/output-flags.ts';
import { prepareOutputFile, writeOutputFile } from '#src/host/output-file.ts';
import { isKontikiError } from '#src/base/errors.ts';

function room(t: ExecutionContext): (name: string) => string {
  const directory = mkdtempSync(join(tmpdir(), 'kt-output-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return (name) => join(directory, name);
}
const modeOf = (path: string): number => statSync(path).mode & 0o777;
const flagsOf = (values: Record<string, string>) => ({ values, positionals: [] });

test('writeOutputFile creates files with the default mode, secret files with 0600, and keeps the mode of an existing file', async (t) => {
  const at = room(t);
  await writeOutputFile(at('report'), 'a');
  t.is(modeOf(at('report')), 0o666 & ~process.umask());
  await writeOutputFile(at('secret'), 'a', { isSecret: true });
  t.is(modeOf(at('secret')), 0o600);
  chmodSync(at('secret'), 0o640);
  await writeOutputFile(at('secret'), 'b', { isSecret: true });
  t.is(modeOf(at('secret')), 0o640);
  t.is(readFileSync(at('secret'), 'utf8'), 'b');
  t.deepEqual(readdirSync(at('.')), ['report', 'secret']);
});

test('writeOutputFile preserves symlinks, even dangling ones, and hard links, and rejects a symlink loop', async (t) => {
  const at = room(t);
  mkdirSync(at('there'));
  writeFileSync(at('there/file'), 'old and longer');
  symlinkSync('there/file', at('link'));
  symlinkSync('link', at('link-to-link'));
  symlinkSync('there/none', at('to-nothing'));
  for (const name of ['link-to-link', 'to-nothing']) await writeOutputFile(at(name), 'new');
  t.true(lstatSync(at('link')).isSymbolicLink() && lstatSync(at('to-nothing')).isSymbolicLink());
  t.deepEqual([readFileSync(at('there/file'), 'utf8'), readFileSync(at('there/none'), 'utf8')], ['new', 'new']);
  linkSync(at('there/file'), at('other-name'));
  await writeOutputFile(at('there/file'), 'x');
  t.is(readFileSync(at('other-name'), 'utf8'), 'x');
  symlinkSync('circle', at('circle'));
  await t.throwsAsync(prepareOutputFile(at('circle')), { message: /circle cannot be written: more than 40 links/ });
});

test.serial('writeOutputFile syncs a file that it writes in place because it has hard links', async (t) => {
  const at = room(t);
  writeFileSync(at('backup'), 'old');
  linkSync(at('backup'), at('link'));
  await using handle = await open(at('backup'));
  const prototype = Object.getPrototypeOf(handle) as { sync: (this: FileHandle) => Promise<void> };
  const { sync } = prototype;
  t.teardown(() => void (prototype.sync = sync));
  const syncedInodes: number[] = [];
  prototype.sync = async function () {
    syncedInodes.push((await this.stat()).ino);
    await sync.call(this);
  };
  await writeOutputFile(at('backup'), 'new');
  t.deepEqual(syncedInodes, [statSync(at('link')).ino]);
});

test('prepareOutputFile writes the text to a named pipe once, without sending the reader an early EOF', async (t) => {
  const at = room(t);
  execFileSync('mkfifo', [at('pipe')]);
  const read = readFile(at('pipe'), 'utf8');
  const output = await prepareOutputFile(at('pipe'));
  t.false(output.isPlain);
  await output.write('all of it');
  t.is(await read, 'all of it');
  t.true(lstatSync(at('pipe')).isFIFO());
});

test('writeOutputFile does not replace a device, and one full output does not stop writeAll from writing the others', async (t) => {
  const at = room(t);
  const before = lstatSync('/dev/full');
  await writeOutputFile('/dev/null', 'a');
  t.true(lstatSync('/dev/null').isCharacterDevice());
  const outputs = await resolveOutputFlags(flagsOf({ csv: '/dev/full', json: at('json') }), ['csv', 'html', 'json']);
  t.false(await writeCommandOutputs(outputs, { csv: () => 'a', json: () => 'b' }));
  t.is(readFileSync(at('json'), 'utf8'), 'b');
  t.deepEqual([lstatSync('/dev/full').ino, lstatSync('/dev/full').mode], [before.ino, before.mode]);
});

test('writeOutputFile to a redirected /dev/stdout appends after what was already printed', (t) => {
  const at = room(t);
  const script = `import { writeOutputFile } from '#src/host/output-file.ts'; console.log('a table'); await writeOutputFile('/dev/stdout', 'data');`;
  const run = [process.execPath, '--input-type=module', '-e', script];
  execFileSync('/bin/sh', ['-c', `"$@" > "$OUT"`, 'sh', ...run], { env: { ...process.env, OUT: at('out') } });
  t.is(readFileSync(at('out'), 'utf8'), 'a table\ndata');
});

test('resolveOutputFlags rejects an unwritable path before the work starts, names the flag, and leaves no file behind', async (t) => {
  const at = room(t);
  const refused = (values: Record<string, string>, message: RegExp) =>
    t.throwsAsync(resolveOutputFlags(flagsOf(values), ['csv', 'json']), { message });
  await refused({ csv: at('none/x') }, /^--csv \S+none\/x cannot be written: ENOENT.*; name another place$/);
  await refused({ json: at('.') }, /^--json .* cannot be written: it is a directory/);
  writeFileSync(at('file'), 'old');
  await refused({ json: at('file/x') }, /cannot be written: ENOTDIR/);
  symlinkSync('file', at('link'));
  await refused({ csv: at('file'), json: at('link') }, /^--csv and --json name one file/);
  t.is(readFileSync(at('file'), 'utf8'), 'old');
  await prepareOutputFile(at('new'));
  t.false(existsSync(at('new')));
});

test('an output file keeps its old content when writing or verifying the new content fails', async (t) => {
  const at = room(t);
  writeFileSync(at('file'), 'old');
  const output = await prepareOutputFile(at('file'), {
    check: () => Promise.reject(new Error('it does not read back')),
  });
  await t.throwsAsync(output.write('new'), { message: 'it does not read back' });
  const broken = await prepareOutputFile(at('file'));
  const failing = broken.write(async (write) => {
    write(new Uint8Array(9));
    throw new Error('the node is gone');
  });
  await t.throwsAsync(failing, { message: 'the node is gone' });
  t.is(readFileSync(at('file'), 'utf8'), 'old');
  t.deepEqual(readdirSync(at('.')), ['file']);
  t.true(isKontikiError(await t.throwsAsync(prepareOutputFile(at('file/x'))), 'CLI_CANNOT_WRITE'));
});
