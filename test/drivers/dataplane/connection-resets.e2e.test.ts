import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const PROGRAM = fileURLToPath(new URL('../../support/waiting-clients.ts', import.meta.url));
const hasTools = findNetworkTools().tools !== undefined && findProgram('conntrack') !== undefined;

needs('root, ip, nft, nsenter and conntrack', canMakeNetns() && hasTools)(
  'a client that only waits loses its connections with a lost or fenced Pod, and keeps the others to the same Service',
  async (t) => {
    const { stdout } = await promisify(execFile)('unshare', ['--net', process.execPath, PROGRAM], { timeout: 90_000 });
    t.deepEqual(JSON.parse(stdout), {
      withRange: ['lost,lost-service', 'lost,lost-service', 'inbound'],
      ofPod: ['well,well-service', 'well,well-service'],
    });
  },
);
