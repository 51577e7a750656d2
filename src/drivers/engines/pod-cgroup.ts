/**
 * The cgroup that bounds all containers of a Pod together, for a Pod with `resources.limits` of its own. Engines only
 * place containers below a parent cgroup, so the node creates that parent and sets its limits, as the kubelet does.
 */
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PodLimits, SandboxSpec } from '#src/base/ports/runtime.ts';
import { type CgroupManager, PODS_CGROUP_PATHS } from '../pods-cgroup/parent.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { isCgroupV2 } from './cgroup.ts';

const ROOT = '/sys/fs/cgroup';
const CPU_PERIOD_US = 100_000;
/** The smallest CPU quota that the kernel accepts. */
const CPU_QUOTA_US_MIN = 1000;
/** Where `systemctl set-property --runtime` keeps a unit's settings. */
const SYSTEMD_SETTINGS = '/run/systemd/system.control';

type PodAttempt = Pick<SandboxSpec, 'podUid' | 'attempt'>;

/** The name has no further dash, which systemd would read as a level of the hierarchy. */
const nameOf = ({ podUid, attempt }: PodAttempt): string => `kontiki-pod_${podUid.replaceAll(/\W/g, '_')}_${attempt}`;
const sliceOf = (pod: PodAttempt): string => `${nameOf(pod)}.slice`;
const pathOf = (pod: PodAttempt, manager: CgroupManager, parent = ''): string =>
  manager === 'systemd' ? `${PODS_CGROUP_PATHS.systemd}/${sliceOf(pod)}` : `${parent}/${nameOf(pod)}`;
const directoryOf = (controller: string, path: string): string =>
  `${ROOT}${isCgroupV2() ? '' : `/${controller}`}${path}`;
const systemctl = (...args: string[]): Promise<string> =>
  runSystemCommand(findProgram('systemctl') ?? 'systemctl', args);

/**
 * Creates the Pod's cgroup, and returns the parent to name to the engine. If that is not possible, the Pod still runs,
 * and a note tells what is missing. `parent` is the cgroup of all Pods, if there is one.
 */
export async function createPodCgroup(
  spec: SandboxSpec,
  manager: CgroupManager,
  parent?: string,
): Promise<{ cgroupParent?: string; notes: string[] }> {
  const { limits } = spec;
  if (limits === undefined) return { notes: [] };
  try {
    if (manager === 'none') throw new Error('the engine is rootless');
    accessSync(directoryOf('memory', ''), constants.W_OK);
    const path = pathOf(spec, manager, parent);
    if (manager === 'systemd') await startSlice(sliceOf(spec), limits);
    else writeLimits(path, limits);
    requireMemoryLimit(path, limits);
    return { cgroupParent: manager === 'systemd' ? sliceOf(spec) : path, notes: [] };
  } catch (error) {
    await removePodCgroup(spec);
    const note = "the Pod's limits bound each container, but not their sum: the node cannot create a cgroup";
    return { notes: [`${note} (${errorMessageOf(error)})`] };
  }
}

const quotaOf = (cpuMillis: number): number => Math.max(CPU_QUOTA_US_MIN, (cpuMillis * CPU_PERIOD_US) / 1000);

function writeLimits(path: string, { cpuMillis, memoryBytes }: PodLimits): void {
  const isV2 = isCgroupV2();
  const write = (controller: string, file: string, value: number | string): void => {
    mkdirSync(directoryOf(controller, path), { recursive: true });
    // With cgroup v2, a group has only the controllers that its parent hands down.
    for (const above of isV2 ? ['/', dirname(path)] : [])
      writeFileSync(join(ROOT, above, 'cgroup.subtree_control'), `+${controller}`);
    writeFileSync(`${directoryOf(controller, path)}/${file}`, String(value));
  };
  if (memoryBytes !== undefined) write('memory', isV2 ? 'memory.max' : 'memory.limit_in_bytes', memoryBytes);
  if (cpuMillis !== undefined) write('cpu', isV2 ? 'cpu.max' : 'cpu.cfs_quota_us', quotaOf(cpuMillis));
}

/** systemd would undo a write to the files of its own cgroups, so it is asked instead. */
async function startSlice(slice: string, { cpuMillis, memoryBytes }: PodLimits): Promise<void> {
  const properties = [
    ...(memoryBytes === undefined ? [] : [`MemoryMax=${memoryBytes}`]),
    ...(cpuMillis === undefined ? [] : [`CPUQuota=${Math.ceil((100 * quotaOf(cpuMillis)) / CPU_PERIOD_US)}%`]),
  ];
  await systemctl('start', slice);
  await systemctl('set-property', '--runtime', slice, ...properties);
}

/** Reads the limit back: systemd accepts one without a word even if the kernel has no memory controller. */
function requireMemoryLimit(path: string, { memoryBytes }: PodLimits): void {
  if (memoryBytes === undefined) return;
  const file = `${directoryOf('memory', path)}/${isCgroupV2() ? 'memory.max' : 'memory.limit_in_bytes'}`;
  const text = readFileSync(file, 'utf8').trim();
  if (!(Number(text) <= memoryBytes)) throw new Error(`${file} is ${text}`);
}

/** Removes the Pod's cgroup, if it has one. Call this after its containers are gone. Never rejects. */
export async function removePodCgroup(pod: PodAttempt): Promise<void> {
  const settings = `${SYSTEMD_SETTINGS}/${sliceOf(pod)}.d`;
  const isSlice = existsSync(settings);
  const path = isSlice
    ? pathOf(pod, 'systemd')
    : ['', PODS_CGROUP_PATHS.cgroupfs]
        .map((parent) => pathOf(pod, 'cgroupfs', parent))
        .find((one) => ['memory', 'cpu'].some((controller) => existsSync(directoryOf(controller, one))));
  if (path === undefined) return;
  try {
    if (isSlice) {
      await systemctl('stop', sliceOf(pod));
      rmSync(settings, { recursive: true });
    }
    // With cgroup v1 the engine has created the parent for every controller, also for those that systemd ignores.
    for (const controller of isCgroupV2() ? [''] : readdirSync(ROOT))
      if (existsSync(directoryOf(controller, path))) rmdirSync(directoryOf(controller, path));
  } catch {
    // A process is still in it. An empty cgroup bounds nothing, and goes with the next reboot.
  }
}
