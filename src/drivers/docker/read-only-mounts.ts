/**
 * Read-only mounts and their submounts. Since API 1.44 an engine makes submounts read-only by default; Kubernetes does so
 * only if a Pod asks for it (KEP-3857).
 */
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { refuseRecursion } from '../engines/mounts.ts';
import { call, type Engine } from './engine.ts';

export const PROPAGATION = { HostToContainer: 'rslave', Bidirectional: 'rshared' } as const;
const API = [1, 44] as const;
const KERNEL = [5, 12] as const;

type Mount = Pick<ContainerMount, 'readOnly' | 'recursiveReadOnly' | 'propagation'>;

/** Engines of before do not know the fields, and leave what is below as it is. */
export function bindOptionsOf({ readOnly, recursiveReadOnly, propagation }: Mount): object | undefined {
  const options = {
    ...(propagation === undefined ? {} : { Propagation: PROPAGATION[propagation] }),
    ...(readOnly && recursiveReadOnly === undefined ? { ReadOnlyNonRecursive: true } : {}),
    // The engine refuses it with any other.
    ...(readOnly && recursiveReadOnly === 'Enabled' ? { ReadOnlyForceRecursive: true, Propagation: 'rprivate' } : {}),
  };
  return Object.keys(options).length === 0 ? undefined : options;
}

function isFrom(version: string, [major, minor]: readonly [number, number]): boolean {
  const [first = 0, second = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return first > major || (first === major && second >= minor);
}

/** The engine would take the wish, and not heed it. Faults: RUNTIME_UNSUPPORTED. */
export async function checkRecursion(engine: Engine, mounts: readonly ContainerMount[]): Promise<void> {
  if (!mounts.some(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled')) return;
  const { ApiVersion, KernelVersion } = await call(engine, 'version', engine.calls.version());
  refuseRecursion(mounts, isFrom(ApiVersion, API) && isFrom(KernelVersion, KERNEL));
}
