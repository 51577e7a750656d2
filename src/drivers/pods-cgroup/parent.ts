/** Names the cgroup that holds all Pods to the engine, which creates it with the first container. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { findProgram, runSystemCommand } from '../system/commands.ts';

/** Who manages the engine's cgroups; `none` if they are out of this process's reach, as those of a rootless engine. */
export type CgroupManager = 'cgroupfs' | 'systemd' | 'none';

export const PODS_CGROUP_PATHS = { systemd: '/kontiki.slice', cgroupfs: '/kontiki' } as const;

/** Drop-ins for the slice of all Pods, and for those of single Pods in it. */
const DROP_INS = ['kontiki.slice', 'kontiki-.slice'].map((unit) => `/run/systemd/system/${unit}.d/shutdown.conf`);
const DROP_IN = `# Written by Kontiki. At a shutdown, systemd would kill the containers before the node has stopped them in order.
[Unit]
DefaultDependencies=no
`;

/** Returns the parent cgroup to name to an engine with this manager. */
export const podsParentOf = (manager: CgroupManager): string | undefined =>
  ({ none: undefined, cgroupfs: PODS_CGROUP_PATHS.cgroupfs, systemd: PODS_CGROUP_PATHS.systemd.slice(1) })[manager];

/** The same for an installed node, whose Pods must outlast the beginning of a shutdown. @throws DATAPLANE_COMMAND. */
export async function preparePodsParent(manager: CgroupManager): Promise<string | undefined> {
  if (manager !== 'systemd') return podsParentOf(manager);
  const missing = DROP_INS.filter((path) => !existsSync(path));
  for (const path of missing) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, DROP_IN);
  }
  // systemd notices new drop-ins only at a reload.
  if (missing.length > 0) await runSystemCommand(findProgram('systemctl') ?? 'systemctl', ['daemon-reload']);
  return podsParentOf(manager);
}

/** Removes what `preparePodsParent` has written. systemd resets the limits at its next reload. */
export function removePodsParentSettings(): void {
  for (const path of DROP_INS) rmSync(dirname(path), { recursive: true, force: true });
}
