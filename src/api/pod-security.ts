/**
 * The Pod Security Standards, which limit what a Pod may do to its node. The checks are in the order in which
 * Kubernetes reports them: first baseline, then restricted, each sorted by id. A restricted check replaces the baseline
 * check that it tightens. Rules and wording are those of Kubernetes 1.36.
 */
import type { Container, SecurityContext } from './objects/container.ts';
import type { Pod, PodSecurityContext, PodSpec } from './objects/pod.ts';
import { SAFE_SYSCTLS } from './scalars.ts';

export interface PodSecurityViolation {
  reason: string;
  /** The details of the violation; '' if the reason needs none. */
  detail: string;
}

/** The parts of a Pod that a check reads. */
interface Subject {
  pod: Pod;
  spec: PodSpec;
  podContext: PodSecurityContext;
  /** The init containers, then the ordinary ones, then the ephemeral ones. */
  containers: (Container & { securityContext?: SecurityContext })[];
  /** The minor version of the policy; Infinity for `latest`. */
  minor: number;
}

export type PodSecurityLevel = 'privileged' | 'baseline' | 'restricted';

export const POD_SECURITY_MODES = ['enforce', 'audit', 'warn'] as const;

export type PodSecurityMode = (typeof POD_SECURITY_MODES)[number];

export interface PodSecurityPolicyLevel {
  level: PodSecurityLevel;
  version: string;
}

export interface PodSecuritySettings {
  /** The policies for namespaces that lack the Pod Security label. */
  defaults: Record<PodSecurityMode, PodSecurityPolicyLevel>;
  exemptions: { usernames: readonly string[]; runtimeClasses: readonly string[]; namespaces: readonly string[] };
}

interface Check {
  level: 'baseline' | 'restricted';
  /** The first minor version of the policy that has this check. */
  since: number;
  /** The minor version from which a stricter check replaces this check at the level `restricted`. */
  sharpenedSince?: number;
  run: (subject: Subject) => PodSecurityViolation | undefined;
}

const CHECKS: readonly Check[] = [
  { level: 'baseline', since: 0, run: appArmorProfile },
  { level: 'baseline', since: 0, sharpenedSince: 22, run: baselineCapabilities },
  { level: 'baseline', since: 0, run: hostNamespaces },
  { level: 'baseline', since: 0, sharpenedSince: 0, run: hostPathVolumes },
  { level: 'baseline', since: 0, run: hostPorts },
  { level: 'baseline', since: 34, run: hostProbes },
  { level: 'baseline', since: 0, run: privileged },
  { level: 'baseline', since: 0, sharpenedSince: 0, run: baselineProcMount },
  { level: 'baseline', since: 0, run: seLinuxOptions },
  { level: 'baseline', since: 0, sharpenedSince: 19, run: baselineSeccomp },
  { level: 'baseline', since: 0, run: sysctls },
  { level: 'baseline', since: 0, run: windowsHostProcess },
  { level: 'restricted', since: 8, run: allowPrivilegeEscalation },
  { level: 'restricted', since: 22, run: restrictedCapabilities },
  { level: 'restricted', since: 0, run: procMount },
  { level: 'restricted', since: 0, run: restrictedVolumes },
  { level: 'restricted', since: 0, run: runAsNonRoot },
  { level: 'restricted', since: 23, run: runAsUser },
  { level: 'restricted', since: 19, run: restrictedSeccomp },
];

export function podSecurityViolations(
  level: 'baseline' | 'restricted',
  minor: number,
  pod: Pod,
): PodSecurityViolation[] {
  const { spec } = pod;
  if (spec === undefined) return [];
  const ephemeral = (spec as { ephemeralContainers?: Container[] }).ephemeralContainers ?? [];
  const subject: Subject = {
    pod,
    spec,
    podContext: spec.securityContext ?? {},
    containers: [...(spec.initContainers ?? []), ...(spec.containers ?? []), ...ephemeral],
    minor,
  };
  return CHECKS.filter((check) => applies(check, level, minor)).flatMap((check) => check.run(subject) ?? []);
}

function applies(check: Check, level: 'baseline' | 'restricted', minor: number): boolean {
  if (check.since > minor) return false;
  if (level === 'baseline') return check.level === 'baseline';
  return check.sharpenedSince === undefined || minor < check.sharpenedSince;
}

type Context = SecurityContext;

const APPARMOR_ANNOTATION = 'container.apparmor.security.beta.kubernetes.io/';
const SECCOMP_POD_ANNOTATION = 'seccomp.security.alpha.kubernetes.io/pod';
const SECCOMP_ANNOTATION = 'container.seccomp.security.alpha.kubernetes.io/';
const SECCOMP_FIELD_SINCE = 19;
const BASELINE_CAPABILITIES = new Set(
  'AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(
    ' ',
  ),
);
const RESTRICTED_VOLUMES = new Set(
  'configMap downwardAPI emptyDir projected secret csi persistentVolumeClaim ephemeral image'.split(' '),
);
/** The minor versions from which Windows Pods and Pods in a user namespace have relaxed rules. */
const WINDOWS_EXEMPT_SINCE = 25;
const USER_NAMESPACE_EXEMPT_SINCE = 35;

function quoted(names: readonly string[]): string {
  return names.map((name) => JSON.stringify(name)).join(', ');
}

function plural(count: number, one: string, many = `${one}s`): string {
  return count === 1 ? one : many;
}

/** Formats container names as `container "a"` or `containers "a", "b"`. */
function containersNamed(names: readonly string[]): string {
  return `${plural(names.length, 'container')} ${quoted(names)}`;
}

function namesWhere(subject: Subject, holds: (context: Context, container: Container) => boolean): string[] {
  return subject.containers.filter((one) => holds(one.securityContext ?? {}, one)).map(({ name }) => name);
}

function sorted(values: readonly (string | undefined)[]): string[] {
  return [...new Set(values.filter((value) => value !== undefined))].toSorted();
}

function isWindows({ spec, minor }: Subject): boolean {
  return minor >= WINDOWS_EXEMPT_SINCE && (spec as { os?: { name?: string } }).os?.name === 'windows';
}

function hasOwnUsers({ spec, minor }: Subject): boolean {
  return minor >= USER_NAMESPACE_EXEMPT_SINCE && (spec as { hostUsers?: boolean }).hostUsers === false;
}

function appArmorProfile(subject: Subject): PodSecurityViolation | undefined {
  const setters = [
    ...(subject.podContext.appArmorProfile?.type === 'Unconfined' ? ['pod'] : []),
    ...containersClause(namesWhere(subject, ({ appArmorProfile: own }) => own?.type === 'Unconfined')),
  ];
  const annotations = Object.entries(subject.pod.metadata?.annotations ?? {})
    .filter(([key, value]) => key.startsWith(APPARMOR_ANNOTATION) && !isAllowedAppArmor(value))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .toSorted();
  const details = [
    ...(setters.length === 0 ? [] : [`${setters.join(' and ')} must not set AppArmor profile type to "Unconfined"`]),
    ...annotations,
  ];
  if (details.length === 0) return undefined;
  const count = (setters.length === 0 ? 0 : 1) + annotations.length;
  return { reason: plural(count, 'forbidden AppArmor profile'), detail: details.join(', ') };
}

function isAllowedAppArmor(profile: string): boolean {
  return profile === '' || profile === 'runtime/default' || profile.startsWith('localhost/');
}

function containersClause(names: readonly string[]): string[] {
  return names.length === 0 ? [] : [containersNamed(names)];
}

function baselineCapabilities(subject: Subject): PodSecurityViolation | undefined {
  const bad = ({ capabilities }: Context): string[] =>
    (capabilities?.add ?? []).filter((name) => !BASELINE_CAPABILITIES.has(name));
  const names = namesWhere(subject, (context) => bad(context).length > 0);
  if (names.length === 0) return undefined;
  const added = sorted(subject.containers.flatMap((one) => bad(one.securityContext ?? {})));
  return {
    reason: 'non-default capabilities',
    detail: `${containersNamed(names)} must not include ${quoted(added)} in securityContext.capabilities.add`,
  };
}

function hostNamespaces({ spec }: Subject): PodSecurityViolation | undefined {
  const used = (['hostNetwork', 'hostPID', 'hostIPC'] as const).filter((field) => spec[field] === true);
  if (used.length === 0) return undefined;
  return { reason: 'host namespaces', detail: used.map((field) => `${field}=true`).join(', ') };
}

function hostPathVolumes({ spec }: Subject): PodSecurityViolation | undefined {
  const names = (spec.volumes ?? []).filter((volume) => volume.hostPath !== undefined).map(({ name }) => name);
  if (names.length === 0) return undefined;
  return { reason: 'hostPath volumes', detail: `${plural(names.length, 'volume')} ${quoted(names)}` };
}

function hostPorts(subject: Subject): PodSecurityViolation | undefined {
  const used = (one: Container): number[] =>
    (one.ports ?? []).map((port) => port.hostPort ?? 0).filter((port) => port !== 0);
  const names = namesWhere(subject, (_context, one) => used(one).length > 0);
  if (names.length === 0) return undefined;
  const ports = sorted(subject.containers.flatMap(used).map(String));
  const verb = plural(names.length, 'uses', 'use');
  return {
    reason: 'hostPort',
    detail: `${containersNamed(names)} ${verb} ${plural(ports.length, 'hostPort')} ${ports.join(', ')}`,
  };
}

function hostProbes(subject: Subject): PodSecurityViolation | undefined {
  const hosts = (one: Container): string[] =>
    [one.livenessProbe, one.readinessProbe, one.startupProbe, one.lifecycle?.postStart, one.lifecycle?.preStop]
      .flatMap((handler) => [handler?.httpGet?.host ?? '', handler?.tcpSocket?.host ?? ''])
      .filter((host) => host !== '');
  const names = namesWhere(subject, (_context, one) => hosts(one).length > 0);
  if (names.length === 0) return undefined;
  const found = sorted(subject.containers.flatMap(hosts));
  const verb = plural(names.length, 'uses', 'use');
  const noun = plural(found.length, 'probe or lifecycle host');
  return { reason: 'probe or lifecycle host', detail: `${containersNamed(names)} ${verb} ${noun} ${quoted(found)}` };
}

function privileged(subject: Subject): PodSecurityViolation | undefined {
  const names = namesWhere(subject, (context) => context.privileged === true);
  if (names.length === 0) return undefined;
  return { reason: 'privileged', detail: `${containersNamed(names)} must not set securityContext.privileged=true` };
}

function baselineProcMount(subject: Subject): PodSecurityViolation | undefined {
  return hasOwnUsers(subject) ? undefined : procMount(subject);
}

function procMount(subject: Subject): PodSecurityViolation | undefined {
  const isBad = ({ procMount: mount }: Context): boolean => mount !== undefined && mount !== 'Default';
  const names = namesWhere(subject, isBad);
  if (names.length === 0) return undefined;
  const found = sorted(
    subject.containers.map((one) => one.securityContext?.procMount).filter((one) => one !== 'Default'),
  );
  const detail = `${containersNamed(names)} must not set securityContext.procMount to ${quoted(found)}`;
  return { reason: 'procMount', detail };
}

function seLinuxOptions(subject: Subject): PodSecurityViolation | undefined {
  const allowed = ['', 'container_t', 'container_init_t', 'container_kvm_t'];
  if (subject.minor >= 31) allowed.push('container_engine_t');
  const isBad = ({ seLinuxOptions: own }: Pick<Context, 'seLinuxOptions'>): boolean =>
    own !== undefined && (!allowed.includes(own.type ?? '') || (own.user ?? '') !== '' || (own.role ?? '') !== '');
  const setters = [...(isBad(subject.podContext) ? ['pod'] : []), ...containersClause(namesWhere(subject, isBad))];
  if (setters.length === 0) return undefined;
  const all = [subject.podContext, ...subject.containers.map((one) => one.securityContext ?? {})];
  const types = sorted(all.map((one) => one.seLinuxOptions?.type)).filter((type) => !allowed.includes(type));
  const details = [
    ...(types.length === 0 ? [] : [`${plural(types.length, 'type')} ${quoted(types)}`]),
    ...(all.some((one) => (one.seLinuxOptions?.user ?? '') !== '') ? ['user may not be set'] : []),
    ...(all.some((one) => (one.seLinuxOptions?.role ?? '') !== '') ? ['role may not be set'] : []),
  ];
  return {
    reason: 'seLinuxOptions',
    detail: `${setters.join(' and ')} set forbidden securityContext.seLinuxOptions: ${details.join('; ')}`,
  };
}

function seccompAnnotations({ pod, containers }: Subject): PodSecurityViolation | undefined {
  const keys = [SECCOMP_POD_ANNOTATION, ...containers.map(({ name }) => SECCOMP_ANNOTATION + name)];
  const bad = keys.flatMap((key) => {
    const value = pod.metadata?.annotations?.[key];
    const isAllowed = value === undefined || /^(?:runtime\/default$|docker\/default$|localhost\/)/.test(value);
    return isAllowed ? [] : `${key}=${JSON.stringify(value)}`;
  });
  if (bad.length === 0) return undefined;
  return {
    reason: 'seccompProfile',
    detail: `forbidden ${plural(bad.length, 'annotation')} ${sorted(bad).join(', ')}`,
  };
}

function baselineSeccomp(subject: Subject): PodSecurityViolation | undefined {
  if (subject.minor < SECCOMP_FIELD_SINCE) return seccompAnnotations(subject);
  const isBad = ({ seccompProfile: own }: Pick<Context, 'seccompProfile'>): boolean => own?.type === 'Unconfined';
  const setters = [...(isBad(subject.podContext) ? ['pod'] : []), ...containersClause(namesWhere(subject, isBad))];
  if (setters.length === 0) return undefined;
  const detail = `${setters.join(' and ')} must not set securityContext.seccompProfile.type to "Unconfined"`;
  return { reason: 'seccompProfile', detail };
}

function sysctls({ podContext, minor }: Subject): PodSecurityViolation | undefined {
  const allowed = new Set(SAFE_SYSCTLS.filter(([since]) => since <= minor).map(([, name]) => name));
  const bad = (podContext.sysctls ?? []).map(({ name }) => name).filter((name) => !allowed.has(name));
  if (bad.length === 0) return undefined;
  return { reason: 'forbidden sysctls', detail: bad.join(', ') };
}

function windowsHostProcess(subject: Subject): PodSecurityViolation | undefined {
  const isBad = ({ windowsOptions: own }: Pick<Context, 'windowsOptions'>): boolean => own?.hostProcess === true;
  const setters = [...(isBad(subject.podContext) ? ['pod'] : []), ...containersClause(namesWhere(subject, isBad))];
  if (setters.length === 0) return undefined;
  const detail = `${setters.join(' and ')} must not set securityContext.windowsOptions.hostProcess=true`;
  return { reason: 'hostProcess', detail };
}

function allowPrivilegeEscalation(subject: Subject): PodSecurityViolation | undefined {
  if (isWindows(subject)) return undefined;
  const names = namesWhere(subject, (context) => context.allowPrivilegeEscalation !== false);
  if (names.length === 0) return undefined;
  return {
    reason: 'allowPrivilegeEscalation != false',
    detail: `${containersNamed(names)} must set securityContext.allowPrivilegeEscalation=false`,
  };
}

function restrictedCapabilities(subject: Subject): PodSecurityViolation | undefined {
  if (isWindows(subject)) return undefined;
  const undropped = namesWhere(subject, ({ capabilities }) => capabilities?.drop?.includes('ALL') !== true);
  const bad = ({ capabilities }: Context): string[] =>
    (capabilities?.add ?? []).filter((name) => name !== 'NET_BIND_SERVICE');
  const adding = namesWhere(subject, (context) => bad(context).length > 0);
  const added = sorted(subject.containers.flatMap((one) => bad(one.securityContext ?? {})));
  const details = [
    ...containersClause(undropped).map((who) => `${who} must set securityContext.capabilities.drop=["ALL"]`),
    ...containersClause(adding).map(
      (who) => `${who} must not include ${quoted(added)} in securityContext.capabilities.add`,
    ),
  ];
  if (details.length === 0) return undefined;
  return { reason: 'unrestricted capabilities', detail: details.join('; ') };
}

function restrictedVolumes({ spec }: Subject): PodSecurityViolation | undefined {
  const bad = (spec.volumes ?? []).flatMap((volume) => {
    const type = Object.keys(volume).find((key) => key !== 'name') ?? '';
    return RESTRICTED_VOLUMES.has(type) ? [] : [{ name: volume.name, type }];
  });
  if (bad.length === 0) return undefined;
  const types = sorted(bad.map(({ type }) => type));
  const who = `${plural(bad.length, 'volume')} ${quoted(bad.map(({ name }) => name))}`;
  const verb = plural(bad.length, 'uses', 'use');
  return {
    reason: 'restricted volume types',
    detail: `${who} ${verb} ${plural(types.length, 'restricted volume type')} ${quoted(types)}`,
  };
}

function runAsNonRoot(subject: Subject): PodSecurityViolation | undefined {
  if (hasOwnUsers(subject)) return undefined;
  const pod = subject.podContext.runAsNonRoot;
  const explicit = namesWhere(subject, (context) => context.runAsNonRoot === false);
  const implicit = pod === true ? [] : namesWhere(subject, (context) => context.runAsNonRoot === undefined);
  const setters = [...(pod === false ? ['pod'] : []), ...containersClause(explicit)];
  const reason = 'runAsNonRoot != true';
  if (setters.length > 0) {
    return { reason, detail: `${setters.join(' and ')} must not set securityContext.runAsNonRoot=false` };
  }
  if (implicit.length === 0) return undefined;
  return { reason, detail: `pod or ${containersNamed(implicit)} must set securityContext.runAsNonRoot=true` };
}

function runAsUser(subject: Subject): PodSecurityViolation | undefined {
  if (hasOwnUsers(subject)) return undefined;
  const setters = [
    ...(subject.podContext.runAsUser === 0 ? ['pod'] : []),
    ...containersClause(namesWhere(subject, (context) => context.runAsUser === 0)),
  ];
  if (setters.length === 0) return undefined;
  return { reason: 'runAsUser=0', detail: `${setters.join(' and ')} must not set runAsUser=0` };
}

function restrictedSeccomp(subject: Subject): PodSecurityViolation | undefined {
  if (isWindows(subject)) return undefined;
  const isGood = (type: string | undefined): boolean => type === 'RuntimeDefault' || type === 'Localhost';
  const pod = subject.podContext.seccompProfile?.type;
  const explicit = namesWhere(subject, ({ seccompProfile: own }) => own?.type !== undefined && !isGood(own.type));
  const implicit = isGood(pod) ? [] : namesWhere(subject, ({ seccompProfile: own }) => own?.type === undefined);
  const setters = [...(pod !== undefined && !isGood(pod) ? ['pod'] : []), ...containersClause(explicit)];
  const reason = 'seccompProfile';
  if (setters.length > 0) {
    const all = [pod, ...subject.containers.map((one) => one.securityContext?.seccompProfile?.type)];
    const types = sorted(all).filter((type) => !isGood(type));
    const detail = `${setters.join(' and ')} must not set securityContext.seccompProfile.type to ${quoted(types)}`;
    return { reason, detail };
  }
  if (implicit.length === 0) return undefined;
  const who = `pod or ${containersNamed(implicit)}`;
  return {
    reason,
    detail: `${who} must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"`,
  };
}
