/**
 * The PodSecurity policy that a namespace's labels select, with the defaults and exemptions from the settings. Source:
 * Kubernetes 1.36 pod-security-admission/api.
 */
import {
  POD_SECURITY_MODES,
  type PodSecurityLevel,
  type PodSecurityMode,
  type PodSecurityPolicyLevel,
  type PodSecuritySettings,
} from '#src/api/pod-security.ts';
import type { ValidationCauses } from '#src/api/validation/causes.ts';

const LABEL_PREFIX = 'pod-security.kubernetes.io/';
export const POD_SECURITY_LEVELS: readonly PodSecurityLevel[] = ['privileged', 'baseline', 'restricted'];
const VERSION = /^(latest|v1\.(0|[1-9]\d{0,3}))$/;

const PRIVILEGED: PodSecurityPolicyLevel = { level: 'privileged', version: 'latest' };
export const POD_SECURITY_DEFAULTS: PodSecuritySettings = {
  defaults: { enforce: PRIVILEGED, audit: PRIVILEGED, warn: PRIVILEGED },
  exemptions: { usernames: [], runtimeClasses: [], namespaces: [] },
};

export const isPodSecurityLevel = (text: unknown): text is PodSecurityLevel =>
  POD_SECURITY_LEVELS.includes(text as PodSecurityLevel);
export const isPodSecurityVersion = (text: unknown): text is string => typeof text === 'string' && VERSION.test(text);
export const formatPodSecurityPolicy = ({ level, version }: PodSecurityPolicyLevel): string => `${level}:${version}`;
export const isStricterPodSecurity = (one: PodSecurityPolicyLevel, other: PodSecurityPolicyLevel): boolean =>
  POD_SECURITY_LEVELS.indexOf(one.level) > POD_SECURITY_LEVELS.indexOf(other.level);

type Labels = Readonly<Record<string, string>>;

/**
 * Returns the policy for each mode. An invalid label counts as the strictest level for `enforce`, and as no restriction
 * for the modes that only report.
 */
export function podSecurityPoliciesFor(
  labels: Labels,
  { defaults }: PodSecuritySettings,
): Record<PodSecurityMode, PodSecurityPolicyLevel> {
  const read = (mode: PodSecurityMode): PodSecurityPolicyLevel => {
    const level = labels[LABEL_PREFIX + mode];
    const version = labels[`${LABEL_PREFIX}${mode}-version`];
    const unreadable = mode === 'enforce' ? 'restricted' : 'privileged';
    return {
      level: level === undefined ? defaults[mode].level : isPodSecurityLevel(level) ? level : unreadable,
      version: version === undefined ? defaults[mode].version : isPodSecurityVersion(version) ? version : 'latest',
    };
  };
  const enforce = read('enforce');
  const audit = read('audit');
  const warn = read('warn');
  // A namespace labelled with `enforce` alone also warns about templates whose Pods would be refused.
  const isAlone = labels[`${LABEL_PREFIX}warn`] === undefined && isPodSecurityLevel(labels[`${LABEL_PREFIX}enforce`]);
  if (!isAlone || !isStricterPodSecurity(enforce, warn)) return { enforce, audit, warn };
  const version = labels[`${LABEL_PREFIX}warn-version`] === undefined ? enforce.version : warn.version;
  return { enforce, audit, warn: { level: enforce.level, version } };
}

export function validatePodSecurityLabels(causes: ValidationCauses, labels: Labels): void {
  for (const mode of POD_SECURITY_MODES) {
    const names = [LABEL_PREFIX + mode, `${LABEL_PREFIX}${mode}-version`] as const;
    const [level, version] = names.map((name) => labels[name]);
    if (level !== undefined && !isPodSecurityLevel(level))
      causes.invalid(`metadata.labels[${names[0]}]`, level, `must be one of ${POD_SECURITY_LEVELS.join(', ')}`);
    if (version !== undefined && !isPodSecurityVersion(version))
      causes.invalid(`metadata.labels[${names[1]}]`, version, 'must be "latest" or "v1.x"');
  }
}
