/** Tests of a volume that is taken from a node whose process is gone, on real mounts and with real containers. */
import { removeAllPods } from '#src/cli/local/remove-pods.ts';
import { createClock } from '#src/drivers/clock.ts';
import { chooseRuntime } from '#src/drivers/runtime.ts';
import { ended, run, shell } from '../base/ports/contracts/runtime.ts';
import { memoryLog } from '../support/memory-log.ts';
import { real } from './one-world.ts';
import { VolumeWorld } from './process-world.ts';
import { sh } from './shared-mounts.ts';

real(
  'a volume that is taken from a stopped node refuses its Pod without a new writer, and the Pod is killed',
  async (t) => {
    t.timeout(120_000);
    const world = await VolumeWorld.start('n1', 'n2');
    t.teardown(() => world.end().then(() => undefined));
    const stopped = world.nodes[0]!;
    const other = world.nodes[1]!;
    const clock = createClock();
    const { name: node, directory } = stopped;
    const runtime = await chooseRuntime({ wanted: 'process', node, directory, routed: false, clock, log: memoryLog() });
    t.teardown(() => removeAllPods(runtime, clock).then(() => undefined));
    const primary = await run(runtime, shell('exec sleep 600'));
    const bystander = await run(runtime, shell('exec sleep 600'));
    // The fixture publishes a volume at pods/NAME, where the kubelet has the Pod's uid.
    const volumeId = primary.spec.podUid;
    await stopped.call('Controller/CreateVolume', { name: volumeId, capacityRange: { requiredBytes: 2 ** 25 } });
    const path = await stopped.publish(volumeId);
    stopped.socket!.destroy();
    await sh(path, 'echo before >file && sync file .');

    await other.call('Controller/ControllerUnpublishVolume', { volumeId, nodeId: node });
    await t.throwsAsync(sh(path, 'echo after >late && sync late'));
    t.like(await ended(runtime, primary.id), { exitCode: 137 });
    t.like(await runtime.inspectContainer(bystander.id), { state: 'running' });
    t.is(await sh(await other.publish(volumeId), 'cat file'), 'before');
    await other.withdraw(volumeId);
  },
);
