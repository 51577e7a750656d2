/**
 * Suggests the simplest way to grant a user a missing permission: binding an existing role, or creating a role for
 * exactly that permission. Pure.
 */
import type { ObjectMeta } from '#src/api/object.ts';
import type { PolicyRule } from '#src/api/objects/access.ts';
import { ACCESS_GROUP_PREFIX } from '#src/cluster/access.ts';
import { nonResourceUrlMatches } from '#src/server/registry/auth/path-rules.ts';
import { policyRuleAllows } from '#src/server/registry/auth/rbac.ts';

export type RbacCheckedAction =
  | { verb: string; path: string }
  | {
      verb: string;
      resource: string;
      group: string;
      subresource?: string | undefined;
      namespace?: string | undefined;
      name?: string | undefined;
    };

export interface NamedRole {
  metadata: ObjectMeta;
  rules?: PolicyRule[] | null;
}

const ACCOUNT = /^system:serviceaccount:([^:]+):([^:]+)$/;

/** Returns the advice as lines of text. The commands in it can be run unchanged. */
export function suggestRbacFix(
  { user, groups }: { user: string; groups: readonly string[] },
  asked: RbacCheckedAction,
  roles: readonly NamedRole[],
): string[] {
  const what = 'path' in asked ? `${asked.verb} ${asked.path}` : `${asked.verb} ${fullNameOf(asked)}`;
  const namespace = 'path' in asked ? undefined : asked.namespace;
  const place = namespace === undefined ? '' : ` --namespace=${quoted(namespace)}`;
  const binding = namespace === undefined ? 'clusterrolebinding' : 'rolebinding';
  const subject = subjectFlag(user, groups);
  const name = bindingName(user, asked);
  const bind = (role: string): string => `kubectl create ${binding} ${name} ${role} ${subject}${place}`;
  const found = narrowest(asked, roles);
  const own = namespace === undefined ? 'clusterrole' : 'role';
  const isKnown = 'path' in asked || !UNKNOWN.includes(asked.resource);
  const create = isKnown ? `kubectl create ${own} ${name} ${ruleFlags(asked)}${place}` : clusterRoleOf(name, asked);
  const exact = [create, bind(`--${own}=${name}`)];
  const lines = [`no role that "${user}" has allows ${what}${namespace === undefined ? '' : ` in ${namespace}`}`];
  if (found === undefined) return [...lines, 'to grant exactly this permission:', ...exact];
  const kind = found.metadata.namespace === undefined ? 'clusterrole' : 'role';
  const existing = bind(`--${kind}=${quoted(found.metadata.name ?? '')}`);
  return [
    ...lines,
    'an existing role grants it, with other permissions:',
    existing,
    'to grant exactly this permission:',
    ...exact,
  ];
}

/**
 * Returns the role with the fewest permissions that allows the action. Roles that allow everything are never suggested.
 */
function narrowest(asked: RbacCheckedAction, roles: readonly NamedRole[]): NamedRole | undefined {
  const holds = (rule: PolicyRule): boolean => {
    if ('path' in asked)
      return (
        rule.verbs.includes(asked.verb) &&
        rule.nonResourceURLs?.some((own) => nonResourceUrlMatches(own, asked.path)) === true
      );
    const { verb, name, subresource, resource, group } = asked;
    return policyRuleAllows(rule, { verb, name, subresource, resource: { group, version: '', resource } });
  };
  return roles
    .filter(({ metadata, rules }) => metadata.name?.startsWith('system:') !== true && rules?.some(holds))
    .filter(({ rules }) => rules?.some(isEverything) !== true)
    .toSorted((a, b) => rightsIn(a) - rightsIn(b))[0];
}

const isEverything = ({ verbs, resources = [] }: PolicyRule): boolean => verbs.includes('*') && resources.includes('*');

const rightsIn = ({ rules }: NamedRole): number =>
  (rules ?? []).reduce(
    (sum, { verbs, resources = [], nonResourceURLs = [] }) =>
      sum + verbs.length * (resources.length + nonResourceURLs.length),
    0,
  );

function ruleFlags(asked: RbacCheckedAction): string {
  const verb = `--verb=${quoted(asked.verb)}`;
  if ('path' in asked) return `${verb} --non-resource-url=${quoted(asked.path)}`;
  const only = asked.name === undefined ? '' : ` --resource-name=${quoted(asked.name)}`;
  return `${verb} --resource=${quoted(fullNameOf(asked))}${only}`;
}

/**
 * The resources for which `kubectl create role` fails, because they exist only in RBAC rules and no API server serves
 * them.
 */
const UNKNOWN = ['uids', 'signers'];

function clusterRoleOf(
  name: string,
  { verb, group, resource, name: only }: Exclude<RbacCheckedAction, { path: string }>,
): string {
  const names = only === undefined ? {} : { resourceNames: [only] };
  const rules = [{ apiGroups: [group], resources: [resource], ...names, verbs: [verb] }];
  const role = { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRole', metadata: { name }, rules };
  return `echo ${quoted(JSON.stringify(role))} | kubectl apply -f -`;
}

function fullNameOf({ resource, group, subresource }: Exclude<RbacCheckedAction, { path: string }>): string {
  return `${resource}${group === '' ? '' : `.${group}`}${subresource === undefined ? '' : `/${subresource}`}`;
}

function subjectFlag(user: string, groups: readonly string[]): string {
  // A binding of the name would outlive `kontiki access withdraw`, and pass to the next kubeconfig with that name.
  const ownGroup = groups.find((group) => group.startsWith(ACCESS_GROUP_PREFIX));
  if (ownGroup !== undefined) return `--group=${quoted(ownGroup)}`;
  const [, namespace, name] = ACCOUNT.exec(user) ?? [];
  return name === undefined ? `--user=${quoted(user)}` : `--serviceaccount=${quoted(`${namespace}:${name}`)}`;
}

/** Returns a valid object name for the suggested role and binding, such as `jane-get-pods`. */
function bindingName(user: string, asked: RbacCheckedAction): string {
  const what = 'path' in asked ? [asked.path] : [asked.resource, asked.subresource ?? ''];
  const words = [user.replace(/^system:serviceaccount:/, ''), asked.verb, ...what].join('-').toLowerCase();
  return words.replace(/[^a-z0-9]+/g, '-').replace(/^-|-$/g, '');
}

/** Quotes a word for the shell if necessary. */
function quoted(word: string): string {
  return /^[\w./:@%+=,-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}
