/** The settings `podSecurity`, in the form of Kubernetes' PodSecurityConfiguration. Pure. */
import {
  POD_SECURITY_MODES,
  type PodSecurityMode,
  type PodSecurityPolicyLevel,
  type PodSecuritySettings,
} from '#src/api/pod-security.ts';
import { isRecord } from '#src/base/is-record.ts';
import {
  isPodSecurityLevel,
  isPodSecurityVersion,
  POD_SECURITY_DEFAULTS,
  POD_SECURITY_LEVELS,
} from '#src/server/registry/admission/pod-security-policy.ts';
import type { FailInvalidSetting } from './ingress-settings.ts';

const EXEMPTIONS = ['usernames', 'runtimeClasses', 'namespaces'] as const;

export function parsePodSecuritySettings(input: unknown, fail: FailInvalidSetting): PodSecuritySettings {
  const fields = (value: unknown, field: string, names: readonly string[]): Record<string, unknown> => {
    if (!isRecord(value)) return fail(field, value, 'a mapping');
    const given = value as Record<string, unknown>;
    const unknown = Object.keys(given).find((name) => !names.includes(name));
    return unknown === undefined
      ? given
      : fail(`${field}.${unknown}`, given[unknown], `left out; known settings here: ${names.join(', ')}`);
  };
  const given = fields(input, 'podSecurity', ['defaults', 'exemptions']);
  const names = POD_SECURITY_MODES.flatMap((mode) => [mode, `${mode}-version`]);
  const defaults = fields(given['defaults'] ?? {}, 'podSecurity.defaults', names);
  const policyOf = (mode: PodSecurityMode): PodSecurityPolicyLevel => {
    const usual = POD_SECURITY_DEFAULTS.defaults[mode];
    const { [mode]: level = usual.level, [`${mode}-version`]: version = usual.version } = defaults;
    if (!isPodSecurityLevel(level))
      return fail(`podSecurity.defaults.${mode}`, level, `one of ${POD_SECURITY_LEVELS.join(', ')}`);
    if (!isPodSecurityVersion(version))
      return fail(`podSecurity.defaults.${mode}-version`, version, 'latest, or v1.36');
    return { level, version };
  };
  const exemptions = fields(given['exemptions'] ?? {}, 'podSecurity.exemptions', EXEMPTIONS);
  const listOf = (name: (typeof EXEMPTIONS)[number]): string[] => {
    const list: unknown = exemptions[name] ?? [];
    const isList = Array.isArray(list) && list.every((one) => typeof one === 'string' && one !== '');
    return isList ? (list as string[]) : fail(`podSecurity.exemptions.${name}`, list, 'a list of names');
  };
  return {
    defaults: { enforce: policyOf('enforce'), audit: policyOf('audit'), warn: policyOf('warn') },
    exemptions: {
      usernames: listOf('usernames'),
      runtimeClasses: listOf('runtimeClasses'),
      namespaces: listOf('namespaces'),
    },
  };
}
