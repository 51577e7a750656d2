/**
 * The review kinds, which ask about the caller's identity, about permissions, or about the owner of a token. They are
 * answered by the same authorizer that decides requests, so the result matches what a request would get. Reviews are
 * never stored.
 */
import { isApiError } from '#src/api/api-error.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type {
  LocalSubjectAccessReview,
  NonResourceAttributes,
  PolicyRule,
  ResourceAttributes,
  SelfSubjectAccessReview,
  SelfSubjectRulesReview,
  SubjectAccessReview,
  SubjectAccessReviewStatus,
  TokenReview,
} from '#src/api/objects/access.ts';
import { isFieldSelector, parseLabelSelector } from '#src/api/selectors.ts';
import { invalidObjectError, validateExternalWrite } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { isSelectorOperator } from '#src/api/validation/vocabulary.ts';
import { deleteDisabledFields } from '#src/api/versions/disabled-fields.ts';
import type { AuthorizationQuery, Rbac } from './authorization-queries.ts';
import { findNonResourcePathGrant } from './authorize-path.ts';
import { findAuthorizationGrant, hasBuiltInPermissions, isRequestAuthorized } from './authorize.ts';
import { describeGrant } from './grants.ts';
import { userInfoOf, type Identity } from '#src/client/client.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest } from '../refusals.ts';
import type { TokenAuthenticator } from '../tokens/tokens.ts';

interface Question {
  kind: ApiKind;
  identity: Identity;
  namespace: string | undefined;
  object: KubeObject;
  /** Verifies bearer tokens; absent if no tokens are accepted. */
  authenticateToken?: TokenAuthenticator | undefined;
  rbac?: Rbac | undefined;
}

type Answerer = (question: Question) => unknown;

const ANSWERERS: Record<string, Answerer> = {
  'authentication.k8s.io/v1 SelfSubjectReview': ({ identity }) => ({ userInfo: userInfoOf(identity) }),
  'authentication.k8s.io/v1 TokenReview': answerToken,
  'authorization.k8s.io/v1 SelfSubjectAccessReview': answerSelf,
  'authorization.k8s.io/v1 SubjectAccessReview': answerSubject,
  'authorization.k8s.io/v1 LocalSubjectAccessReview': answerLocal,
  'authorization.k8s.io/v1 SelfSubjectRulesReview': answerRules,
};

export function isReviewKind(kind: ApiKind): boolean {
  return Object.hasOwn(ANSWERERS, `${kind.apiVersion} ${kind.kind}`);
}

/** Returns the review with its result in `status`. @throws ApiError 400, 422 for an invalid review. */
export async function evaluateReview(question: Question, nowMs: number): Promise<NamedObject> {
  const { kind, object } = question;
  deleteDisabledFields(kind.typeName, object);
  const causes = validateExternalWrite(kind, object);
  if (causes.length > 0) throw invalidObjectError(kind, '', causes);
  const answer = ANSWERERS[`${kind.apiVersion} ${kind.kind}`]?.(question);
  const status = await (answer as Promise<unknown>);
  const { managedFields: _none, ...metadata } = object.metadata ?? {};
  if (kind.kind === 'SelfSubjectReview') metadata.creationTimestamp = formatTime(nowMs);
  if (kind.namespaced && question.namespace !== undefined) metadata.namespace = question.namespace;
  return { ...object, apiVersion: kind.apiVersion, kind: kind.kind, metadata, status } as NamedObject;
}

async function answerToken({ object, authenticateToken }: Question): Promise<TokenReview['status']> {
  const { token = '', audiences = [] } = (object as TokenReview).spec ?? {};
  if (token === '') throw badRequest('token is required for TokenReview in authentication');
  const found = (await authenticateToken?.(token, audiences)) ?? { ok: false, why: 'invalid bearer token' };
  if (!found.ok) return { authenticated: false, user: {}, error: found.why };
  return { authenticated: true, user: userInfoOf(found.identity), audiences: found.audiences };
}

async function answerSelf(question: Question): Promise<SubjectAccessReviewStatus> {
  const { spec } = question.object as SelfSubjectAccessReview;
  const causes = new ValidationCauses();
  checkAttributes(causes, spec);
  refuse(question, causes);
  return await verdict(question, question.identity, spec?.resourceAttributes, spec?.nonResourceAttributes);
}

async function answerSubject(question: Question): Promise<SubjectAccessReviewStatus> {
  const { spec } = question.object as SubjectAccessReview;
  const causes = new ValidationCauses();
  checkAttributes(causes, spec);
  checkSubject(causes, spec);
  refuse(question, causes);
  return await verdict(question, identityIn(spec), spec?.resourceAttributes, spec?.nonResourceAttributes);
}

async function answerLocal(question: Question): Promise<SubjectAccessReviewStatus> {
  const { spec } = question.object as LocalSubjectAccessReview;
  const { namespace = '' } = question;
  const causes = new ValidationCauses();
  checkSubject(causes, spec);
  const attributes = spec?.resourceAttributes;
  if (spec?.nonResourceAttributes !== undefined) {
    causes.invalid('spec.nonResourceAttributes', spec.nonResourceAttributes, 'disallowed on this kind of request');
  }
  if (attributes === undefined) causes.invalid('spec.resourceAttributes', null, 'must be specified');
  else if (attributes.namespace !== namespace) {
    causes.invalid('spec.resourceAttributes.namespace', attributes.namespace ?? '', 'must match metadata.namespace');
  }
  refuse(question, causes);
  return await verdict(question, identityIn(spec), attributes, undefined);
}

interface Asked {
  resourceAttributes?: ResourceAttributes;
  nonResourceAttributes?: NonResourceAttributes;
}

function checkAttributes(causes: ValidationCauses, spec: Asked | undefined): void {
  const { resourceAttributes: resource, nonResourceAttributes: path } = spec ?? {};
  if (resource !== undefined && path !== undefined) {
    causes.invalid('spec.nonResourceAttributes', path, 'cannot be specified in combination with resourceAttributes');
  } else if (resource === undefined && path === undefined) {
    causes.invalid(
      'spec.resourceAttributes',
      null,
      'exactly one of nonResourceAttributes or resourceAttributes must be specified',
    );
  }
}

function checkSubject(causes: ValidationCauses, spec: SubjectAccessReview['spec'] | undefined): void {
  if (spec?.user || spec?.groups?.length) return;
  causes.invalid('spec.user', '', 'at least one of user or group must be specified');
}

function refuse({ kind }: Question, causes: ValidationCauses): void {
  if (causes.list.length > 0) throw invalidObjectError(kind, '', causes.list);
}

function identityIn(spec: SubjectAccessReview['spec'] | undefined): Identity {
  return {
    user: spec?.user ?? '',
    groups: [...(spec?.groups ?? [])],
    ...(spec?.uid === undefined ? {} : { uid: spec.uid }),
    ...(spec?.extra === undefined ? {} : { extra: spec.extra }),
  };
}

async function verdict(...asked: Parameters<typeof decision>): Promise<SubjectAccessReviewStatus> {
  const ignored = ignoredSelectors(asked[2] ?? {}).map(
    (name) => `spec.resourceAttributes.${name} ignored due to parse error`,
  );
  return { ...(await decision(...asked)), ...(ignored.length > 0 && { evaluationError: ignored.join('; ') }) };
}

/**
 * Returns the messages for selectors that cannot be parsed. A selector only narrows the review, so such a selector is
 * ignored, and the response says so.
 */
function ignoredSelectors({ fieldSelector: fields, labelSelector: labels }: ResourceAttributes): string[] {
  const isWholeFields =
    isFieldSelector(fields?.rawSelector ?? '') &&
    (fields?.requirements ?? []).every(
      ({ operator, values }) => /^(?:In|NotIn)$/.test(operator) && values?.length === 1,
    );
  const isWholeLabels =
    isLabelSelector(labels?.rawSelector) &&
    (labels?.requirements ?? []).every(({ operator }) => isSelectorOperator(operator));
  return [...(isWholeFields ? [] : ['fieldSelector']), ...(isWholeLabels ? [] : ['labelSelector'])];
}

function isLabelSelector(text: string | undefined): boolean {
  try {
    parseLabelSelector(text);
    return true;
  } catch (error) {
    if (isApiError(error)) return false;
    throw error;
  }
}

async function decision(
  { rbac }: Question,
  identity: Identity,
  resource: ResourceAttributes | undefined,
  path: NonResourceAttributes | undefined,
): Promise<SubjectAccessReviewStatus> {
  const question: AuthorizationQuery =
    resource === undefined
      ? { identity, verb: path?.verb ?? '', path: path?.path ?? '' }
      : {
          identity,
          verb: resource.verb ?? '',
          resource: {
            group: resource.group ?? '',
            version: resource.version ?? '',
            resource: resource.resource ?? '',
          },
          namespace: resource.namespace || undefined,
          name: resource.name || undefined,
          subresource: resource.subresource || undefined,
          selectedNode: selectedNodeIn(resource),
        };
  const grant =
    'path' in question ? findNonResourcePathGrant(question, rbac) : findAuthorizationGrant({ ...question, rbac });
  if (grant !== undefined) return { allowed: true, reason: describeGrant(grant, identity) };
  const asked = await rbac?.webhook?.ask(question);
  if (asked?.allowed === true)
    return { allowed: true, reason: describeGrant({ by: 'webhook', reason: asked.reason }, identity) };
  return { allowed: false, ...(asked === undefined || asked.reason === '' ? {} : { reason: asked.reason }) };
}

function selectedNodeIn({ fieldSelector }: ResourceAttributes): string | undefined {
  const { rawSelector = '', requirements = [] } = fieldSelector ?? {};
  const found = requirements.find(
    ({ key, operator, values }) => key === 'spec.nodeName' && operator === 'In' && values?.length === 1,
  );
  return found?.values?.[0] ?? /(?:^|,)spec\.nodeName==?([^,\\]+)(?:,|$)/.exec(rawSelector)?.[1];
}

/**
 * Answers a SelfSubjectRulesReview. With a webhook the result is incomplete, because a webhook only decides individual
 * requests and cannot list what it allows.
 */
function answerRules(question: Question): SelfSubjectRulesReview['status'] {
  const rules = rulesIn(question);
  if (question.rbac?.webhook === undefined) return rules;
  return { ...rules, incomplete: true, evaluationError: 'webhook authorizer does not support user rule resolution' };
}

/**
 * Reconstructs the identity's rules by querying the authorizer about each permission. The wildcard is tried first,
 * since it makes further queries unnecessary.
 */
function rulesIn(question: Question): NonNullable<SelfSubjectRulesReview['status']> {
  const { identity } = question;
  const namespace = (question.object as SelfSubjectRulesReview).spec?.namespace ?? '';
  if (namespace === '') throw badRequest('no namespace on request');
  const any = { group: '*', version: '*', resource: '*' };
  if (isRequestAuthorized({ identity, verb: '*', resource: any, namespace, rbac: question.rbac })) {
    const everything = ['*'];
    return {
      resourceRules: [{ verbs: everything, apiGroups: everything, resources: everything }],
      nonResourceRules: [{ verbs: everything, nonResourceURLs: everything }],
      incomplete: false,
    };
  }
  if (question.rbac?.isSeeded() === true && !hasBuiltInPermissions(identity))
    return rulesHeld(question.rbac, identity, namespace);
  const rules = new Map<string, { verbs: string[]; apiGroups: string[]; resources: string[] }>();
  for (const kind of BUILT_IN_KINDS) {
    for (const subresource of [undefined, ...kind.subresources]) {
      const verbs = (subresource?.verbs ?? kind.verbs).filter((verb) =>
        // Roles are not consulted here. Their rules are added unchanged below, since they may also name custom
        // resources and individual objects.
        isRequestAuthorized({
          identity,
          verb,
          resource: kind,
          namespace: kind.namespaced ? namespace : undefined,
          subresource: subresource?.name,
        }),
      );
      if (verbs.length === 0) continue;
      const resource = subresource === undefined ? kind.resource : `${kind.resource}/${subresource.name}`;
      const key = `${kind.group} ${verbs.join()}`;
      const rule = rules.get(key) ?? { verbs: [...verbs], apiGroups: [kind.group], resources: [] };
      if (!rule.resources.includes(resource)) rule.resources.push(resource);
      rules.set(key, rule);
    }
  }
  const roleRules = (question.rbac?.rulesOf(identity, namespace) ?? []).flatMap(
    ({ verbs, apiGroups = [], resources = [], resourceNames }) =>
      resources.length === 0 ? [] : [{ verbs, apiGroups, resources, ...(resourceNames ? { resourceNames } : {}) }],
  );
  return {
    resourceRules: [...rules.values(), ...roleRules],
    nonResourceRules: pathRules(question.rbac?.rulesOf(identity, namespace) ?? []),
    incomplete: false,
  };
}

/** Returns the rules exactly as the roles define them, for an identity that has no other permissions. */
function rulesHeld(rbac: Rbac, identity: Identity, namespace: string): NonNullable<SelfSubjectRulesReview['status']> {
  const held = rbac.rulesOf(identity, namespace);
  const resourceRules = held
    .filter(({ resources = [] }) => resources.length > 0)
    .map(({ verbs, apiGroups, resources, resourceNames }) => ({
      verbs,
      apiGroups: apiGroups ?? [],
      resources: resources ?? [],
      ...(resourceNames === undefined ? {} : { resourceNames }),
    }));
  return { resourceRules, nonResourceRules: pathRules(held), incomplete: false };
}

function pathRules(rules: readonly PolicyRule[]): { verbs: string[]; nonResourceURLs: string[] }[] {
  return rules.flatMap(({ verbs, nonResourceURLs = [] }) =>
    nonResourceURLs.length === 0 ? [] : [{ verbs, nonResourceURLs }],
  );
}
