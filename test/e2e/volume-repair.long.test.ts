/** Tests `kontiki volume repair` on a real cluster, from the Event that names it to the Pod that starts again. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { createPluginCalls } from '#src/drivers/plugins/calls.ts';
import { loopDevicesBelow, missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeFullLab, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

const CLAIM = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: db }
spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 64Mi } } }
`;
const podWith = (script: string): string => `
apiVersion: v1
kind: Pod
metadata: { name: db }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: host
      command: [sh, -c, 'cd $KONTIKI_VOLUME_DATA && ${script}; exec sleep 1000']
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: db } }]
`;

/** Destroys a folder's inode. The damage is written through the replication, like that of a bug in the kernel. */
async function damage(lab: Lab, volumeId: string): Promise<void> {
  const calls = createPluginCalls();
  const socket = join(lab.data, 'n1/kubelet/plugins/replicated.kontiki/csi.sock');
  const request = { volumeId, stagingTargetPath: join(lab.data, 'raw'), volumeCapability: { block: {} } };
  try {
    await calls.call(socket, 'csi.v1.Node/NodeStageVolume', request, 60_000);
    const { device } = loopDevicesBelow(lab.data)[0]!;
    execFileSync('/sbin/debugfs', ['-w', '-f', '-', device], { input: 'clri /folder\nssv state 2\n', stdio: 'pipe' });
    await calls.call(socket, 'csi.v1.Node/NodeUnstageVolume', request, 60_000);
  } finally {
    calls.close();
  }
}

needs(missingHere() ?? `${FULL_LAB}, FUSE and loop devices`, missingHere() === undefined && canMakeFullLab())(
  'the command that the Event names repairs a file system after a snapshot, and the waiting Pod starts',
  async (t) => {
    t.timeout(600_000);
    const lab = await createQuickLab({ runtime: 'process' });
    const logged = (text: string): Promise<unknown> =>
      eventually(text, 150_000, async () => (await lab.kubectl('logs', 'db')).stdout.includes(text));
    try {
      t.is((await lab.up()).code, 0);
      await lab.apply(`${CLAIM}---${podWith('mkdir folder && echo monday >folder/file && sync -f . && echo written')}`);
      await logged('written');
      t.regex((await lab.kontiki('volume', 'repair', 'db')).stderr, /is mounted on n\d: stop its Pods first/);

      await lab.kubectl('delete', 'pod', 'db');
      await eventually(
        'the unmount',
        60_000,
        async () => (await lab.kubectl('get', 'volumeattachments')).stdout === '',
      );
      await damage(lab, (await lab.kubectl('get', 'pvc', 'db', '-o', 'jsonpath={.spec.volumeName}')).stdout);
      await lab.apply(podWith('cat lost+found/*'));
      const [, volume = ''] = await eventually(
        'the Event',
        60_000,
        async () => /'kontiki volume repair (\S+)'/.exec((await lab.kubectl('get', 'events')).stdout) ?? undefined,
      );

      const repaired = await lab.kontiki('volume', 'repair', volume);
      t.log(repaired.stderr + repaired.stdout);
      t.is(repaired.code, 0);
      t.regex(repaired.stdout, /the file system was repaired/);
      await logged('monday');
      t.regex(
        (await lab.kubectl('get', 'volumesnapshots', '--no-headers')).stdout,
        /^db-before-repair-\d+ +true [^\n]+\n$/,
      );
      t.regex((await lab.kontiki('volume', 'verify', 'db')).stdout, /are equal/);
    } finally {
      await lab.close();
    }
  },
);
