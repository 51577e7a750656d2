/** Tests that the Pods of a runtime can be frozen, thawed and killed without it, and start nothing without a lease. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { PodContainerIndex } from '#src/drivers/pod-fence/container-index.ts';
import { withPodFence } from '#src/drivers/pod-fence/fenced-runtime.ts';
import { PodLeaseFiles } from '#src/drivers/pod-fence/lease-files.ts';
import { LinuxPodProcesses } from '#src/drivers/pod-fence/pod-processes.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import {
  containerSpec,
  type Declare,
  ended,
  logOptions,
  run,
  type RuntimeHarness,
  shell,
  textOf,
  until,
} from './runtime.ts';

/** The process that prints is a daemon: it has left its parent and its process group. */
const TICKING = shell(`(setsid sh -c 'while sleep 0.02; do echo; done' &); sleep 600`);

export function podFenceContract(
  declare: Declare,
  name: string,
  open: (t: ExecutionContext) => RuntimeHarness & { directory: string },
): void {
  declare(
    `Pod fence (${name}): all containers of one Pod are frozen, thawed and killed, and none starts`,
    async (t) => {
      const { runtime: engine, directory } = open(t);
      const files = new PodLeaseFiles(directory);
      t.teardown(() => files.remove());
      mkdirSync(join(directory, 'volumes'), { recursive: true });
      // These two are started as by an earlier release, which keeps no index.
      const { id: main, sandboxId, spec } = await run(engine, TICKING, { hostNetwork: false });
      const { id: bystander } = await run(engine, shell('while sleep 0.02; do echo; done'));
      const runtime = withPodFence(engine, { directory, log: memoryLog() });
      await runtime.listContainers();
      const labels = { ...spec.labels, 'io.kubernetes.pod.uid': spec.podUid };
      const create = async (name: string): Promise<string> =>
        (await runtime.createContainer(sandboxId, containerSpec({ ...TICKING, name, labels }))).id;
      const sidecar = await create('sidecar');
      const late = await create('late');
      await runtime.startContainer(sidecar);
      const ticksOf = async (id: string): Promise<number> =>
        (await textOf(await runtime.logs(id, logOptions()))).stdout.length;
      const ticksOn = async (id: string): Promise<void> => {
        const goal = (await ticksOf(id)) + 15;
        await until('more output', async () => (await ticksOf(id)) >= goal);
      };
      const pod = [main, sidecar];
      await Promise.all(pod.map(ticksOn));

      files.write(new Map([[spec.podUid, 0]]), { volumeProcess: 0, watchdog: 0 });
      new LinuxPodProcesses(directory, files).freeze([spec.podUid]);
      await ticksOn(bystander);
      const frozenAt = await Promise.all(pod.map(ticksOf));
      await ticksOn(bystander);
      t.deepEqual(await Promise.all(pod.map(ticksOf)), frozenAt);
      const refused = { code: 'RUNTIME_REFUSED' };
      await t.throwsAsync(create('another'), refused);
      await t.throwsAsync(runtime.startContainer(late), refused);
      await t.throwsAsync(runtime.exec(main, { command: ['true'], tty: false, stdin: false }), refused);

      // The volume process thaws what its watchdog has frozen.
      const processes = new LinuxPodProcesses(directory, files);
      t.deepEqual(processes.thaw([spec.podUid]), [spec.podUid]);
      await Promise.all(pod.map(ticksOn));
      processes.kill([spec.podUid]);
      for (const id of pod) t.like(await ended(runtime, id), { exitCode: 137 });
      await runtime.removeSandbox(sandboxId);
      await runtime.listContainers();
      t.deepEqual(
        new PodContainerIndex(directory).list().map(({ id }) => id),
        [bystander],
      );
    },
  );
}
