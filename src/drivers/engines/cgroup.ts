/**
 * Reads a container's resource usage from its cgroup files, for cgroup v1 and v2. They are much faster to read than the
 * engine's statistics, which also omit containers that use another container's network.
 */
import { existsSync, readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import type { BlockDeviceIoCounters, ContainerResources, ContainerUsage } from '#src/base/ports/runtime.ts';
import { CONTAINER_ENGINE_FS_ROOT, nodeContainerName } from '../system/node-container.ts';

export const CGROUP_ROOT = '/sys/fs/cgroup';

/** The container of the nodes has a read-only copy of the engine's mount, and reaches the original by another path. */
export const writableCgroupRoot = (): string =>
  `${nodeContainerName() === undefined ? '' : CONTAINER_ENGINE_FS_ROOT}${CGROUP_ROOT}`;

type Read = (path: string) => string;

const readFile: Read = (path) => readFileSync(path, 'utf8');

/** Parses lines of the form `rss 4096`. */
const fieldsOf = (text: string): Map<string, number> =>
  new Map(text.split('\n').map((line) => [line.split(' ')[0] ?? '', Number(line.split(' ')[1])]));

/** Returns true if the machine uses cgroup v2, which has all controllers in one tree. */
export const isCgroupV2 = (): boolean => existsSync(`${CGROUP_ROOT}/cgroup.controllers`);

/** A container's cgroup paths, keyed by controller. With cgroup v2 the key is the empty string. */
export function cgroupsOfContainer(pid: number, containerId: string, read: Read = readFile): Map<string, string> {
  const lines = read(`/proc/${pid}/cgroup`).trim().split('\n');
  return new Map(
    lines.flatMap((line) => {
      const [, controllers = '', path = ''] = /^\d+:([^:]*):(.*)$/.exec(line) ?? [];
      const group = groupOf(containerId, path);
      return controllers.split(',').map((controller): [string, string] => [controller, group]);
    }),
  );
}

/**
 * Reads a container's usage from its cgroup; undefined if the container has exited or its cgroup is not visible from
 * here.
 */
export function readCgroupUsageOfProcess(
  pid: number,
  containerId: string,
  read: Read = readFile,
): ContainerUsage | undefined {
  try {
    const groups = cgroupsOfContainer(pid, containerId, read);
    const old = groups.get('memory');
    const at = (controller: string, file: string): string =>
      read(`${CGROUP_ROOT}/${controller}${groups.get(controller)}/${file}`);
    return old === undefined
      ? unified(containerId, (file) => read(`${CGROUP_ROOT}${groups.get('')}/${file}`), read)
      : legacy(containerId, at, read);
  } catch {
    return undefined;
  }
}

/**
 * Rejects a memory limit below a running container's current usage. cgroup v1 rejects that by itself, but v2 would kill
 * a process.
 */
export function rejectMemoryLimitBelowUsage(
  used: ContainerUsage | undefined,
  { memoryBytes = Infinity }: ContainerResources,
): void {
  if (used === undefined || used.memoryBytes <= memoryBytes) return;
  const message = `the memory limit cannot become ${memoryBytes} bytes while the container uses ${used.memoryBytes}`;
  throw new KontikiError('RUNTIME_REFUSED', message, 'later');
}

/**
 * The container's top-level cgroup, whose name contains its id. A systemd or Docker inside the container moves the
 * first process into a nested cgroup.
 */
function groupOf(containerId: string, path: string): string {
  const at = path.indexOf(containerId);
  const end = at < 0 ? -1 : path.indexOf('/', at);
  return end < 0 ? path : path.slice(0, end);
}

/** Reads an optional file, and returns '' if it is missing, as on kernels without CPU limits. */
function orNothing(read: () => string): string {
  try {
    return read();
  } catch {
    return '';
  }
}

/** The CPU throttling statistics. A container without a CPU limit has no periods, and reports none. */
function throttled(stat: Map<string, number>, waitMicros: number): Pick<ContainerUsage, 'throttled'> {
  const periods = stat.get('nr_periods') ?? 0;
  return periods === 0 ? {} : { throttled: { periods, waits: stat.get('nr_throttled') ?? 0, waitMicros } };
}

const names = new Map<string, string>();

/** Resolves a device number to its name: `8:0` is /dev/sda. */
function deviceName(number: string, read: (path: string) => string): string {
  let name = names.get(number);
  if (name === undefined) {
    const said = orNothing(() => read(`/sys/dev/block/${number}/uevent`));
    names.set(number, (name = `/dev/${/^DEVNAME=(.+)$/m.exec(said)?.[1] ?? number}`));
  }
  return name;
}

type Amounts = Omit<BlockDeviceIoCounters, 'device'>;

/** Builds the I/O statistics of each device. Missing counters are zero. */
function devicesOf(found: Map<string, Partial<Amounts>>, read: Read): BlockDeviceIoCounters[] {
  const nothing = { readBytes: 0, writtenBytes: 0, reads: 0, writes: 0 };
  return [...found].map(([number, amounts]) => ({ device: deviceName(number, read), ...nothing, ...amounts }));
}

/** Parses cgroup v1 I/O statistics, with lines of the form `8:0 Read 4096`. */
function legacyDevices(bytes: string, times: string, read: Read): BlockDeviceIoCounters[] {
  const found = new Map<string, Partial<Amounts>>();
  for (const [text, keys] of [
    [bytes, { Read: 'readBytes', Write: 'writtenBytes' }],
    [times, { Read: 'reads', Write: 'writes' }],
  ] as const)
    for (const [, number = '', way = '', amount] of text.matchAll(/^(\d+:\d+) (Read|Write) (\d+)$/gm))
      found.set(number, { ...found.get(number), [keys[way as 'Read' | 'Write']]: Number(amount) });
  return devicesOf(found, read);
}

/** Parses cgroup v2 I/O statistics, with lines of the form `8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=0 dios=0`. */
function unifiedDevices(text: string, read: Read): BlockDeviceIoCounters[] {
  const found = new Map<string, Partial<Amounts>>();
  for (const line of text.split('\n')) {
    const [number = '', ...pairs] = line.trim().split(' ');
    if (!/^\d+:\d+$/.test(number)) continue;
    const {
      rbytes = 0,
      wbytes = 0,
      rios = 0,
      wios = 0,
    } = Object.fromEntries(
      pairs.map((pair): [string, number] => [pair.split('=')[0] ?? '', Number(pair.split('=')[1])]),
    );
    found.set(number, { readBytes: rbytes, writtenBytes: wbytes, reads: rios, writes: wios });
  }
  return devicesOf(found, read);
}

function legacy(containerId: string, at: (controller: string, file: string) => string, whole: Read): ContainerUsage {
  const usageBytes = Number(at('memory', 'memory.usage_in_bytes'));
  const fields = fieldsOf(at('memory', 'memory.stat'));
  const field = (name: string): number => fields.get(`total_${name}`) ?? fields.get(name) ?? 0;
  const passed = at('blkio', 'blkio.throttle.io_service_bytes');
  const cpu = fieldsOf(orNothing(() => at('cpu', 'cpu.stat')));
  const sum = (way: string): number =>
    [...passed.matchAll(new RegExp(`^\\S+ ${way} (\\d+)$`, 'gm'))].reduce(
      (total, [, bytes]) => total + Number(bytes),
      0,
    );
  return {
    containerId,
    cpuMicros: Math.round(Number(at('cpuacct', 'cpuacct.usage')) / 1000),
    memoryBytes: Math.max(0, usageBytes - field('inactive_file')),
    memory: { usageBytes, rssBytes: field('rss'), cacheBytes: field('cache'), swapBytes: field('swap') },
    disk: { readBytes: sum('Read'), writtenBytes: sum('Write') },
    devices: legacyDevices(
      passed,
      orNothing(() => at('blkio', 'blkio.throttle.io_serviced')),
      whole,
    ),
    processes: Number(at('pids', 'pids.current')),
    ...throttled(cpu, Math.round((cpu.get('throttled_time') ?? 0) / 1000)),
  };
}

function unified(containerId: string, read: (file: string) => string, whole: Read): ContainerUsage {
  const usageBytes = Number(read('memory.current'));
  const fields = fieldsOf(read('memory.stat'));
  const passed = read('io.stat');
  const cpu = fieldsOf(read('cpu.stat'));
  const sum = (way: string): number =>
    [...passed.matchAll(new RegExp(`\\b${way}=(\\d+)`, 'g'))].reduce((total, [, bytes]) => total + Number(bytes), 0);
  return {
    containerId,
    cpuMicros: cpu.get('usage_usec') ?? 0,
    memoryBytes: Math.max(0, usageBytes - (fields.get('inactive_file') ?? 0)),
    memory: {
      usageBytes,
      rssBytes: fields.get('anon') ?? 0,
      cacheBytes: fields.get('file') ?? 0,
      // A kernel without swap has no such file.
      swapBytes: Number(orNothing(() => read('memory.swap.current'))),
    },
    disk: { readBytes: sum('rbytes'), writtenBytes: sum('wbytes') },
    devices: unifiedDevices(passed, whole),
    processes: Number(read('pids.current')),
    ...throttled(cpu, cpu.get('throttled_usec') ?? 0),
  };
}
