/** Tests that Pod volumes are mounted at the paths where backup agents expect them. */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import { createBackupAgentVolumeMounts } from '#src/kubelet/volumes/exposed-volumes.ts';
import { memoryPlugins } from '#test/support/csi-driver.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const mounting = (path: string, mountPropagation?: string): Pod => ({
  metadata: { name: 'agent', namespace: 'velero', uid: 'agent' },
  spec: {
    volumes: [{ name: 'pods', hostPath: { path } }],
    containers: [
      {
        name: 'c',
        volumeMounts: [{ name: 'pods', mountPath: '/host_pods', ...(mountPropagation && { mountPropagation }) }],
      },
    ],
  },
});
const claim = (claimName: string) => ({ name: claimName, persistentVolumeClaim: { claimName } });
const app: Pod = {
  metadata: { name: 'db', namespace: 'shop', uid: 'u1' },
  spec: {
    containers: [],
    volumes: [
      { name: 'scratch', emptyDir: {} },
      claim('own'),
      claim('local'),
      claim('disk'),
      { name: 'set', configMap: {} },
    ],
  },
};
const paths = new Map((app.spec?.volumes ?? []).map(({ name }) => [name, `/data/${name}`]));
const sources: Record<string, object> = {
  own: { csi: { driver: 'local-path.kontiki', volumeHandle: 'pvc-1' } },
  local: { local: { path: '/data/local' } },
  disk: { csi: { driver: 'disk.example.com', volumeHandle: '1' } },
};

function lab(pods: Pod[]) {
  const mounts = new Map<string, string>();
  const own: PluginFolder = memoryPlugins([])(undefined as never).folder;
  const folder: PluginFolder = {
    ...own,
    mount: (hostPath, path) => Promise.resolve(void mounts.set(path, hostPath)),
    unmount: (path) => Promise.resolve(void mounts.delete(path)),
  };
  const references = () => ({
    claim: (name: string) => Promise.resolve({ metadata: {}, spec: { volumeName: `pv-${name}` } }),
    volume: (name: string) => Promise.resolve({ metadata: {}, spec: sources[name.slice(3)] ?? {} }),
  });
  /** Starts a new incarnation of the node. */
  const boot = () => createBackupAgentVolumeMounts({ folder, log: memoryLog(), pods: () => pods, references });
  return { mounts, boot };
}

test("while a backup agent runs, Pod volumes are mounted in Kubernetes' directory layout until their Pod ends", async (t) => {
  const { mounts, boot } = lab([mounting('/var/lib/kubelet/pods', 'HostToContainer')]);
  const shown = boot();
  await shown.show(app, paths);
  await shown.show(app, paths);
  await new Promise(setImmediate);
  t.deepEqual(Object.fromEntries(mounts), {
    'pods/u1/volumes/kubernetes.io~empty-dir/scratch': '/data/scratch',
    'pods/u1/volumes/kubernetes.io~csi/pv-own/mount': '/data/own',
    'pods/u1/volumes/kubernetes.io~local-volume/pv-local': '/data/local',
  });
  // A restarted node finds the existing mounts, and removes them once their Pod is gone.
  boot().sweep(new Set(['u1']));
  await new Promise(setImmediate);
  t.is(mounts.size, 3);
  await boot().hide('u1');
  t.is(mounts.size, 0);
});

test('the volumes of already running Pods are mounted for a backup agent that is scheduled later, before the agent starts', async (t) => {
  const pods: Pod[] = [];
  const { mounts, boot } = lab(pods);
  const shown = boot();
  await shown.show(app, paths);
  const ended: Pod = { ...app, metadata: { ...app.metadata, uid: 'u2' } };
  await shown.show(ended, paths);
  await shown.hide('u2');
  t.is(mounts.size, 0);
  const agent = mounting('/var/lib/kubelet/pods');
  pods.push(agent);
  await shown.show(agent, new Map());
  t.deepEqual(new Set([...mounts.keys()].map((path) => path.split('/')[1])), new Set(['u1']));
  t.is(mounts.size, 3);
});

for (const [what, pods] of [
  ['a node without a backup agent', []],
  ["a volume driver's Bidirectional mount", [mounting('/var/lib/kubelet/pods', 'Bidirectional')]],
  ['a Pod that mounts another kubelet directory', [mounting('/var/lib/kubelet/plugins')]],
] as const)
  test(`Pod volumes are not mounted into the kubelet directory for ${what}`, async (t) => {
    const { mounts, boot } = lab([...pods]);
    await boot().show(app, paths);
    await new Promise(setImmediate);
    t.is(mounts.size, 0);
  });
