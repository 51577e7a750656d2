/** Tests of what a Pod sees when it mounts host directories that belong to its node. */
import test from 'ava';
import { createPerNodeHostPaths } from '#src/kubelet/volumes/node-host-folders.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const OWN: Record<string, string> = {
  '/var/lib/kubelet': '/data/kubelet',
  '/var/log/pods': '/data/logs/pods',
  '/var/log/containers': '/data/logs/containers',
};
const mount = (hostPath: string, containerPath: string, more: Partial<ContainerMount> = {}): ContainerMount => ({
  volume: 'v',
  hostPath,
  containerPath,
  readOnly: true,
  ...more,
});

async function covered(mounts: ContainerMount[], openHostPath = () => Promise.resolve()): Promise<string[]> {
  const folders = createPerNodeHostPaths({
    pathOf: (path) => OWN[path] ?? path,
    volumes: { openHostPath },
    log: memoryLog(),
  });
  return (await folders.cover(mounts)).map(({ hostPath, containerPath }) => `${hostPath} ${containerPath}`);
}

const cases: [string, ContainerMount[], string[]][] = [
  [
    'a collector that mounts /var/log',
    [mount('/var/log/', '/logs')],
    ['/var/log/ /logs', '/data/logs/pods /logs/pods', '/data/logs/containers /logs/containers'],
  ],
  [
    'an exporter that mounts the whole machine',
    [mount('/', '/host')],
    [
      '/ /host',
      '/data/kubelet /host/var/lib/kubelet',
      '/data/logs/pods /host/var/log/pods',
      '/data/logs/containers /host/var/log/containers',
    ],
  ],
  ['a part of a volume', [mount('/var', '/x', { subPath: 'lib' })], ['/var /x', '/data/kubelet /x/kubelet']],
  ['what is shared with the host is left alone', [mount('/', '/host', { propagation: 'Bidirectional' })], ['/ /host']],
  [
    'what the Pod itself mounts there wins',
    [mount('/var/log', '/var/log'), mount('/mine', '/var/log/pods')],
    ['/var/log /var/log', '/data/logs/containers /var/log/containers', '/mine /var/log/pods'],
  ],
  ['other folders', [mount('/var/lib/kubelets', '/a'), mount('/etc', '/b')], ['/var/lib/kubelets /a', '/etc /b']],
];
for (const [title, mounts, want] of cases) test(title, async (t) => t.deepEqual(await covered(mounts), want));

test("when host directories cannot be overlaid, a log collector's /var/log is mapped to its own node's log directory", async (t) => {
  const refuse = () => Promise.reject(new Error('EACCES'));
  t.deepEqual(await covered([mount('/var/log', '/var/log'), mount('/', '/host')], refuse), [
    '/data/logs /var/log',
    '/ /host',
  ]);
});
