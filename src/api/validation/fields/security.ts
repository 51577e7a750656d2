/** Validation rules for security contexts, and for the namespaces that a Pod shares with its host. */
import { sysctlNameErrors } from '../../names.ts';
import type { SeccompProfile, SecurityContext } from '../../objects/container.ts';
import type { PodSpec } from '../../objects/pod.ts';
import type { ValidationCauses } from '../causes.ts';
import { containersWithFieldPaths, isContainedRelativePath } from '../vocabulary.ts';
import {
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  FIELD_REQUIRED,
  type FieldRuleTable,
  makeStringFieldCheck,
  mustBeBetween,
  mustBeOneOf,
  mustBeUniqueBy,
  mustSatisfy,
  type TypeRules,
} from './checks.ts';

export const checkUnixId = mustBeBetween(0, 2 ** 31 - 1);
const PROFILE: TypeRules = { external: { type: [FIELD_REQUIRED, checkEnumValue], whole: [localProfile] } };
const LINUX_ONLY_FIELDS =
  'appArmorProfile seLinuxOptions seccompProfile fsGroup fsGroupChangePolicy sysctls runAsUser runAsGroup supplementalGroups supplementalGroupsPolicy seLinuxChangePolicy capabilities readOnlyRootFilesystem privileged allowPrivilegeEscalation procMount'.split(
    ' ',
  );

export const SECURITY_FIELD_RULES: FieldRuleTable = {
  'core.v1.PodSecurityContext': {
    always: { sysctls: [mustBeUniqueBy('name')] },
    external: {
      'runAsUser runAsGroup fsGroup': [checkUnixId],
      supplementalGroups: [checkEachItem(checkUnixId)],
      'fsGroupChangePolicy supplementalGroupsPolicy': [checkEnumValue],
      seLinuxChangePolicy: [mustBeOneOf('MountOption', 'Recursive')],
    },
  },
  'core.v1.Sysctl': { always: { name: [FIELD_REQUIRED, makeStringFieldCheck(sysctlNameErrors)] } },
  'core.v1.SecurityContext': {
    external: { 'runAsUser runAsGroup': [checkUnixId], procMount: [checkEnumValue], whole: [escalation] },
  },
  'core.v1.WindowsSecurityContextOptions': {
    external: {
      gmsaCredentialSpecName: [checkDnsSubdomain],
      runAsUserName: [
        mustSatisfy((name: string) => /^(?:[^\\]*\\)?[^\\]+$/.test(name), 'must be USER or DOMAIN\\USER'),
      ],
    },
  },
  'core.v1.SeccompProfile': PROFILE,
  'core.v1.AppArmorProfile': PROFILE,
};

export function checkPodOsFields(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const system = spec.os?.name;
  if (system !== 'linux' && system !== 'windows') return;
  for (const name of ['hostUsers', 'shareProcessNamespace', 'hostPID', 'hostIPC'] as const)
    if (system === 'windows' && spec[name] !== undefined)
      causes.forbidden(`${field}.${name}`, 'cannot be set for a windows pod');
  const foreign = system === 'linux' ? ['windowsOptions'] : LINUX_ONLY_FIELDS;
  for (const [path, { securityContext = {} }] of [[field, spec] as const, ...containersWithFieldPaths(field, spec)])
    for (const name of foreign)
      if ((securityContext as Record<string, unknown>)[name] !== undefined)
        causes.forbidden(`${path}.securityContext.${name}`, `cannot be set for a ${system} pod`);
}

/** Checks that either all or none of a Windows Pod's containers are host processes. */
export function checkHostProcesses(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const ofPod = spec.securityContext?.windowsOptions?.hostProcess;
  const all = containersWithFieldPaths(field, spec).map(([path, { securityContext }]) => {
    const own = securityContext?.windowsOptions?.hostProcess;
    if (own !== undefined && ofPod !== undefined && own !== ofPod)
      causes.invalid(`${path}.securityContext.windowsOptions.hostProcess`, own, "must be the same as the Pod's");
    return own ?? ofPod ?? false;
  });
  if (!all.includes(true)) return;
  if (all.includes(false)) causes.invalidTogether(field, 'either all containers are host processes, or none');
  if (spec.hostNetwork !== true) causes.invalid(`${field}.hostNetwork`, false, 'must be true for host processes');
}

export function checkUserNamespace(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const why = 'when `hostUsers` is false';
  for (const shared of ['hostNetwork', 'hostPID', 'hostIPC'] as const)
    if (spec.hostUsers === false && spec[shared] === true) causes.forbidden(`${field}.${shared}`, why);
  for (const [path, { volumeDevices = [], securityContext }] of containersWithFieldPaths(field, spec)) {
    if (spec.hostUsers === false && volumeDevices.length > 0) causes.forbidden(`${path}.volumeDevices`, why);
    if (spec.hostUsers !== false && securityContext?.procMount === 'Unmasked')
      causes.invalid(`${path}.securityContext.procMount`, 'Unmasked', '`hostUsers` must be false to use `Unmasked`');
  }
}

/** Rejects sysctls for a namespace that the Pod shares with the host, since they would change the host's settings. */
export function checkHostSysctls(causes: ValidationCauses, field: string, spec: PodSpec): void {
  for (const [index, { name = '' }] of (spec.securityContext?.sysctls ?? []).entries()) {
    const shared = /^net[./]/.test(name)
      ? 'hostNetwork'
      : /^(?:kernel[./](?:shm|msg|sem)|fs[./]mqueue)/.test(name)
        ? 'hostIPC'
        : undefined;
    if (shared !== undefined && spec[shared] === true)
      causes.invalid(
        `${field}.securityContext.sysctls[${index}].name`,
        name,
        `may not be specified when '${shared}' is true`,
      );
  }
}

function localProfile(causes: ValidationCauses, field: string, { type, localhostProfile: name }: SeccompProfile): void {
  const path = `${field}.localhostProfile`;
  if (type !== 'Localhost') {
    const isForbidden = type === 'RuntimeDefault' || type === 'Unconfined' || field.endsWith('seccompProfile');
    if (name !== undefined && isForbidden) causes.invalid(path, name, 'can only be set when type is Localhost');
  } else if (name === undefined || (name === '' && field.endsWith('appArmorProfile')))
    causes.required(path, 'must be set when type is Localhost');
  else if (field.endsWith('seccompProfile') && !isContainedRelativePath(name))
    causes.invalid(path, name, "must be a relative path without '..'");
  else if (field.endsWith('appArmorProfile') && name.trim() !== name)
    causes.invalid(path, name, 'must not be padded with whitespace');
}

function escalation(causes: ValidationCauses, field: string, context: SecurityContext): void {
  if (context.allowPrivilegeEscalation !== false) return;
  const start = 'cannot set `allowPrivilegeEscalation` to false and';
  if (context.privileged === true) causes.invalidTogether(field, `${start} \`privileged\` to true`);
  if (context.capabilities?.add?.includes('CAP_SYS_ADMIN') === true)
    causes.invalidTogether(field, `${start} \`capabilities.Add\` CAP_SYS_ADMIN`);
}
