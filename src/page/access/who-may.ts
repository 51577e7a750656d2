/** Finds out who may do something, and what a subject may do, by the rules of RBAC. Pure. */

export interface RbacNamedRef {
  kind: string;
  namespace?: string | undefined;
  name: string;
}

export interface RbacRuleView {
  verbs: string[];
  apiGroups?: string[];
  resources?: string[];
  resourceNames?: string[];
  nonResourceURLs?: string[];
}

interface Role {
  metadata: { name: string; namespace?: string };
  rules?: RbacRuleView[] | null;
}

export interface RolesAndBindings {
  clusterRoles: Role[];
  roles: Role[];
  bindings: {
    metadata: { name: string; namespace?: string };
    roleRef: { kind: string; name: string };
    subjects?: RbacNamedRef[];
  }[];
  /** The RBAC resources that the user may not read, or not in all namespaces. */
  hidden?: readonly string[];
}

export interface RbacAccessQuery {
  /** A Kubernetes verb, or 'read' for any verb that reveals an object's content. */
  verb: string;
  group: string;
  /** The resource with its subresource: pods/log. */
  resource: string;
  /** The namespace; '' means any. */
  namespace: string;
  /** The name of the object; '' means any. */
  name: string;
  /**
   * Whether the resource is cluster-scoped, so that a RoleBinding grants nothing on it. A Namespace is treated as being
   * inside itself.
   */
  isEverywhere?: boolean;
}

export interface RbacGrant {
  subject: RbacNamedRef;
  binding: RbacNamedRef;
  role: RbacNamedRef;
  /** The verbs through which the subject can read, set if `get` is not among them. */
  only?: readonly string[];
  /** Set if the user may not read the role, so it is unknown whether the role grants this permission. */
  isUnsure?: true;
}

/** The verbs that reveal content. Lists and watches return complete objects too. */
const READING = ['get', 'list', 'watch'];
/**
 * The resources and verbs that lead to Pods being created. Anyone who may create or change one of these decides what
 * its Pods mount.
 */
const POD_MAKERS: readonly { group: string; resource: string; verbs: readonly string[] }[] = [
  { group: '', resource: 'pods', verbs: ['create'] },
  ...[
    ...['deployments', 'statefulsets', 'daemonsets', 'replicasets'].map((resource) => ({ group: 'apps', resource })),
    ...['jobs', 'cronjobs'].map((resource) => ({ group: 'batch', resource })),
    { group: '', resource: 'replicationcontrollers' },
  ].map((one) => ({ ...one, verbs: ['create', 'update', 'patch'] })),
];
/** The resources that a Pod can mount, and so read. */
const MOUNTED = ['secrets', 'configmaps', 'persistentvolumeclaims'];

/** Whether the permission query is about reading something that a Pod can mount. */
export const isReadOfMountableResource = ({
  group,
  resource,
  verb,
}: Pick<RbacAccessQuery, 'group' | 'resource' | 'verb'>): boolean =>
  group === '' && MOUNTED.includes(resource) && ['read', 'get'].includes(verb);

/** Returns the subjects that may create Pods in the namespace, directly or through a workload. */
export function findPodCreatorGrants(
  all: RolesAndBindings,
  { namespace }: Pick<RbacAccessQuery, 'namespace'>,
): RbacGrant[] {
  const found = POD_MAKERS.flatMap(({ verbs, ...of }) =>
    verbs.flatMap((one) => findRbacGrants(all, { ...of, verb: one, namespace, name: '' })),
  );
  // One binding may grant several of these permissions, so duplicates are removed.
  const keyOf = ({ subject, binding }: RbacGrant): string => JSON.stringify([subject, binding]);
  return [...new Map(found.map((grant) => [keyOf(grant), grant])).values()];
}

/** The rules that one binding grants to a subject. */
export interface SubjectPermission {
  binding: RbacNamedRef;
  role: RbacNamedRef;
  /** The group through which the subject has these rules, if any. */
  group?: string;
  /** The role's rules; undefined if the user may not read the role. */
  rules: readonly RbacRuleView[] | undefined;
}

/** Matches users and ServiceAccounts that are components of the cluster itself. */
const OWN = /^system:(?!masters|authenticated|unauthenticated|anonymous|serviceaccounts)/;
/** Matches the user name of a ServiceAccount, by which a binding may also refer to it. */
const ACCOUNT = /^system:serviceaccount:([^:]+):([^:]+)$/;

export function findRbacGrants(all: RolesAndBindings, question: RbacAccessQuery): RbacGrant[] {
  const found: RbacGrant[] = [];
  for (const { binding, role, rules, subjects } of bound(all)) {
    // A RoleBinding applies only to its own namespace.
    const { namespace } = binding;
    if (namespace !== undefined && (question.isEverywhere === true || !isIn(namespace, question.namespace))) continue;
    const asked = question.verb === 'read' ? READING : [question.verb];
    const given = asked.filter((verb) => rules?.some((rule) => covers(rule, { ...question, verb })));
    if (rules !== undefined && given.length === 0) continue;
    const isPart = question.verb === 'read' && rules !== undefined && !given.includes('get');
    for (const subject of subjects)
      if (!OWN.test(subject.name) && subject.name !== 'system:masters')
        found.push({
          subject,
          binding,
          role,
          ...(isPart ? { only: given } : {}),
          ...(rules === undefined ? { isUnsure: true } : {}),
        });
  }
  return found;
}

const isIn = (namespace: string, asked: string): boolean => asked === '' || namespace === asked;

/**
 * Returns the permissions of a subject. `groups` are the groups that this user's login has, besides those that
 * everybody is in.
 */
export function findSubjectPermissions(
  all: RolesAndBindings,
  asked: RbacNamedRef,
  groups: readonly string[] = [],
): SubjectPermission[] {
  const subject = asAccount(asked);
  const own = new Set([...groups, ...groupsOf(subject)]);
  const found = bound(all).flatMap(({ binding, role, rules, subjects }): SubjectPermission[] => {
    const isNamed = subjects.some(
      ({ kind, name, namespace }) =>
        kind === subject.kind &&
        name === subject.name &&
        (kind !== 'ServiceAccount' || (namespace ?? binding.namespace) === subject.namespace),
    );
    const group = subjects.find(({ kind, name }) => kind === 'Group' && own.has(name))?.name;
    if (!isNamed && group === undefined) return [];
    return [{ binding, role, rules, ...(isNamed || group === undefined ? {} : { group }) }];
  });
  // Permissions that everybody has are sorted last.
  const rank = ({ group = '' }: SubjectPermission): number => (group === '' ? 0 : group.startsWith('system:') ? 2 : 1);
  return found.toSorted((a, b) => rank(a) - rank(b));
}

function asAccount(subject: RbacNamedRef): RbacNamedRef {
  const [, namespace, name] = subject.kind === 'User' ? (ACCOUNT.exec(subject.name) ?? []) : [];
  return name === undefined ? subject : { kind: 'ServiceAccount', namespace, name };
}

/** The groups that a subject belongs to implicitly. */
function groupsOf({ kind, namespace = '' }: RbacNamedRef): string[] {
  if (kind === 'Group') return [];
  const accounts = ['system:serviceaccounts', `system:serviceaccounts:${namespace}`];
  return ['system:authenticated', ...(kind === 'ServiceAccount' ? accounts : [])];
}

interface Bound extends Omit<SubjectPermission, 'group'> {
  subjects: readonly RbacNamedRef[];
}

/** Returns each binding with the rules of its role. Bindings to roles that do not exist grant nothing. */
function bound({ clusterRoles, roles, bindings, hidden = [] }: RolesAndBindings): Bound[] {
  return bindings.flatMap(({ metadata, roleRef, subjects = [] }): Bound[] => {
    const { name, namespace } = metadata;
    const isCluster = roleRef.kind === 'ClusterRole';
    const role = (isCluster ? clusterRoles : roles).find(
      (one) => one.metadata.name === roleRef.name && (isCluster || one.metadata.namespace === namespace),
    );
    if (role === undefined && !hidden.includes(isCluster ? 'clusterroles' : 'roles')) return [];
    return [
      {
        binding: { kind: namespace === undefined ? 'ClusterRoleBinding' : 'RoleBinding', namespace, name },
        role: { ...roleRef, namespace: isCluster ? undefined : namespace },
        rules: role && (role.rules ?? []),
        subjects: subjects.map((one) => (one.kind === 'ServiceAccount' ? { namespace, ...one } : asAccount(one))),
      },
    ];
  });
}

function covers(
  { verbs, apiGroups = [], resources = [], resourceNames = [] }: RbacRuleView,
  { verb, group, resource, name }: RbacAccessQuery,
): boolean {
  const [, subresource] = resource.split('/');
  const isResource = resources.some(
    (one) => one === '*' || one === resource || (subresource !== undefined && one === `*/${subresource}`),
  );
  return (
    isResource &&
    (verbs.includes(verb) || verbs.includes('*')) &&
    (apiGroups.includes(group) || apiGroups.includes('*')) &&
    (resourceNames.length === 0 || (name !== '' && resourceNames.includes(name)))
  );
}
