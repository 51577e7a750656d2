/** Tests the access log of a confined proxy: the node's end, the proxy's end, and the real logrotate. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  fstatSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { closeSharedLog, syncSharedLog } from '#src/drivers/confinement/shared-log.ts';
import { type AccessLogFile, openAccessLogFile } from '#src/network/ingress/process/access-log.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const DEADLINE_MS = 60_000;
const onLinux = needs('Linux', process.platform === 'linux');
const withLogrotate = needs(
  'logrotate',
  process.platform === 'linux' && spawnSync('logrotate', ['--version']).status === 0,
);

function sharedLog(t: ExecutionContext) {
  const top = mkdtempSync(join(tmpdir(), 'kt-shared-log-'));
  // The path is too long for the address of a socket.
  const data = join(top, 'data'.repeat(30));
  const log = { path: join(data, 'a.log'), link: join(data, 'own/a.log'), userId: process.getuid!(), bytesMax: 100 };
  t.teardown(() => {
    closeSharedLog(log);
    rmSync(top, { recursive: true });
  });
  mkdirSync(dirname(log.link), { recursive: true, mode: 0o700 });
  writeFileSync(log.path, 'earlier ');
  /** Writes a text when both ends have done their periodic checks. */
  async function write(proxy: AccessLogFile, text: string): Promise<void> {
    syncSharedLog(log);
    await eventually('the current file', DEADLINE_MS, async () => {
      proxy.check();
      return proxy.files().some((file, at) => at === 0 && fstatSync(file).ino === statSync(log.path).ino);
    });
    proxy.write(Buffer.from(text));
  }
  const open = (): AccessLogFile => (syncSharedLog(log), openAccessLogFile(log.link, undefined));
  return { log, data, open, write, read: (suffix = '') => readFileSync(log.path + suffix, 'utf8') };
}

for (const mode of ['create', 'nocreate', 'copytruncate'])
  withLogrotate(
    `logrotate with '${mode}' rotates the log, also after an upgrade, and new lines go to the new file`,
    async (t) => {
      const { log, data, open, write, read } = sharedLog(t);
      // Release 0.5.0 wrote through a second hard link.
      linkSync(log.path, log.link);
      const proxy = open();
      await write(proxy, 'one');
      writeFileSync(join(data, 'rules'), `${log.path} {\nrotate 30\n${mode}\n}\n`, { mode: 0o600 });
      execFileSync('logrotate', ['--force', '--state', join(data, 'state'), join(data, 'rules')]);
      await write(proxy, 'two');
      t.deepEqual([read('.1'), read()], ['earlier one', 'two']);
    },
  );

onLinux('the node rotates a full log, and a later proxy can search the rotated file', async (t) => {
  const { log, open, write, read } = sharedLog(t);
  truncateSync(log.path, log.bytesMax);
  const proxy = open();
  proxy.write(Buffer.from('before the file arrived, '));
  await write(proxy, 'after');
  t.is(read(), 'before the file arrived, after');
  t.is(fstatSync(proxy.files()[1]!).size, log.bytesMax);
});

onLinux('the node follows no link that the proxy has put in the place of the socket', async (t) => {
  const { log, data, open, write, read } = sharedLog(t);
  const key = join(data, 'pki.json');
  writeFileSync(key, 'key');
  symlinkSync(key, log.link);
  await write(open(), 'one');
  t.deepEqual([read(), readFileSync(key, 'utf8')], ['earlier one', 'key']);
});
