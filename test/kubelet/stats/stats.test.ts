/** Tests of a node's usage statistics: Prometheus metrics under cAdvisor's names, and Kubernetes' Summary API. */
import test from 'ava';

import type { Pod } from '#src/api/objects/pod.ts';
import { readCgroupUsageOfProcess, rejectMemoryLimitBelowUsage } from '#src/drivers/engines/cgroup.ts';
import { parseProcNetDev } from '#src/drivers/engines/traffic.ts';
import type { NodeStats } from '#src/kubelet/stats/measurements.ts';
import { buildStatsSummary } from '#src/kubelet/stats/summary.ts';
import { formatCadvisorMetrics, formatResourceMetrics } from '#src/kubelet/stats/text.ts';

const DEV = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0       0          0
  eth0: 5000      40    1    2    0     0          0         0     7000      50    3    4    0     0       0          0
`;

const AT = Date.parse('2026-12-20T12:00:00Z');
const pod: Pod = {
  metadata: { name: 'web-1', namespace: 'shop', uid: 'u1' },
  spec: {
    containers: [
      { name: 'c', image: 'web:1', resources: { requests: { cpu: '250m' }, limits: { cpu: '500m', memory: '64Mi' } } },
    ],
  },
  status: { startTime: '2026-12-20T11:00:00Z' },
};
const stats: NodeStats = {
  nodeName: 'n1',
  atMs: AT,
  startedAtMs: AT - 7_200_000,
  machine: { cpuMillis: 2000, memoryBytes: 4 * 2 ** 30 },
  own: { cpuMicros: 90_500_000, memoryBytes: 2 ** 30, isWhole: true },
  disk: { bytes: 1000, availableBytes: 400, inodes: 10, inodesFree: 7 },
  imageDisk: { bytes: 5000, availableBytes: 100, inodes: 0, inodesFree: 0 },
  network: undefined,
  report: {
    atMs: AT,
    windowMs: 5000,
    node: { cpuNanos: 700_000_000, memoryBytes: 2 ** 30 },
    pods: [{ uid: 'u1', containers: [{ name: 'c', cpuNanos: 1_000_000, memoryBytes: 2 ** 20 }] }],
  },
  pods: [
    {
      pod,
      network: parseProcNetDev(DEV),
      containers: [
        {
          state: {
            id: 'abc',
            sandboxId: 's',
            podUid: 'u1',
            name: 'c',
            attempt: 0,
            state: 'running',
            image: 'web:1',
            imageId: 'i',
            createdAtMs: AT,
            startedAtMs: AT - 60_000,
            labels: {},
          },
          usage: {
            containerId: 'abc',
            cpuMicros: 1_500_000,
            memoryBytes: 2 ** 20,
            memory: { usageBytes: 2 ** 21, rssBytes: 2 ** 19, cacheBytes: 2 ** 18 },
            throttled: { periods: 40, waits: 10, waitMicros: 250_000 },
            devices: [{ device: '/dev/sda', readBytes: 10, writtenBytes: 20, reads: 3, writes: 4 }],
          },
        },
      ],
      disk: {
        atMs: AT,
        containers: new Map([['c', { writtenBytes: 30, logBytes: 5 }]]),
        volumes: [
          {
            name: 'data',
            claim: 'data-web-1',
            space: { bytes: 900, availableBytes: 90, inodes: 8, inodesFree: 2 },
            usedBytes: 810,
          },
          {
            name: 'cache',
            claim: undefined,
            space: { bytes: 1000, availableBytes: 400, inodes: 10, inodesFree: 7 },
            usedBytes: 7,
          },
        ],
      },
    },
  ],
};

const series = (text: string, name: string): string[] =>
  text.split('\n').filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `));

test("formatCadvisorMetrics reports the machine, the Pod and its container with cAdvisor's metric names and labels", (t) => {
  const text = formatCadvisorMetrics(stats);
  const cpu = series(text, 'container_cpu_usage_seconds_total');
  t.is(cpu.length, 3);
  t.is(
    cpu[0],
    `container_cpu_usage_seconds_total{cpu="total",container="",image="",name="",namespace="",pod="",id="/"} 90.5 ${AT}`,
  );
  t.regex(cpu[1] ?? '', /container="".*namespace="shop",pod="web-1",id="[^"]+"\} 1\.5 /);
  t.regex(
    cpu[2] ?? '',
    /container="c",image="web:1",name="abc",namespace="shop",pod="web-1",id="\/kubepods\/burstable\/podu1\/abc"/,
  );
  t.regex(
    series(text, 'container_network_receive_bytes_total').join(),
    /pod="web-1",id="[^"]+",interface="eth0"\} 5000 /,
  );
  t.regex(series(text, 'container_network_transmit_packets_dropped_total').join(), /\} 4 /);
  // Kubernetes' dashboards select disks by device name.
  t.regex(series(text, 'container_fs_writes_total').join(), /device="\/dev\/sda",container="c".*\} 4 /);
  t.regex(series(text, 'container_spec_cpu_quota').join(), /\} 50000 /);
  t.regex(series(text, 'container_cpu_cfs_throttled_periods_total').join(), /container="c".*\} 10 /);
  t.regex(series(text, 'container_cpu_cfs_throttled_seconds_total').join(), /\} 0\.25 /);
  t.regex(series(text, 'container_spec_memory_limit_bytes').join(), /\} 67108864 /);
  t.deepEqual(series(text, 'machine_cpu_cores'), [`machine_cpu_cores 2 ${AT}`]);
  // Each metric must have exactly one TYPE line, before its samples, or a scraper rejects the text.
  const names = [...text.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name);
  t.is(new Set(names).size, names.length);
  t.notRegex(text, /undefined|NaN/);
});

test('formatResourceMetrics reports nodes, Pods and containers under separate metric names', (t) => {
  const text = formatResourceMetrics(stats);
  t.deepEqual(series(text, 'container_cpu_usage_seconds_total'), [
    `container_cpu_usage_seconds_total{container="c",namespace="shop",pod="web-1"} 1.5 ${AT}`,
  ]);
  t.deepEqual(series(text, 'pod_memory_working_set_bytes'), [
    `pod_memory_working_set_bytes{namespace="shop",pod="web-1"} 1048576 ${AT}`,
  ]);
  t.deepEqual(series(text, 'node_cpu_usage_seconds_total'), [`node_cpu_usage_seconds_total 90.5 ${AT}`]);
});

test('summaryOf builds the stats summary and omits unmeasured values instead of reporting zero', (t) => {
  const time = '2026-12-20T12:00:00Z';
  t.like(buildStatsSummary(stats), {
    node: {
      nodeName: 'n1',
      startTime: '2026-12-20T10:00:00Z',
      cpu: { time, usageNanoCores: 700_000_000, usageCoreNanoSeconds: 90_500_000_000 },
      fs: { time, capacityBytes: 1000, usedBytes: 600, inodesUsed: 3 },
      runtime: { imageFs: { time, capacityBytes: 5000, availableBytes: 100 } },
    },
    pods: [
      {
        podRef: { name: 'web-1', namespace: 'shop', uid: 'u1' },
        network: { name: 'eth0', rxBytes: 5000, txBytes: 7000, rxErrors: 1, txErrors: 3 },
        containers: [
          {
            name: 'c',
            memory: { time, usageBytes: 2 ** 21, rssBytes: 2 ** 19, workingSetBytes: 2 ** 20 },
            rootfs: { time, capacityBytes: 5000, usedBytes: 30 },
            logs: { time, capacityBytes: 1000, usedBytes: 5 },
          },
        ],
        // The sum of the container's writable layer, its log and the Pod's ephemeral volume.
        'ephemeral-storage': { time, capacityBytes: 1000, usedBytes: 42 },
        volume: [
          { name: 'data', pvcRef: { name: 'data-web-1', namespace: 'shop' }, usedBytes: 810, inodesUsed: 6 },
          { name: 'cache', usedBytes: 7, availableBytes: 400 },
        ],
      },
    ],
  } as never);
  const bare = buildStatsSummary({ ...stats, own: undefined, disk: undefined, imageDisk: undefined, pods: [] }) as {
    node: object;
  };
  t.deepEqual(Object.keys(bare.node), ['nodeName', 'startTime']);
});

test("readCgroupUsageOfProcess reads a container's usage from cgroup v1 and cgroup v2 files", (t) => {
  const files =
    (all: Record<string, string>) =>
    (path: string): string => {
      const text = all[path];
      if (text === undefined) throw new Error(`no ${path}`);
      return text;
    };
  const old = files({
    '/proc/7/cgroup':
      '4:memory:/docker/a\n3:cpu,cpuacct:/docker/a\n2:blkio:/docker/a\n1:pids:/docker/a\n0::/docker/a\n',
    '/sys/fs/cgroup/memory/docker/a/memory.usage_in_bytes': '5000\n',
    '/sys/fs/cgroup/memory/docker/a/memory.stat':
      'rss 1\ninactive_file 1\ntotal_rss 3000\ntotal_cache 2000\ntotal_inactive_file 1500\n',
    '/sys/fs/cgroup/cpuacct/docker/a/cpuacct.usage': '7000000\n',
    '/sys/fs/cgroup/cpu/docker/a/cpu.stat': 'nr_periods 9\nnr_throttled 2\nthrottled_time 5000000\n',
    '/sys/fs/cgroup/blkio/docker/a/blkio.throttle.io_service_bytes':
      '8:0 Read 10\n8:0 Write 20\n8:16 Read 1\nTotal 31\n',
    '/sys/fs/cgroup/blkio/docker/a/blkio.throttle.io_serviced': '8:0 Read 3\n8:0 Write 4\nTotal 7\n',
    '/sys/fs/cgroup/pids/docker/a/pids.current': '4\n',
    '/sys/dev/block/8:0/uevent': 'MAJOR=8\nMINOR=0\nDEVNAME=sda\nDEVTYPE=disk\n',
  });
  const used = {
    containerId: 'a',
    cpuMicros: 7000,
    memoryBytes: 3500,
    memory: { usageBytes: 5000, rssBytes: 3000, cacheBytes: 2000, swapBytes: 0 },
    disk: { readBytes: 11, writtenBytes: 20 },
    devices: [
      { device: '/dev/sda', readBytes: 10, writtenBytes: 20, reads: 3, writes: 4 },
      { device: '/dev/8:16', readBytes: 1, writtenBytes: 0, reads: 0, writes: 0 },
    ],
    processes: 4,
    throttled: { periods: 9, waits: 2, waitMicros: 5000 },
  };
  t.deepEqual(readCgroupUsageOfProcess(7, 'a', old), used);
  t.is(readCgroupUsageOfProcess(8, 'a', old), undefined);

  // The file contents are in the format of Linux 6.1.
  const place = '/sys/fs/cgroup/system.slice/docker-a.scope';
  const unified = files({
    '/proc/7/cgroup': '0::/system.slice/docker-a.scope\n',
    '/proc/9/cgroup': '0::/system.slice/docker-a.scope/init.scope\n',
    [`${place}/memory.current`]: '9080832\n',
    [`${place}/memory.stat`]:
      'anon 53248\nfile 8503296\nkernel 524288\nkernel_stack 16384\nfile_mapped 0\ninactive_anon 49152\nactive_anon 4096\ninactive_file 8462336\nactive_file 40960\n',
    [`${place}/cpu.stat`]:
      'usage_usec 1823513\nuser_usec 523099\nsystem_usec 1300414\nnr_periods 23\nnr_throttled 17\nthrottled_usec 1231491\n',
    [`${place}/io.stat`]:
      '254:0 rbytes=114688 wbytes=8388608 rios=2 wios=8 dbytes=0 dios=0\n8:16 rbytes=1 wbytes=0 rios=1 wios=0 dbytes=0 dios=0\n',
    [`${place}/pids.current`]: '1\n',
    [`${place}/memory.swap.current`]: '4096\n',
    '/sys/dev/block/254:0/uevent': 'DEVNAME=vda\n',
  });
  const found = {
    containerId: 'a',
    cpuMicros: 1_823_513,
    memoryBytes: 618_496,
    memory: { usageBytes: 9_080_832, rssBytes: 53_248, cacheBytes: 8_503_296, swapBytes: 4096 },
    disk: { readBytes: 114_689, writtenBytes: 8_388_608 },
    devices: [
      { device: '/dev/vda', readBytes: 114_688, writtenBytes: 8_388_608, reads: 2, writes: 8 },
      { device: '/dev/8:16', readBytes: 1, writtenBytes: 0, reads: 1, writes: 0 },
    ],
    processes: 1,
    throttled: { periods: 23, waits: 17, waitMicros: 1_231_491 },
  };
  t.deepEqual(readCgroupUsageOfProcess(7, 'a', unified), found);
  t.deepEqual(readCgroupUsageOfProcess(9, 'a', unified), found, 'with a systemd of its own');

  t.notThrows(() => rejectMemoryLimitBelowUsage(found, { memoryBytes: 1 << 20 }));
  t.notThrows(() => rejectMemoryLimitBelowUsage(found, {}));
  t.throws(() => rejectMemoryLimitBelowUsage(found, { memoryBytes: 600_000 }), {
    message: /600000 bytes while .* uses 618496/,
  });
});
