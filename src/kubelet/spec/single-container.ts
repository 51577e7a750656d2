/**
 * Decides whether a Pod is just one container and needs nothing that outlasts it. A driver then needs no sandbox
 * container to hold the Pod's namespaces. Pure.
 */
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { normalizeContainerPath } from './resolve.ts';

/**
 * The capabilities that require a sandbox container. A container that may change its network expects those changes to
 * survive a restart, and a container that may mount could modify the node's start gate, which delays it until the
 * network is ready.
 */
const TOO_MIGHTY = /^(CAP_)?(NET_ADMIN|SYS_ADMIN|ALL)$/i;

export function canRunWithoutSandbox({ spec }: Pod): boolean {
  const [container, ...others] = spec?.containers ?? [];
  if (!spec || !container || others.length > 0 || (spec.initContainers ?? []).length > 0) return false;
  const asksMore =
    spec.shareProcessNamespace ||
    spec.hostUsers === false ||
    Boolean(spec.runtimeClassName) ||
    (spec.securityContext?.sysctls ?? []).length > 0;
  return !asksMore && (spec.hostNetwork === true || canWait(spec, container));
}

/**
 * Whether the container can start through the node's start gate, which waits for the network. None of its own settings
 * may prevent that.
 */
function canWait(
  { securityContext: shared }: NonNullable<Pod['spec']>,
  { securityContext, volumeMounts }: Container,
): boolean {
  const { seccompProfile, appArmorProfile, capabilities, privileged } = { ...shared, ...securityContext };
  return (
    !privileged &&
    !capabilities?.add?.some((name) => TOO_MIGHTY.test(name)) &&
    seccompProfile?.type !== 'Localhost' &&
    appArmorProfile?.type !== 'Localhost' &&
    !volumeMounts?.some(({ mountPath }) => ['/', '/dev'].includes(normalizeContainerPath(mountPath)))
  );
}
