import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkHostBeforeStart } from '#src/cli/machine/start.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

needs('root, to mount a small disk', isPrivilegedRoot)(
  'a full disk stops a first start, but not a restart',
  async (t) => {
    const disk = mkdtempSync(join(tmpdir(), 'kontiki-full-'));
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', disk]);
    t.teardown(() => {
      execFileSync('umount', [disk]);
      rmdirSync(disk);
    });
    spawnSync('dd', ['if=/dev/zero', `of=${disk}/filler`]);
    const lines: string[] = [];
    const line = (_mark: string, _name: string, text: string): void => void lines.push(text);
    await checkHostBeforeStart(disk, {}, line);
    t.regex(lines.join(), /the disk is full/);
    const place = { host: '127.0.0.1', port: 0 };
    const first = { name: 'a', runtime: 'process', api: place, peer: { ...place, advertise: '127.0.0.1:0' } } as const;
    await t.throwsAsync(checkHostBeforeStart(disk, { first }, line), { code: 'CLI_DATA_DIRECTORY' });
  },
);
