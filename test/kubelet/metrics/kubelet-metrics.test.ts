/**
 * Tests of a kubelet's /metrics and /metrics/probes, and of the images and third-party resources in its Node status.
 */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { KubeletConfig } from '#src/kubelet/config.ts';
import { withVolumeMetrics } from '#src/kubelet/counted-volumes.ts';
import { withRuntimeMetrics } from '#src/kubelet/metrics/counted-runtime.ts';
import { createPodStartTimer } from '#src/kubelet/metrics/pod-starts.ts';
import { foreignNodeConditions, patchedExtendedResources } from '#src/kubelet/node-conditions.ts';
import { createNodeImageList } from '#src/kubelet/node-images.ts';
import { createPodDiskUsageMeter } from '#src/kubelet/stats/disk-meter.ts';
import { createKubeletMetrics } from '#src/kubelet/metrics/kubelet-metrics.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { renderKubeletMetrics } from '#src/kubelet/metrics/node-text.ts';
import { toKubeletConfiguration } from '#src/kubelet/serving.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { createSimWorld } from '#src/sim/clock.ts';

const pod: Pod = {
  metadata: { name: 'web-1', namespace: 'shop', uid: 'u1', creationTimestamp: '1970-01-01T00:00:00Z' },
  spec: {
    containers: [{ name: 'c' }],
    volumes: [
      { name: 'data', persistentVolumeClaim: { claimName: 'data-web-1' } },
      { name: 'tmp', emptyDir: {} },
    ],
  },
};
const fake = (calls: Partial<Runtime>): Runtime => calls as Runtime;
const has = (text: string, line: string): boolean => text.split('\n').includes(line);

test("engine calls and their failures are counted under Kubernetes' metric names, and an image pull triggers a notification", async (t) => {
  const metrics = createKubeletMetrics(createSimWorld().clock());
  let news = 0;
  const runtime = withRuntimeMetrics(
    fake({
      listImages: () => Promise.reject(new Error('no engine')),
      ensureImage: (_image, policy) =>
        Promise.resolve({ imageId: 'i', pulled: policy === 'Always', bytes: 1, user: '' }),
    }),
    { metrics, imagesChanged: () => (news += 1) },
  );
  await t.throwsAsync(runtime.listImages(), { message: 'no engine' });
  await runtime.ensureImage('a', 'IfNotPresent');
  t.is(news, 0);
  await runtime.ensureImage('a', 'Always');
  t.is(news, 1);
  const volumes = withVolumeMetrics({ makeEmptyDir: () => Promise.resolve({ hostPath: '/x' }) } as unknown as Volumes, {
    metrics,
    pluginOf: () => 'kubernetes.io/empty-dir',
  });
  await volumes.makeEmptyDir({ podUid: 'u1', name: 'tmp', medium: '' });
  t.false('diskSpace' in volumes);
  const text = metrics.own.text();
  for (const line of [
    'kubelet_runtime_operations_total{operation_type="list_images"} 1',
    'kubelet_runtime_operations_errors_total{operation_type="list_images"} 1',
    'kubelet_runtime_operations_duration_seconds_count{operation_type="pull_image"} 2',
    'storage_operation_duration_seconds_count{volume_plugin="kubernetes.io/empty-dir",operation_name="volume_mount",status="success",migrated="false"} 1',
  ])
    t.true(has(text, line), `${line}\n${text}`);
});

test('kubelet metrics report the current Pods, containers and volumes, and the usage of each claim', async (t) => {
  const clock = createSimWorld().clock();
  const metrics = createKubeletMetrics(clock);
  const space = { bytes: 1000, availableBytes: 10, inodes: 50, inodesFree: 20 };
  const disk = createPodDiskUsageMeter({
    runtime: {},
    volumes: { diskSpace: () => Promise.resolve(space), emptyDirBytes: () => Promise.resolve(0) },
    clock,
  });
  const common = { podUid: 'u1', attempt: 0, createdAtMs: 0, labels: {} };
  const container = { ...common, sandboxId: 's', name: 'c', image: 'i', imageId: 'i' };
  const text = await renderKubeletMetrics({
    own: metrics.own,
    nodeName: 'n1',
    pods: [{ pod, volumePaths: new Map([['data', '/volumes/data']]) }],
    listing: {
      takenAtMs: 0,
      sandboxes: [{ ...common, id: 's', state: 'ready' }],
      containers: [
        { ...container, id: 'c1', state: 'running' },
        { ...container, id: 'c0', state: 'exited' },
      ],
    },
    disk,
  });
  const claim = '{namespace="shop",persistentvolumeclaim="data-web-1"}';
  for (const line of [
    'kubelet_node_name{node="n1"} 1',
    'kubelet_running_pods 1',
    'kubelet_running_containers{container_state="running"} 1',
    'kubelet_running_containers{container_state="exited"} 1',
    `kubelet_volume_stats_capacity_bytes${claim} 1000`,
    `kubelet_volume_stats_available_bytes${claim} 10`,
    `kubelet_volume_stats_used_bytes${claim} 990`,
    `kubelet_volume_stats_inodes_used${claim} 30`,
    'volume_manager_total_volumes{plugin_name="kubernetes.io/empty-dir",state="desired_state_of_world"} 1',
    'volume_manager_total_volumes{plugin_name="kubernetes.io/empty-dir",state="actual_state_of_world"} 0',
  ])
    t.true(has(text, line), `${line}\n${text}`);
});

test("a Pod's start duration is recorded once, from when the node first saw the Pod until its status is Running", (t) => {
  const world = createSimWorld();
  const seen: object[] = [];
  const starts = createPodStartTimer(world.clock(), { podStarted: (seconds) => void seen.push(seconds) });
  starts.observe({ ...pod, status: { phase: 'Running' } });
  t.deepEqual(seen, [], 'one that ran before');
  starts.begin('u1');
  starts.observe({ ...pod, status: { phase: 'Pending' } });
  for (let i = 0; i < 2; i += 1) starts.observe({ ...pod, status: { phase: 'Running' } });
  t.is(seen.length, 1);
  t.like(seen[0], { sinceSeen: 0 });
});

test("the Node's image list is sorted by size, has short and full names, and is refreshed after a pull", async (t) => {
  const images = [
    { id: 'a', names: ['busybox:latest'], bytes: 5 },
    { id: 'b', names: [], bytes: 9 },
    { id: 'c', names: ['registry.example/app:1'], bytes: 7 },
  ];
  const list = createNodeImageList({ listImages: () => Promise.resolve(images) }, createSimWorld().clock());
  const expected = [
    { names: ['registry.example/app:1'], sizeBytes: 7 },
    { names: ['busybox:latest', 'docker.io/library/busybox:latest'], sizeBytes: 5 },
  ];
  t.deepEqual(await list.list(), expected);
  images.pop();
  t.deepEqual(await list.list(), expected);
  list.changed();
  t.deepEqual(await list.list(), expected.slice(1));
});

test("settingsOf reports the kubelet's settings under Kubernetes' field names", (t) => {
  const config = {
    hostIp: '10.0.0.1',
    podsMax: 110,
    podCidr: '10.1.0.0/24',
    leaseRenewMs: 10_000,
    leaseDurationSeconds: 40,
  };
  t.like(toKubeletConfiguration(config as KubeletConfig, 10_250), {
    port: 10_250,
    maxPods: 110,
    nodeStatusUpdateFrequency: '10s',
    nodeLeaseDurationSeconds: 40,
  });
});

test('the kubelet preserves extended resources and conditions that others wrote into the Node status', (t) => {
  const capacity = { cpu: '2', 'example.com/dongle': '4', 'node.kubernetes.io/x': '1', 'ephemeral-storage': '1Ki' };
  t.deepEqual(patchedExtendedResources({ capacity }), { 'example.com/dongle': '4' });
  const conditions = ['Ready', 'KernelDeadlock', 'KontikiLimited'].map((type) => ({ type, status: 'False' }));
  t.deepEqual(
    foreignNodeConditions({ conditions }).map(({ type }) => type),
    ['KernelDeadlock'],
  );
});

test("a Pod's probe metrics are removed together with the Pod", (t) => {
  const metrics = createKubeletMetrics(createSimWorld().clock());
  const probe = { probe_type: 'Readiness', container: 'c', namespace: 'shop', result: 'successful' } as const;
  metrics.probed({ ...probe, pod: 'web-1', pod_uid: 'u1' }, 0.1);
  const before = metrics.probes.text();
  metrics.probed({ ...probe, pod: 'web-2', pod_uid: 'u2' }, 0.1);
  metrics.keepPods([pod]);
  t.is(metrics.probes.text(), before);
});
