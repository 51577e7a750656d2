/** Keeps a crowd of slow, stalled and vanishing clients on a real proxy process for ten minutes (crowd.ts). */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import type { CrowdReport } from './crowd.ts';

const MINUTES = 10;
const RUN_MS_MAX = (MINUTES + 4) * 60_000;
/** The crowd has its full size, and the heap has grown to it, after this many minutes. */
const WARM_MINUTES = 5;

needs('root, and the right to make namespaces', canMakeNetns())(
  'under a crowd of slow clients memory stays level, a visitor is served, and no connection or quota is left taken',
  async (t) => {
    t.timeout(RUN_MS_MAX + 10_000);
    const directory = mkdtempSync(join(tmpdir(), 'kt-crowd-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    const program = [process.execPath, fileURLToPath(new URL('crowd.ts', import.meta.url)), directory, String(MINUTES)];
    const { stdout } = await promisify(execFile)(
      'unshare',
      ['--net', '--mount', '--pid', '--fork', '--mount-proc', '--kill-child', ...program],
      { timeout: RUN_MS_MAX, killSignal: 'SIGKILL' },
    );
    t.log(stdout);
    const { memoryMb, descriptors, allowed, visitor, slowReaders } = JSON.parse(stdout) as CrowdReport;
    t.true(descriptors.most > 300, 'the crowd was there');
    t.true(Math.max(...memoryMb.slice(WARM_MINUTES)) < 1.15 * Math.max(...memoryMb.slice(0, WARM_MINUTES)));
    t.is(descriptors.left, 0);
    t.deepEqual([...new Set(allowed)], [100]);
    t.deepEqual([visitor.failed, slowReaders.cut], [0, 0]);
    t.true(visitor.served > 0 && slowReaders.whole > 0);
  },
);
