/**
 * `kontiki can-i get pods --as jane --why`: shows whether a user may perform an action, the rule that allows it, or the
 * binding that is missing. The API server decides; this command only queries it, with the caller's permissions.
 */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { SelfSubjectAccessReview, SelfSubjectReview } from '#src/api/objects/access.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { type KubeconfigApiClient, kubeconfigPathsOf, openKubeconfig } from '../../local/user-kubeconfig.ts';
import { DATA_FLAG, type FlagTable, JSON_FLAG, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { type NamedRole, type RbacCheckedAction, suggestRbacFix } from './missing-binding.ts';

const ACCESS = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
const SELF = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
const ROLES = '/apis/rbac.authorization.k8s.io/v1';

/** Resource names in RBAC rules that have no stored objects, with their API groups. They are not namespaced. */
const WORDS = new Map([
  ['users', ''],
  ['groups', ''],
  ['uids', 'authentication.k8s.io'],
  ['userextras', 'authentication.k8s.io'],
  ['signers', 'certificates.k8s.io'],
]);

export const CAN_I_FLAGS = {
  as: {
    type: 'string',
    value: 'USER',
    meaning: 'check for this user; a ServiceAccount is system:serviceaccount:NAMESPACE:NAME',
  },
  'as-group': { type: 'string', value: 'GROUP,…', meaning: "that user's groups, separated by commas" },
  namespace: { type: 'string', short: 'n', value: 'NAMESPACE', meaning: 'the namespace to check (default: default)' },
  why: { type: 'boolean', meaning: 'name the rule that allows it, or the binding that is missing' },
  json: JSON_FLAG,
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

export async function canICommand(args: string[]): Promise<number> {
  const flags = readFlags(args, CAN_I_FLAGS, 'any');
  const api = openKubeconfig(
    ...(kubeconfigPathsOf(flags) ?? [clusterFileLayoutOf(readTextFlag(flags, 'data', '')).kubeconfig]),
  );
  const asked = await questionOf(api, flags.positionals, readTextFlag(flags, 'namespace', api.namespace ?? 'default'));
  const headers = impersonationHeaders(readTextFlag(flags, 'as', ''), readTextFlag(flags, 'as-group', ''));
  const { status } = (await api.post(ACCESS, { spec: specOf(asked) }, headers)) as SelfSubjectAccessReview;
  const isAllowed = status?.allowed === true;
  const isAskedWhy = flags.values['why'] === true;
  const reason = status?.reason;
  const missing = isAllowed || !isAskedWhy ? [] : await missingFor(api, asked, headers);
  if (flags.values['json'] === true)
    console.log(JSON.stringify({ allowed: isAllowed, ...(reason === undefined ? {} : { reason }), missing }, null, 2));
  else {
    console.log(isAllowed ? 'yes' : 'no');
    if (isAskedWhy)
      for (const line of [...(reason === undefined ? [] : [reason]), ...missing]) console.log(`  ${line}`);
  }
  return isAllowed ? 0 : 1;
}

/** Parses the action to check, such as `get pods/log web`, `create deployments.apps` or `get /metrics`. */
async function questionOf(
  api: KubeconfigApiClient,
  [verb, what, name, ...more]: string[],
  namespace: string,
): Promise<RbacCheckedAction> {
  if (verb === undefined || what === undefined || more.length > 0)
    throw new UsageError('a verb and a resource must be given, and at most one name: get pods, delete deployments web');
  if (what.startsWith('/')) return { verb, path: what };
  const [whole = '', subresource, named] = what.split('/');
  const [typed = '', ...group] = whole.split('.');
  const isMeant = (one: Named): boolean =>
    [one.resource, one.singular, ...one.shortNames].includes(typed) &&
    (group.length === 0 || group.join('.') === one.group);
  const isRight = WORDS.has(typed) || typed === '*';
  const kind = BUILT_IN_KINDS.find(isMeant) ?? (isRight ? undefined : (await customKinds(api)).find(isMeant));
  if (kind === undefined && !isRight)
    console.error(`the cluster has no resource '${whole}'; the answer is for its name alone`);
  if (subresource !== undefined && kind?.subresources?.some((one) => one.name === subresource) === false)
    console.error(
      `the answer is for the subresource '${subresource}'; if that is the name of an object, give it as a separate argument: ${verb} ${whole} ${subresource}`,
    );
  const isEverywhere = kind === undefined ? WORDS.has(typed) : !kind.namespaced;
  // A Namespace is authorized as if it were inside itself, so a RoleBinding in it can grant permission to read it.
  const isNamespace = kind?.group === '' && kind.resource === 'namespaces';
  const home = isNamespace ? (name ?? named) : isEverywhere ? undefined : namespace;
  const place = home === undefined ? {} : { namespace: home };
  return {
    verb,
    resource: kind?.resource ?? typed,
    group: kind?.group ?? (group.join('.') || (WORDS.get(typed) ?? '')),
    ...(subresource === undefined ? {} : { subresource }),
    ...place,
    ...((name ?? named) === undefined ? {} : { name: name ?? named }),
  };
}

type Named = Pick<(typeof BUILT_IN_KINDS)[number], 'group' | 'resource' | 'singular' | 'shortNames' | 'namespaced'> & {
  /** The kind's subresources. Absent if they are unknown. */
  subresources?: readonly { name: string }[];
};

interface Discovery {
  items: {
    metadata?: { name?: string };
    versions?: {
      resources?: { resource: string; singularResource?: string; shortNames?: string[]; scope?: string }[];
    }[];
  }[];
}

/** Discovers the kinds added by CustomResourceDefinitions and aggregated API servers. Every user may read discovery. */
async function customKinds(api: KubeconfigApiClient): Promise<Named[]> {
  const accept = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
  const { items } = (await api.get('/apis', { accept })) as Discovery;
  return items.flatMap(({ metadata, versions = [] }) =>
    versions.flatMap(({ resources = [] }) =>
      resources.map(({ resource, singularResource = '', shortNames = [], scope }) => ({
        resource,
        shortNames,
        singular: singularResource,
        group: metadata?.name ?? '',
        namespaced: scope === 'Namespaced',
      })),
    ),
  );
}

function specOf(asked: RbacCheckedAction): SelfSubjectAccessReview['spec'] {
  if ('path' in asked) return { nonResourceAttributes: { verb: asked.verb, path: asked.path } };
  return { resourceAttributes: asked };
}

function impersonationHeaders(user: string, groups: string): Record<string, string | string[]> {
  if (user === '' && groups !== '') throw new UsageError('--as-group names the groups of a user; add --as USER');
  if ([...user, ...groups].some((character) => character < ' '))
    throw new UsageError('--as and --as-group must not contain line breaks');
  return {
    ...(user === '' ? {} : { 'impersonate-user': headerOf(user) }),
    ...(groups === '' ? {} : { 'impersonate-group': groups.split(',').map((group) => headerOf(group.trim())) }),
  };
}

/**
 * Encodes a name for an HTTP header as UTF-8, as kubectl does. Node.js sends each character of a header as one byte.
 */
const headerOf = (name: string): string => Buffer.from(name, 'utf8').toString('latin1');

async function missingFor(
  api: KubeconfigApiClient,
  asked: RbacCheckedAction,
  headers: Record<string, string | string[]>,
): Promise<string[]> {
  const { status } = (await api.post(SELF, {}, headers)) as SelfSubjectReview;
  const { username = '', groups = [] } = status?.userInfo ?? {};
  const inNamespace = 'path' in asked || asked.namespace === undefined ? undefined : asked.namespace;
  const [everywhere, here] = await Promise.all([
    rolesAt(api, `${ROLES}/clusterroles`),
    inNamespace === undefined ? [] : rolesAt(api, `${ROLES}/namespaces/${encodeURIComponent(inNamespace)}/roles`),
  ]);
  return suggestRbacFix({ user: username, groups }, asked, [...here, ...everywhere]);
}

/** Lists the roles at an API path. If the caller may not read roles, the suggested fix is computed without them. */
async function rolesAt(api: KubeconfigApiClient, path: string): Promise<NamedRole[]> {
  try {
    return ((await api.get(path)) as { items: NamedRole[] }).items;
  } catch (error) {
    if (isKontikiError(error, 'CLI_REFUSED')) return [];
    throw error;
  }
}
