import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { runSiteAddressCommand } from '#src/drivers/dataplane/address-command.ts';
import { processStartTime } from '#src/drivers/system/process-identity.ts';
import { eventually } from '#test/support/lab.ts';

const run = (words: string[], { timeoutMs = 60_000, signal = new AbortController().signal } = {}): Promise<void> =>
  runSiteAddressCommand({ words, timeoutMs }, { ip: '192.0.2.100', nodeName: 'a' }, signal);

test('a failure names the program, its exit code and its error output, but no argument', async (t) => {
  await t.throwsAsync(run(['/bin/sh', '-c', 'echo $KONTIKI_ADDRESS >&2; echo $KONTIKI_NODE >&2; exit 3']), {
    message: '/bin/sh exited with code 3: 192.0.2.100 a',
  });
  await t.throwsAsync(run(['/no/such/program']), { message: '/no/such/program could not be started (ENOENT)' });
  await t.throwsAsync(run(['/bin/sleep', '600'], { timeoutMs: 100 }), { message: /did not exit within 0.1 s/ });
});

test('a cancelled command is killed with its children', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-address-command-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const cancel = new AbortController();
  const running = run(['/bin/sh', '-c', 'sleep 600 & echo $! > "$0/pid"; wait', folder], { signal: cancel.signal });
  const pid = await eventually('the child starts', 10_000, () =>
    Promise.resolve(Number(readFileSync(join(folder, 'pid'), 'utf8')) || undefined),
  );
  cancel.abort();
  await t.throwsAsync(running, { message: /was cancelled/ });
  await eventually('the child ends', 10_000, () => Promise.resolve(processStartTime(pid) === undefined));
});
