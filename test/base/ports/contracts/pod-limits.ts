/** Contract test of the Runtime port for the limits of a whole Pod. It needs a driver with cgroups, and root. */
import { globSync, readFileSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import { containerSpec, type Declare, type RuntimeHarness, sandboxSpec, until } from './runtime.ts';

const MIB = 2 ** 20;
const HOLD = `globalThis.held = Buffer.alloc(${60 * MIB}, 1); setTimeout(() => 0, 300_000)`;

export function podLimitsContract(declare: Declare, name: string, open: (t: ExecutionContext) => RuntimeHarness): void {
  declare(
    `runtime (${name}): a Pod's limits bound the sum of its containers, and its cgroup goes with it`,
    async (t) => {
      const { runtime } = open(t);
      const limits = { memoryBytes: 100 * MIB, cpuMillis: 1500 };
      const spec = sandboxSpec({ limits });
      await runtime.ensureImage('kontiki/demo', 'IfNotPresent');
      const sandbox = await runtime.runSandbox(spec);
      t.is(sandbox.notes, undefined);
      const start = async (container: string): Promise<string> => {
        const hold = { name: container, command: ['node', '-e', HOLD], resources: limits };
        const { id } = await runtime.createContainer(sandbox.id, containerSpec(hold));
        await runtime.startContainer(id);
        return id;
      };
      const first = await start('first');
      await until('one container fits', async () => ((await runtime.usage([first]))[0]?.memoryBytes ?? 0) > 60 * MIB);
      const ids = [first, await start('second')];
      const killed = await until('one of two is killed', async () =>
        (await Promise.all(ids.map((id) => runtime.inspectContainer(id)))).find(({ state }) => state === 'exited'),
      );
      t.is(killed.exitCode, 137);

      const group = `/sys/fs/cgroup/{,*/,*/*/}kontiki-pod_${spec.podUid.replaceAll('-', '_')}*`;
      const [quota = ''] = globSync(`${group}/cpu.{max,cfs_quota_us}`);
      t.regex(readFileSync(quota, 'utf8'), /^150000\b/);
      await runtime.removeSandbox(sandbox.id);
      t.deepEqual(globSync(group), []);
    },
  );
}
