/**
 * PodSecurity: applies the Pod Security Standards that the labels of a namespace name. `enforce` refuses; `warn` and `audit`
 * report.
 */
import type { Kind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { NamedObject } from '../raw.ts';
import { forbidden } from '../refusals.ts';
import { isPodKind, fixedKind, type AdmissionPlugin, type Attributes } from './attributes.ts';
import { invalid } from '#src/api/validation.ts';
import { Causes } from '#src/api/validation/causes.ts';
import {
  violationsOf,
  type Violation,
  type SecurityLevel,
  MODES,
  type Mode,
  type Policy,
  type PodSecuritySettings,
} from '#src/api/pod-security.ts';
import { ISOLATION_ANNOTATION, isolatedLevelOf, runsProcesses, whyNotIsolated } from '#src/api/isolation.ts';
import type { Node } from '#src/api/objects/node.ts';
import { nodeNameOf } from '../authorize.ts';
import { objectKey, objectRange } from '../keys.ts';

const NAMESPACES = fixedKind('', 'v1', 'namespaces');
const NODES = fixedKind('', 'v1', 'nodes');
const PREFIX = 'pod-security.kubernetes.io/';
/** Subresources whose writes bring no new containers. */
const EXEMPT_SUBRESOURCES = [
  'exec',
  'attach',
  'binding',
  'eviction',
  'log',
  'portforward',
  'proxy',
  'status',
  'resize',
];
/** Kinds that create Pods: they are reported by warn and audit, never refused. */
const TEMPLATE_PATHS: Record<string, string[]> = {
  podtemplates: ['template'],
  cronjobs: ['spec', 'jobTemplate', 'spec', 'template'],
};
const WORKLOADS = ['replicationcontrollers', 'replicasets', 'deployments', 'statefulsets', 'daemonsets', 'jobs'];

export const podSecurity: AdmissionPlugin = {
  name: 'PodSecurity',
  mutate(attributes) {
    const { operation, kind, object, old } = attributes;
    if (!isPodKind(kind) || object === undefined) return;
    const level = operation === 'CREATE' ? enforcedLevel(attributes, object as Pod) : isolatedLevelOf(old as Pod);
    if (level === undefined || isolatedLevelOf(object as Pod) === level) return;
    object.metadata.annotations = { ...object.metadata.annotations, [ISOLATION_ANNOTATION]: level };
  },
  validate(attributes) {
    const { operation, subresource, object } = attributes;
    if (operation === 'DELETE' || object === undefined) return undefined;
    if (attributes.kind === NAMESPACES) {
      if (subresource === '') judgeNamespace(attributes, object);
      return undefined;
    }
    if (isPodKind(attributes.kind) && !EXEMPT_SUBRESOURCES.includes(subresource)) judgePod(attributes, object);
    else if (subresource === '') judgeTemplate(attributes, object);
    return undefined;
  },
};

function judgePod(attributes: Attributes, object: NamedObject): void {
  const pod = object as NamedObject & Pod;
  const old = attributes.old as Pod | undefined;
  // A Pod that was admitted stays, also when the policy has become stricter: only other containers are judged.
  if (old !== undefined && deepEqual(containersOf(old), containersOf(pod))) return;
  if (isExempt(attributes, pod)) return;
  const policies = policiesOf(labelsOf(attributes), attributes.core.config.podSecurity);
  attributes.annotations[`${PREFIX}enforce-policy`] = textOf(policies.enforce);
  const enforced = violationText(policies.enforce, pod);
  if (enforced !== undefined) {
    throw forbidden(attributes.kind, attributes.name, `violates ${enforced}`);
  }
  if (old === undefined) requireIsolatingNode(attributes, pod);
  tell(attributes, policies, pod);
}

/** Undefined: nothing is enforced for this new Pod. A mirror Pod only shows what its node runs already. */
function enforcedLevel(attributes: Attributes, pod: Pod): SecurityLevel | undefined {
  const { level } = policiesOf(labelsOf(attributes), attributes.core.config.podSecurity).enforce;
  const isMirror = nodeNameOf(attributes.identity) !== undefined;
  return level === 'privileged' || isMirror || isExempt(attributes, pod) ? undefined : level;
}

/** Refuses at once a Pod that no node of the cluster could isolate, so that its creator learns why. @throws ApiError 403. */
function requireIsolatingNode({ core, view, kind, name }: Attributes, pod: Pod): void {
  const level = isolatedLevelOf(pod);
  if (level === undefined) return;
  const nodeName = pod.spec?.nodeName ?? '';
  const key = objectKey(NODES, undefined, nodeName);
  const range = nodeName === '' ? objectRange(NODES, undefined) : { from: key, to: `${key}\0` };
  const haveNoContainers = (limit: number): boolean => {
    const { items } = view.range({ ...range, limit, uncounted: true });
    return items.length > 0 && items.every(({ value }) => runsProcesses(core.decoded.peek(NODES, value) as Node));
  };
  // In most clusters the first node settles it.
  if (haveNoContainers(1) && haveNoContainers(0)) throw forbidden(kind, name, whyNotIsolated(level));
}

/** What may change in a Pod and matters here. A scheduling gate or a toleration does not. */
const containersOf = ({ spec }: Pod): unknown[] =>
  [spec?.initContainers, spec?.containers, spec?.ephemeralContainers].map((containers) => containers ?? []);

function judgeTemplate(attributes: Attributes, object: NamedObject): void {
  const template = templateOf(attributes.kind, object);
  if (template?.spec === undefined || isExempt(attributes, template)) return;
  tell(attributes, policiesOf(labelsOf(attributes), attributes.core.config.podSecurity), template);
}

/** The settings exempt whole namespaces, users and runtime classes. */
function isExempt({ core, namespace = '', identity, annotations }: Attributes, { spec }: Pod): boolean {
  const { namespaces, usernames, runtimeClasses } = core.config.podSecurity.exemptions;
  const reason = namespaces.includes(namespace)
    ? 'namespace'
    : usernames.includes(identity.user)
      ? 'user'
      : runtimeClasses.includes(spec?.runtimeClassName ?? '')
        ? 'runtimeClass'
        : undefined;
  if (reason !== undefined) annotations[`${PREFIX}exempt`] = reason;
  return reason !== undefined;
}

function tell(attributes: Attributes, policies: Record<Mode, Policy>, pod: Pod): void {
  const warned = violationText(policies.warn, pod);
  if (warned !== undefined) attributes.warnings.push(`would violate ${warned}`);
  const audited = violationText(policies.audit, pod);
  if (audited !== undefined) {
    attributes.annotations[`${PREFIX}audit-violations`] = `would violate ${audited}`;
  }
}

function labelsOf({ core, view, namespace }: Attributes): Record<string, string> {
  return core.lookups.one(view, NAMESPACES, undefined, namespace ?? '')?.metadata.labels ?? {};
}

/** The Pod template of a kind that creates Pods. */
function templateOf(kind: Kind, object: NamedObject): (Pod & { spec?: PodSpec }) | undefined {
  const path = TEMPLATE_PATHS[kind.resource] ?? (WORKLOADS.includes(kind.resource) ? ['spec', 'template'] : undefined);
  if (path === undefined || kind.custom !== undefined) return undefined;
  let at: unknown = object;
  for (const part of path) at = (at as Record<string, unknown> | undefined)?.[part];
  return at as Pod | undefined;
}

/** PodSecurity for namespaces: their labels must be readable, and a stricter policy tells which Pods violate it already. */

const PODS = fixedKind('', 'v1', 'pods');
/** Pods of one namespace that are judged for the warnings. */
const PODS_MAX = 3000;

/** @throws ApiError 422 for a new label that cannot be read. */
function judgeNamespace(attributes: Attributes, namespace: NamedObject): void {
  const { core, kind, old, name, warnings } = attributes;
  const causesOf = (labels: Record<string, string> = {}): Causes => {
    const causes = new Causes();
    checkLabels(causes, labels);
    return causes;
  };
  const { list } = causesOf(namespace.metadata.labels);
  const before = old === undefined ? [] : causesOf(old.metadata.labels).list;
  if (list.length > 0 && JSON.stringify(list) !== JSON.stringify(before)) throw invalid(kind, name, list);
  if (old === undefined) return;
  const settings = core.config.podSecurity;
  const { enforce } = policiesOf(namespace.metadata.labels ?? {}, settings);
  const { enforce: previous } = policiesOf(old.metadata.labels ?? {}, settings);
  const isRelaxed = enforce.version === previous.version && !isStricter(enforce, previous);
  if (enforce.level === 'privileged' || isRelaxed || settings.exemptions.namespaces.includes(name)) return;
  warnings.push(...warningsFor(attributes, enforce));
}

function warningsFor({ core, view, name }: Attributes, enforce: Policy): string[] {
  const found = core.lookups.all(view, PODS, { namespace: name, most: PODS_MAX + 1 }) as readonly Pod[];
  const pods = found.slice(0, PODS_MAX);
  const { runtimeClasses } = core.config.podSecurity.exemptions;
  /** The names of Pods by what is wrong with them. */
  const wrong = new Map<string, string[]>();
  for (const pod of pods) {
    if (runtimeClasses.includes(pod.spec?.runtimeClassName ?? '')) continue;
    const reasons = violationsIn(enforce, pod).map(({ reason }) => reason);
    if (reasons.length === 0) continue;
    const text = reasons.join(', ');
    wrong.set(text, [...(wrong.get(text) ?? []), pod.metadata.name ?? '']);
  }
  const lines = [...wrong].map(([reasons, [first = '', ...others]]) => {
    const more = others.length === 0 ? '' : ` (and ${others.length} other pod${others.length === 1 ? '' : 's'})`;
    return `${first}${more}: ${reasons}`;
  });
  const cut = `new PodSecurity enforce level only checked against the first ${PODS_MAX} existing pods`;
  const head = `existing pods in namespace "${name}" violate the new PodSecurity enforce level "${textOf(enforce)}"`;
  return [...(found.length > PODS_MAX ? [cut] : []), ...(lines.length === 0 ? [] : [head]), ...lines.toSorted()];
}

/** The violations of one policy in a Pod, and their text. */
function violationsIn({ level, version }: Policy, pod: Pod): Violation[] {
  if (level === 'privileged') return [];
  const minor = version === 'latest' ? Number.POSITIVE_INFINITY : Number(version.slice('v1.'.length));
  return violationsOf(level, minor, pod);
}

/** Undefined: the Pod fits. */
function violationText(policy: Policy, pod: Pod): string | undefined {
  const found = violationsIn(policy, pod);
  if (found.length === 0) return undefined;
  const reasons = found.map(({ reason, detail }) => (detail === '' ? reason : `${reason} (${detail})`)).join(', ');
  return `PodSecurity "${textOf(policy)}": ${reasons}`;
}

// The policy that the labels of a namespace name, with the defaults and exemptions of the settings. Source: Kubernetes 1.36
// pod-security-admission/api.

const LABEL_PREFIX = 'pod-security.kubernetes.io/';
export const LEVELS: readonly SecurityLevel[] = ['privileged', 'baseline', 'restricted'];
const VERSION = /^(latest|v1\.(0|[1-9]\d{0,3}))$/;

const PRIVILEGED: Policy = { level: 'privileged', version: 'latest' };
export const POD_SECURITY_DEFAULTS: PodSecuritySettings = {
  defaults: { enforce: PRIVILEGED, audit: PRIVILEGED, warn: PRIVILEGED },
  exemptions: { usernames: [], runtimeClasses: [], namespaces: [] },
};

export const isLevel = (text: unknown): text is SecurityLevel => LEVELS.includes(text as SecurityLevel);
export const isVersion = (text: unknown): text is string => typeof text === 'string' && VERSION.test(text);
const textOf = ({ level, version }: Policy): string => `${level}:${version}`;
const isStricter = (one: Policy, other: Policy): boolean => LEVELS.indexOf(one.level) > LEVELS.indexOf(other.level);

type Labels = Readonly<Record<string, string>>;

/** A label that cannot be read counts as the strictest level for `enforce`, and as none for the modes that only report. */
function policiesOf(labels: Labels, { defaults }: PodSecuritySettings): Record<Mode, Policy> {
  const read = (mode: Mode): Policy => {
    const level = labels[LABEL_PREFIX + mode];
    const version = labels[`${LABEL_PREFIX}${mode}-version`];
    const unreadable = mode === 'enforce' ? 'restricted' : 'privileged';
    return {
      level: level === undefined ? defaults[mode].level : isLevel(level) ? level : unreadable,
      version: version === undefined ? defaults[mode].version : isVersion(version) ? version : 'latest',
    };
  };
  const [enforce, audit, warn] = [read('enforce'), read('audit'), read('warn')];
  // Whoever labels a namespace with `enforce` alone is also warned about templates whose Pods would be refused.
  const isAlone = labels[`${LABEL_PREFIX}warn`] === undefined && isLevel(labels[`${LABEL_PREFIX}enforce`]);
  if (!isAlone || !isStricter(enforce, warn)) return { enforce, audit, warn };
  const version = labels[`${LABEL_PREFIX}warn-version`] === undefined ? enforce.version : warn.version;
  return { enforce, audit, warn: { level: enforce.level, version } };
}

function checkLabels(causes: Causes, labels: Labels): void {
  for (const mode of MODES) {
    const names = [LABEL_PREFIX + mode, `${LABEL_PREFIX}${mode}-version`] as const;
    const [level, version] = names.map((name) => labels[name]);
    if (level !== undefined && !isLevel(level))
      causes.invalid(`metadata.labels[${names[0]}]`, level, `must be one of ${LEVELS.join(', ')}`);
    if (version !== undefined && !isVersion(version))
      causes.invalid(`metadata.labels[${names[1]}]`, version, 'must be "latest" or "v1.x"');
  }
}
