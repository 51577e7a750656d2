/** Combines a container's security context with its Pod's. Pure. */
import type { Container, SeccompProfile, SecurityContext } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ContainerSpec, SecurityProfile } from '#src/base/ports/runtime.ts';

type SecuritySpec = Pick<
  ContainerSpec,
  | 'user'
  | 'supplementalGroups'
  | 'readOnlyRootFilesystem'
  | 'capabilities'
  | 'privileged'
  | 'noNewPrivileges'
  | 'seccomp'
  | 'appArmor'
  | 'seLinux'
  | 'unmaskedProc'
>;

/** The node's default settings for each of its containers. */
export interface ContainerDefaults {
  /** The seccomp profile of containers that specify none. */
  seccompDefault: 'RuntimeDefault' | 'Unconfined';
  /** The maximum number of processes and threads in one container. */
  processesMax: number;
  /** True if the OOM killer ends only the process that it has chosen, and not its whole container. */
  singleProcessOOMKill?: boolean;
}

/**
 * Builds a container's security settings. `imageUser` is the image's default user, as `name-or-number[:group]`.
 * @throws KUBELET_CONFIG.
 */
export function resolveContainerSecurity(
  pod: Pod,
  container: Container,
  { imageUser, defaults }: { imageUser: string; defaults?: ContainerDefaults | undefined },
): SecuritySpec {
  const shared = pod.spec?.securityContext ?? {};
  const own = container.securityContext ?? {};
  const context: SecurityContext = { ...shared, ...own };
  if (context.runAsNonRoot)
    requireNonRoot(context.runAsUser, imageUser, `(pod: "${nameOf(pod)}", container: ${container.name})`);
  const { runAsUser: uid, runAsGroup: gid } = context;
  const groups = [...(shared.supplementalGroups ?? []), ...(shared.fsGroup === undefined ? [] : [shared.fsGroup])];
  // RuntimeDefault is left to the engine, which has no profile if the kernel lacks seccomp.
  const byDefault = defaults?.seccompDefault === 'Unconfined' ? { type: defaults.seccompDefault } : undefined;
  const seccomp = profileOf(context.seccompProfile ?? byDefault);
  const appArmor = profileOf(context.appArmorProfile);
  return {
    ...(uid === undefined && gid === undefined
      ? {}
      : {
          user: {
            // If only a group is given, it is combined with the image's user.
            ...(uid === undefined ? { name: imageUser.split(':')[0] || '0' } : { uid }),
            ...(gid === undefined ? {} : { gid }),
          },
        }),
    ...(groups.length > 0 ? { supplementalGroups: groups } : {}),
    ...(own.readOnlyRootFilesystem ? { readOnlyRootFilesystem: true } : {}),
    ...(own.capabilities
      ? { capabilities: { add: own.capabilities.add ?? [], drop: own.capabilities.drop ?? [] } }
      : {}),
    ...(own.privileged ? { privileged: true } : {}),
    ...(own.allowPrivilegeEscalation === false ? { noNewPrivileges: true } : {}),
    ...(seccomp ? { seccomp } : {}),
    ...(appArmor ? { appArmor } : {}),
    ...(context.seLinuxOptions ? { seLinux: context.seLinuxOptions } : {}),
    ...(own.procMount === 'Unmasked' ? { unmaskedProc: true } : {}),
  };
}

const nameOf = ({ metadata }: Pod): string => `${metadata.name}_${metadata.namespace}(${metadata.uid})`;

const USER_ID_MAX = 2 ** 31 - 1;

function requireNonRoot(uid: number | undefined, imageUser: string, whose: string): void {
  const fail = (why: string): never => {
    throw new KontikiError('KUBELET_CONFIG', `${why} ${whose}`, 'later');
  };
  if (uid === 0) fail("container's runAsUser breaks non-root policy");
  // The kernel reads -1 as "keep the user", and larger numbers wrap around.
  if (uid !== undefined && (uid < 0 || uid > USER_ID_MAX))
    fail(`container has runAsNonRoot and runAsUser ${uid} is not between 1 and ${USER_ID_MAX}`);
  if (uid !== undefined) return;
  const [user = ''] = imageUser.split(':');
  if (user === '' || user === 'root' || Number(user) === 0)
    fail('container has runAsNonRoot and image will run as root');
  if (Number(user) > USER_ID_MAX) fail(`container has runAsNonRoot and image has an invalid user (${user})`);
  if (!/^\d+$/.test(user))
    fail(`container has runAsNonRoot and image has non-numeric user (${user}), cannot verify user is non-root`);
}

function profileOf(profile: SeccompProfile | undefined): SecurityProfile | undefined {
  if (profile === undefined) return undefined;
  const { type, localhostProfile = '' } = profile;
  if (type === 'Localhost') return { type, profile: localhostProfile };
  return { type: type === 'Unconfined' ? type : 'RuntimeDefault' };
}

const SPARED = -997;
const FIRST = 1000;

/**
 * A container's OOM score adjustment, as in Kubernetes' qos/policy.go. The kernel kills BestEffort containers before
 * Burstable ones, and among those the container with the smaller request first.
 */
export function oomScoreOf(pod: Pod, container: Container, memoryBytes: number): number {
  if (pod.spec?.priorityClassName === 'system-node-critical') return SPARED;
  const qos = qosClassOf(pod);
  if (qos === 'Guaranteed') return SPARED;
  if (qos === 'BestEffort') return FIRST;
  const request = container.resources?.requests?.['memory'];
  const asked = request === undefined ? 0 : quantityWholeValue(parseQuantity(request));
  return Math.min(FIRST - 1, Math.max(FIRST + SPARED, FIRST - Math.floor((FIRST * asked) / memoryBytes)));
}
