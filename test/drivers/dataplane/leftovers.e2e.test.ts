import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const PROGRAM = fileURLToPath(new URL('../../support/network-leftovers.ts', import.meta.url));

needs('root, ip, nft and nsenter', canMakeNetns() && findNetworkTools().tools !== undefined)(
  "a dead node's network is removed although its self-test namespaces still exist",
  async (t) => {
    const { stdout } = await promisify(execFile)('unshare', ['--net', process.execPath, PROGRAM]);
    const { before, after } = JSON.parse(stdout) as { before: string[]; after: string[] };
    t.is(before.length, 3);
    t.deepEqual(after, []);
  },
);
