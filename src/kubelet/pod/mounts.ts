/** The mounts of a container, from its Pod's volumes. Pure. */
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ContainerMount, ContainerSpec } from '#src/base/ports/runtime.ts';
import { expandSubPathExpr } from '../spec/environment.ts';

/**
 * Whether the node writes a volume's files from API objects. Such volumes are read-only, because a change would affect
 * only the Pod's own copy, and be undone by the next change of the source.
 */
const isWritten = (volume: Volume | undefined): boolean =>
  (volume?.configMap ?? volume?.secret ?? volume?.downwardAPI ?? volume?.projected) !== undefined;

const isReadOnly = (volume: Volume | undefined): boolean =>
  volume?.persistentVolumeClaim?.readOnly === true || volume?.image !== undefined || isWritten(volume);

/** The block volumes of a container, as devices. @throws KUBELET_CONFIG, KUBELET_VOLUME_UNUSABLE. */
export function volumeDevicesOf(
  pod: Pod,
  container: Container,
  volumes: ReadonlyMap<string, string>,
): NonNullable<ContainerSpec['devices']> {
  return (container.volumeDevices ?? []).map(({ name, devicePath }) => {
    const hostPath = volumes.get(name);
    if (hostPath === undefined)
      throw new KontikiError('KUBELET_VOLUME_UNUSABLE', `volume "${name}" is not mounted yet`, 'later');
    const isRead = isReadOnly(pod.spec?.volumes?.find((volume) => volume.name === name));
    return { hostPath, containerPath: devicePath, permissions: isRead ? 'r' : 'mrw' };
  });
}

/** The mounts of a container. `volumes` maps each volume to its path on this host. @throws KUBELET_CONFIG, KUBELET_VOLUME_UNUSABLE. */
export function buildContainerMounts(
  pod: Pod,
  container: Container,
  { volumes, env }: { volumes: ReadonlyMap<string, string>; env: ReadonlyMap<string, string> },
): ContainerMount[] {
  return (container.volumeMounts ?? []).map((mount) => {
    const hostPath = volumes.get(mount.name);
    if (hostPath === undefined)
      throw new KontikiError('KUBELET_VOLUME_UNUSABLE', `volume "${mount.name}" is not mounted yet`, 'later');
    const subPath = mount.subPathExpr ? expandSubPathExpr(mount.subPathExpr, env) : mount.subPath;
    if (subPath?.startsWith('/') || subPath?.split('/').includes('..'))
      throw new KontikiError(
        'KUBELET_CONFIG',
        `subPath "${subPath}" must be a path below the volume, without ".."`,
        'later',
      );
    const propagation = mount.mountPropagation;
    const volume = pod.spec?.volumes?.find(({ name }) => name === mount.name);
    const recursion = mount.readOnly ? mount.recursiveReadOnly : undefined;
    return {
      volume: mount.name,
      hostPath,
      ...(subPath ? { subPath } : {}),
      containerPath: mount.mountPath,
      readOnly: (mount.readOnly ?? false) || isReadOnly(volume),
      ...(isWritten(volume) ? { isWritten: true } : {}),
      ...(recursion === 'Enabled' || recursion === 'IfPossible' ? { recursiveReadOnly: recursion } : {}),
      ...(propagation === 'HostToContainer' || propagation === 'Bidirectional' ? { propagation } : {}),
    };
  });
}
