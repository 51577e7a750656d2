/**
 * audit.k8s.io/v1 Policy: which requests are recorded, and in how much detail. The first matching rule decides; a request
 * without one is not recorded. Source: k8s.io/apiserver/pkg/audit/policy, 1.36. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';
import {
  booleanValidator,
  defaultValidator,
  enumValidator,
  InvalidFieldError,
  invalidFieldError,
  listValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
  textValidator,
} from '#src/base/validators.ts';
import type { Identity } from '#src/client/client.ts';
import type { RequestInfo } from '../request-info.ts';

export const AUDIT_LEVELS = ['None', 'Metadata', 'Request', 'RequestResponse'] as const;
export type AuditLevel = (typeof AUDIT_LEVELS)[number];
export const AUDIT_STAGES = ['RequestReceived', 'ResponseStarted', 'ResponseComplete', 'Panic'] as const;
export type AuditStage = (typeof AUDIT_STAGES)[number];

export interface GroupResources {
  group: string;
  resources: string[];
  resourceNames: string[];
}

export interface AuditRule {
  level: AuditLevel;
  users: string[];
  userGroups: string[];
  verbs: string[];
  resources: GroupResources[];
  namespaces: string[];
  nonResourceURLs: string[];
  omitStages: AuditStage[];
  omitManagedFields: boolean | undefined;
}

export interface AuditPolicy {
  rules: AuditRule[];
  omitStages: AuditStage[];
  omitManagedFields: boolean;
}

export interface AuditDecision {
  level: AuditLevel;
  omitStages: readonly AuditStage[];
  omitManagedFields: boolean;
}

const NOTHING: AuditDecision = { level: 'None', omitStages: AUDIT_STAGES, omitManagedFields: false };

export function evaluateAuditPolicy(policy: AuditPolicy, identity: Identity, info: RequestInfo): AuditDecision {
  const rule = policy.rules.find((one) => matches(one, identity, info));
  if (rule === undefined || rule.level === 'None') return NOTHING;
  return {
    level: rule.level,
    omitStages: [...policy.omitStages, ...rule.omitStages],
    omitManagedFields: rule.omitManagedFields ?? policy.omitManagedFields,
  };
}

function matches(rule: AuditRule, identity: Identity, info: RequestInfo): boolean {
  if (rule.users.length > 0 && !rule.users.includes(identity.user)) return false;
  if (rule.userGroups.length > 0 && !rule.userGroups.some((group) => identity.groups.includes(group))) return false;
  if (rule.verbs.length > 0 && !rule.verbs.includes(info.verb)) return false;
  if (rule.namespaces.length > 0 || rule.resources.length > 0) return info.isResource && coversResource(rule, info);
  if (rule.nonResourceURLs.length > 0) return !info.isResource && rule.nonResourceURLs.some((url) => covers(url, info));
  return true;
}

function covers(pattern: string, { path }: RequestInfo): boolean {
  if (pattern === '*' || pattern === path) return true;
  return pattern.endsWith('*') && path.startsWith(pattern.slice(0, -1));
}

function coversResource(rule: AuditRule, info: RequestInfo): boolean {
  if (rule.namespaces.length > 0 && !rule.namespaces.includes(info.namespace)) return false;
  if (rule.resources.length === 0) return true;
  const { resource, subresource } = info;
  const whole = subresource === '' ? resource : `${resource}/${subresource}`;
  return rule.resources.some(({ group, resources, resourceNames }) => {
    if (group !== info.group) return false;
    if (resources.length === 0) return true;
    return resources.some((pattern) => {
      const isName = resourceNames.length === 0 || resourceNames.includes(info.name);
      if (pattern === whole) return isName;
      if (pattern === '*') return true;
      const [left, right] = pattern.split('/');
      // `*/scale` matches this subresource of all resources, and `pods/*` all subresources of one.
      if (subresource === '' || right === undefined) return false;
      return (left === '*' && right === subresource) || (right === '*' && left === resource && isName);
    });
  });
}

const isPathPattern = (path: string): boolean =>
  path === '*' || (path.startsWith('/') && !path.slice(0, -1).includes('*'));

const TEXTS = defaultValidator(listValidator(stringValidator), []);
const STAGES = defaultValidator(listValidator(enumValidator(AUDIT_STAGES)), []);

const RESOURCES_FIELDS = objectValidator({
  group: defaultValidator(textValidator(/^[^/]*$/, 'a group without its version'), ''),
  resources: TEXTS,
  resourceNames: TEXTS,
});

function parseResources(value: unknown, field: string): GroupResources {
  const entry = RESOURCES_FIELDS(value, field);
  if (entry.resourceNames.length > 0 && entry.resources.length === 0)
    throw invalidFieldError(`${field}.resourceNames`, entry.resourceNames, 'used with at least one resource');
  return entry;
}

const RULE_FIELDS = objectValidator({
  level: enumValidator(AUDIT_LEVELS),
  users: TEXTS,
  userGroups: TEXTS,
  verbs: TEXTS,
  resources: defaultValidator(listValidator(parseResources), []),
  namespaces: TEXTS,
  nonResourceURLs: defaultValidator(
    listValidator(
      textValidator(isPathPattern, '"*", or a path that begins with "/" and has "*" only as its last character'),
    ),
    [],
  ),
  omitStages: STAGES,
  omitManagedFields: defaultValidator(optionalValidator(booleanValidator), undefined),
});

function parseRule(value: unknown, field: string): AuditRule {
  const rule = RULE_FIELDS(value, field);
  if (rule.nonResourceURLs.length > 0 && (rule.resources.length > 0 || rule.namespaces.length > 0))
    throw invalidFieldError(
      `${field}.nonResourceURLs`,
      rule.nonResourceURLs,
      'left out of a rule about resources or namespaces: rules cannot apply to both',
    );
  return rule;
}

const POLICY_FIELDS = objectValidator({
  apiVersion: enumValidator(['audit.k8s.io/v1']),
  kind: enumValidator(['Policy']),
  metadata: () => undefined,
  rules: listValidator(parseRule, { min: 1 }),
  omitStages: STAGES,
  omitManagedFields: defaultValidator(booleanValidator, false),
});

/** Validates a parsed audit Policy. @throws KontikiError AUDIT_POLICY, which names the invalid field. */
export function parseAuditPolicy(input: unknown): AuditPolicy {
  try {
    const { rules, omitStages, omitManagedFields } = POLICY_FIELDS(input, '');
    return { rules, omitStages, omitManagedFields };
  } catch (error) {
    if (!(error instanceof InvalidFieldError)) throw error;
    throw new KontikiError('AUDIT_POLICY', `audit policy: ${error.message}`, 'never');
  }
}
