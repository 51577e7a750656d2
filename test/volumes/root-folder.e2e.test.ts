/** Tests what a Pod finds in the root of a replicated volume, with real mounts. */
import { inWorld, real } from './one-world.ts';
import type { VolumeNode } from './process-world.ts';
import { sh } from './shared-mounts.ts';

const MIB = 2 ** 20;
const SHOW = 'echo $(stat -c %a .) $(ls -A)';

const create = (node: VolumeNode, name: string): Promise<unknown> =>
  node.call('Controller/CreateVolume', { name, capacityRange: { requiredBytes: MIB }, parameters: { copies: '1' } });

async function inVolume(node: VolumeNode, name: string, script: string): Promise<string> {
  const output = await sh(await node.publish(name), script);
  await node.withdraw(name);
  return output;
}

async function onDevice(node: VolumeNode, name: string, script: string): Promise<void> {
  await sh('/', `PATH=/sbin:$PATH; device=${await node.publish(name, { block: {} })}; ${script}`);
  await node.withdraw(name);
}

real('a new volume is empty and writable for all, and keeps what a Pod makes of it through a full check', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node, 'new');
    t.is(await inVolume(node, 'new', `${SHOW}; touch file; chmod 700 .`), '777');
    t.like(await node.content.repair('new', undefined), { outcome: 'clean' });
    await onDevice(node, 'new', 'e2fsck -f -p $device | grep "lost+found not found"');
    t.is(await inVolume(node, 'new', SHOW), '700 file');
  }),
);

real('the root of a volume with files from an earlier release stays as it is', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node, 'old');
    await onDevice(node, 'old', 'mkfs.ext4 -q -b 4096 $device && debugfs -w -R "mkdir data" $device');
    t.is(await inVolume(node, 'old', SHOW), '755 data lost+found');
  }),
);

real('a volume without a free inode for lost+found grows at its next mount', (t) =>
  inWorld(t, ['n1'], async (node) => {
    await create(node, 'full');
    t.is(await inVolume(node, 'full', 'mkdir all; cd all; seq $(stat -f -c %d .) | xargs touch; stat -f -c %d .'), '0');
    const capacityRange = { requiredBytes: 256 * MIB };
    await node.call('Controller/ControllerExpandVolume', { volumeId: 'full', capacityRange });
    t.is(await inVolume(node, 'full', `touch more; ${SHOW}`), '777 all more');
  }),
);
