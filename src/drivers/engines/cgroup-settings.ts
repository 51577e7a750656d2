/** Writes to the cgroup of a running container what its engine has no field or call for. */
import { closeSync, constants, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { CGROUP_ROOT, cgroupsOfContainer, writableCgroupRoot } from './cgroup.ts';

/** A running container, and the log that reports a setting that its cgroup has refused. */
interface RunningContainer {
  pid: number | undefined;
  id: string;
  log: Log;
}

const SETTING_REFUSED: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'New containers may lack their limit of processes, or outlive a process that is killed for memory.',
  remedy: `Let the node write to ${CGROUP_ROOT}, then restart those Pods.`,
  afterMs: 0,
  expiresMs: 600_000,
};

/**
 * Limits the number of processes of a running container with cgroup v1, for which the CRI has no field. Existing
 * processes keep running.
 */
export const setContainerPidsLimit = (container: RunningContainer, most: number, groupsOf = cgroupsOfContainer): void =>
  applySetting(container, { controller: 'pids', file: 'pids.max', value: most }, groupsOf);

const OOM_GROUP: CgroupSetting = { controller: '', file: 'memory.oom.group', value: 1 };

/** Makes the OOM killer end a running container whole, for which Docker has no field. Needs cgroup v2. */
export const setContainerOomGroup = (container: RunningContainer, groupsOf = cgroupsOfContainer): void =>
  applySetting(container, OOM_GROUP, groupsOf);

/**
 * Repeats `setContainerOomGroup`. With Docker's cgroup driver `systemd`, a container is a unit, and `systemctl
 * daemon-reload` writes all attributes of its cgroup again from the unit's properties. systemd knows nothing of our write,
 * so it puts back 0, and the container would outlive a process that is killed for memory. No event tells of that.
 */
export function renewContainerOomGroup(pid: number, containerId: string, groupsOf = cgroupsOfContainer): void {
  try {
    writeSetting(pid, containerId, OOM_GROUP, groupsOf);
  } catch {
    // The container has exited, or its cgroup refuses writes, which was reported when it started.
  }
}

/** Kills all processes of a container without its engine. Does nothing before Linux 5.14, or with cgroup v1. */
export function killContainerCgroup(pid: number, containerId: string): void {
  try {
    writeSetting(pid, containerId, { controller: '', file: 'cgroup.kill', value: 1 }, cgroupsOfContainer);
  } catch {
    // The container has exited, or its cgroup is out of this process's reach.
  }
}

interface CgroupSetting {
  controller: string;
  file: string;
  value: number;
}

function writeSetting(
  pid: number,
  containerId: string,
  { controller, file, value }: CgroupSetting,
  groupsOf: typeof cgroupsOfContainer,
): void {
  const group = groupsOf(pid, containerId).get(controller);
  if (!group?.includes(containerId)) return;
  // With O_CREAT, a file that this kernel lacks would look like a refusal.
  const fd = openSync(join(writableCgroupRoot(), controller, group, file), constants.O_WRONLY);
  try {
    writeSync(fd, String(value));
  } finally {
    closeSync(fd);
  }
}

function applySetting(
  { pid, id, log }: RunningContainer,
  setting: CgroupSetting,
  groupsOf: typeof cgroupsOfContainer,
): void {
  try {
    if (pid !== undefined) writeSetting(pid, id, setting, groupsOf);
  } catch (error) {
    // The container has exited, or its cgroup lacks the controller.
    if (['ENOENT', 'ESRCH', 'ENODEV'].includes((error as NodeJS.ErrnoException).code ?? '')) return;
    log.warn(`failed to set ${setting.file} of a container`, { error: errorMessageOf(error) }, SETTING_REFUSED);
  }
}
