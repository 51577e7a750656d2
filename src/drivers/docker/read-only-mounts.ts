/**
 * Read-only mounts and their submounts. Since API 1.44 an engine makes submounts read-only by default; Kubernetes does so
 * only if a Pod asks for it (KEP-3857).
 */
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { rejectRecursiveReadOnly } from '../engines/mounts.ts';
import { callDockerEngine, type DockerEngine } from './engine.ts';

export const DOCKER_MOUNT_PROPAGATION = { HostToContainer: 'rslave', Bidirectional: 'rshared' } as const;
const API = [1, 44] as const;
const KERNEL = [5, 12] as const;

type Mount = Pick<ContainerMount, 'readOnly' | 'recursiveReadOnly' | 'propagation'>;

/** The bind options of a mount. Older engines ignore these fields and leave submounts unchanged. */
export function bindOptionsOf({ readOnly, recursiveReadOnly, propagation }: Mount): object | undefined {
  const options = {
    ...(propagation === undefined ? {} : { Propagation: DOCKER_MOUNT_PROPAGATION[propagation] }),
    ...(readOnly && recursiveReadOnly === undefined ? { ReadOnlyNonRecursive: true } : {}),
    // The engine rejects recursive read-only mounts with any propagation other than `rprivate`.
    ...(readOnly && recursiveReadOnly === 'Enabled' ? { ReadOnlyForceRecursive: true, Propagation: 'rprivate' } : {}),
  };
  return Object.keys(options).length === 0 ? undefined : options;
}

function isFrom(version: string, [major, minor]: readonly [number, number]): boolean {
  const [first = 0, second = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return first > major || (first === major && second >= minor);
}

/**
 * Rejects recursive read-only mounts if the engine or kernel is too old, because the engine would silently ignore the
 * option.
 * @throws RUNTIME_UNSUPPORTED.
 */
export async function checkRecursiveReadOnly(engine: DockerEngine, mounts: readonly ContainerMount[]): Promise<void> {
  if (!mounts.some(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled')) return;
  const { ApiVersion, KernelVersion } = await callDockerEngine(engine, 'version', engine.calls.version());
  rejectRecursiveReadOnly(mounts, isFrom(ApiVersion, API) && isFrom(KernelVersion, KERNEL));
}
