/** The checks for the annotations that Kubernetes itself reads from Pods, templates and Services. */
import { isCidr } from '#src/base/cidr.ts';
import type { Pod, PodTemplateSpec } from '../../objects/pod.ts';
import type { Service } from '../../objects/service.ts';
import { isIntegerOfWidth } from '../../scalars.ts';
import { MIRROR_POD_ANNOTATION } from '../../well-known.ts';
import type { ValidationCauses } from '../causes.ts';
import { containersWithFieldPaths, isContainedRelativePath } from '../vocabulary.ts';

const APP_ARMOR = 'container.apparmor.security.beta.kubernetes.io/';
const SECCOMP =
  /^(?:seccomp\.security\.alpha\.kubernetes\.io\/pod$|container\.seccomp\.security\.alpha\.kubernetes\.io\/)/;

const PROFILES = [
  ['appArmorProfile', APP_ARMOR],
  ['seccompProfile', 'container.seccomp.security.alpha.kubernetes.io/'],
] as const;
const TYPES: ReadonlyMap<string, string> = new Map(
  Object.entries({
    unconfined: 'Unconfined',
    runtime: 'RuntimeDefault',
    docker: 'RuntimeDefault',
    localhost: 'Localhost',
  }),
);

const SOURCE_RANGES = 'service.beta.kubernetes.io/load-balancer-source-ranges';

export function checkPodAnnotations(causes: ValidationCauses, field: string, pod: Pod | PodTemplateSpec): void {
  for (const [key, value] of Object.entries(pod.metadata?.annotations ?? {})) {
    const problem = key.includes('kubernetes.io/') ? problemOf(pod, key, value) : undefined;
    if (problem !== undefined) causes.invalid(`${field}${field && '.'}metadata.annotations[${key}]`, value, problem);
  }
}

/**
 * Checks that AppArmor and seccomp annotations agree with the fields. The field takes precedence, so a differing
 * annotation would mislead.
 */
export function checkProfileAnnotations(causes: ValidationCauses, _root: string, { metadata, spec }: Pod): void {
  if (metadata?.annotations === undefined || spec === undefined) return;
  for (const [path, { name, securityContext }] of containersWithFieldPaths('spec', spec))
    for (const [member, prefix] of PROFILES) {
      const profile = securityContext?.[member];
      const value = metadata.annotations[prefix + name];
      if (profile !== undefined && value !== undefined && TYPES.get(value.replace(/\/.*/s, '')) !== profile.type)
        causes.forbidden(`${path}.securityContext.${member}.type`, `must match the annotation ${prefix}${name}`);
    }
}

export function checkSourceRangesAnnotation(
  causes: ValidationCauses,
  _root: string,
  { metadata, spec }: Service,
): void {
  const field = `metadata.annotations[${SOURCE_RANGES}]`;
  const value = metadata?.annotations?.[SOURCE_RANGES];
  // The field spec.loadBalancerSourceRanges takes precedence over the annotation.
  if (value === undefined || spec?.loadBalancerSourceRanges?.length) return;
  if (spec?.type !== 'LoadBalancer') causes.forbidden(field, "may only be used when `type` is 'LoadBalancer'");
  if (value.trim() !== '' && !value.split(',').every((range) => isCidr(range.trim())))
    causes.invalid(field, value, 'must be CIDR values with commas between them');
}

export function checkTopologyModeAnnotation(causes: ValidationCauses, _root: string, { metadata }: Service): void {
  const name = 'service.kubernetes.io/topology-mode';
  const older = 'service.kubernetes.io/topology-aware-hints';
  const { [name]: mode, [older]: hints } = metadata?.annotations ?? {};
  if (mode !== undefined && hints !== undefined && mode !== hints)
    causes.invalid(`metadata.annotations[${name}]`, mode, `must match the annotation ${older}`);
}

function problemOf({ spec }: Pod | PodTemplateSpec, key: string, value: string): string | undefined {
  const unless = (holds: unknown, problem: string): string | undefined => (holds ? undefined : problem);
  if (key === MIRROR_POD_ANNOTATION) return unless(spec?.nodeName, 'a mirror Pod must have spec.nodeName');
  if (key === 'controller.kubernetes.io/pod-deletion-cost')
    return unless(
      /^(?:0|[1-9]\d*|-\d+)$/.test(value) && isIntegerOfWidth(Number(value), 32),
      'must be a 32-bit integer',
    );
  if (key === 'scheduler.alpha.kubernetes.io/tolerations')
    return unless(value === '' || isJsonList(value), 'must be a JSON list of tolerations');
  if (SECCOMP.test(key)) {
    const isLocal = value.startsWith('localhost/') && isContainedRelativePath(value.slice('localhost/'.length));
    return unless(
      isLocal || /^(?:(?:runtime|docker)\/default|unconfined)$/.test(value),
      'must be a valid seccomp profile',
    );
  }
  if (!key.startsWith(APP_ARMOR)) return undefined;
  const isKnown =
    spec !== undefined && containersWithFieldPaths('', spec).some(([, { name }]) => key === APP_ARMOR + name);
  return (
    unless(isKnown, 'container not found') ??
    unless(/^(?:|runtime\/default|unconfined|localhost\/.*)$/.test(value), 'must be a valid AppArmor profile')
  );
}

function isJsonList(text: string): boolean {
  try {
    return Array.isArray(JSON.parse(text) ?? []);
  } catch {
    return false; // The text is not valid JSON.
  }
}
