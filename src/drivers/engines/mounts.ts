/** The mounts of containers, and the files that the node mounts in addition to a Pod's volumes. */
import { KontikiError } from '#src/base/errors.ts';
import type { ContainerMount, ContainerSpec } from '#src/base/ports/runtime.ts';

/** A bind mount. `isOwn` is true if its source is in the node's data directory. */
export type BindMount = Omit<ContainerMount, 'volume'> & { isOwn?: boolean };

export interface NodeProvidedFiles {
  hosts?: string;
  resolv?: string;
  /** The container's termination message file. */
  message?: string;
}

/** The files that the node mounts into each container. A volume that is mounted at the same path wins. */
export function nodeProvidedFileMounts(
  { hosts, resolv, message }: NodeProvidedFiles,
  { mounts, terminationMessage }: ContainerSpec,
): { hostPath: string; containerPath: string }[] {
  return [
    { hostPath: hosts, containerPath: '/etc/hosts' },
    { hostPath: resolv, containerPath: '/etc/resolv.conf' },
    { hostPath: message, containerPath: terminationMessage?.path },
  ].flatMap(({ hostPath, containerPath }) =>
    hostPath === undefined ||
    containerPath === undefined ||
    mounts.some((mount) => mount.containerPath === containerPath)
      ? []
      : [{ hostPath, containerPath }],
  );
}

/**
 * Rejects recursive read-only mounts if the engine does not support them.
 * @throws RUNTIME_UNSUPPORTED, with Kubernetes' message.
 */
export function rejectRecursiveReadOnly(mounts: readonly ContainerMount[], isSupported: boolean): void {
  const asking = mounts.find(({ recursiveReadOnly }) => recursiveReadOnly === 'Enabled');
  if (asking === undefined || isSupported) return;
  throw new KontikiError(
    'RUNTIME_UNSUPPORTED',
    `volume "${asking.volume}" requested recursive read-only mode, but it is not supported by the runtime`,
    'never',
  );
}
