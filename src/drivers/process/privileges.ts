/**
 * Limits the privileges of a container's processes with setpriv(1). A security setting that cannot be applied to or
 * enforced on a host process is rejected.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { findProgram } from '../system/commands.ts';

function refuse(what: string, why: string): never {
  throw new KontikiError(
    'RUNTIME_UNSUPPORTED',
    `${what}: ${why}; start a Docker engine for this Pod, and restart the cluster`,
    'never',
  );
}

/** Rejects sandbox settings that the process runtime cannot apply. @throws RUNTIME_UNSUPPORTED. */
export function rejectUnsupportedSandbox(spec: SandboxSpec): void {
  if (spec.sysctls && Object.keys(spec.sysctls).length > 0)
    refuse('securityContext.sysctls', 'the process runtime sets none');
  if (spec.runtimeHandler !== undefined)
    refuse('runtimeClassName', `the process runtime has no handler '${spec.runtimeHandler}'`);
}

interface Who {
  uid: number;
  gid: number;
}

const self = (): Who => ({ uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 });

/** The setpriv arguments to put before the command. @throws RUNTIME_UNSUPPORTED, naming the unsupported field. */
export function setprivArguments(spec: ContainerSpec, who: Who = self()): string[] {
  refuseUnkept(spec);
  const isRoot = who.uid === 0;
  const { uid, gid } = spec.user ?? {};
  const groups = spec.supplementalGroups ?? [];
  const { add = [], drop = [] } = spec.capabilities ?? {};
  if (!isRoot) {
    const isOther = (uid !== undefined && uid !== who.uid) || (gid !== undefined && gid !== who.gid);
    if (isOther || groups.length > 0)
      refuse('securityContext', `this node runs as user ${who.uid}, so its processes can have no other user or group`);
    if (add.length > 0 || spec.privileged) refuse('securityContext', 'this node is not root and has no rights to give');
    // Without root there are no capabilities to drop, so only prevent the process from gaining privileges.
    return spec.noNewPrivileges || drop.length > 0 ? setpriv(['--no-new-privs']) : [];
  }
  const args = [
    ...(uid === undefined ? [] : [`--reuid=${uid}`]),
    ...(gid === undefined ? [] : [`--regid=${gid}`]),
    ...(groups.length > 0
      ? [`--groups=${groups.join(',')}`]
      : uid === undefined && gid === undefined
        ? []
        : ['--clear-groups']),
    ...(drop.length > 0 ? capabilityArgs(add, drop) : []),
    ...(spec.noNewPrivileges ? ['--no-new-privs'] : []),
  ];
  return args.length > 0 ? setpriv(args) : [];
}

/** The default capabilities of container engines, except MKNOD: no device filter would keep a container from the disks. */
const CONFINED_CAPABILITIES =
  'AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(
    ' ',
  );

/** Takes away the capabilities with which a confined container could make the host's files writable again. */
export function confinedSetprivArguments(): string[] {
  const capabilities = self().uid === 0 ? capabilityArgs(CONFINED_CAPABILITIES, ['ALL']) : ['--inh-caps=-all'];
  return setpriv([...capabilities, '--no-new-privs']);
}

/** Rejects a container that asks for more than `confinedSetprivArguments` leaves it. @throws RUNTIME_UNSUPPORTED. */
export function rejectUnconfinable({ privileged, capabilities }: ContainerSpec): void {
  const why = "no container engine was found, and a process with that right could change this machine's files";
  if (privileged) refuse('securityContext.privileged', why);
  const further = capabilities?.add.find((name) => !CONFINED_CAPABILITIES.includes(name));
  if (further !== undefined) refuse(`securityContext.capabilities.add has ${further}`, why);
}

function refuseUnkept(spec: ContainerSpec): void {
  const isConfined = (profile: ContainerSpec['seccomp']): boolean =>
    profile !== undefined && profile.type !== 'Unconfined';
  if (spec.readOnlyRootFilesystem)
    refuse('securityContext.readOnlyRootFilesystem', 'the process runtime runs on the file system of the host');
  if (isConfined(spec.seccomp)) refuse('securityContext.seccompProfile', 'the process runtime has no profiles');
  if (isConfined(spec.appArmor)) refuse('securityContext.appArmorProfile', 'the process runtime has no profiles');
}

/** The setpriv arguments for capabilities. Processes of root get only the capabilities in the bounding set. */
function capabilityArgs(add: string[], drop: string[]): string[] {
  const name = (capability: string): string => capability.replace(/^CAP_/i, '').toLowerCase();
  const list = [...drop.map((one) => `-${name(one)}`), ...add.map((one) => `+${name(one)}`)].join(',');
  return [`--bounding-set=${list}`, '--inh-caps=-all'];
}

function setpriv(args: string[]): string[] {
  const program = findProgram('setpriv');
  return program === undefined
    ? refuse('securityContext', 'setpriv is needed for it (Debian: util-linux)')
    : [program, ...args, '--'];
}
