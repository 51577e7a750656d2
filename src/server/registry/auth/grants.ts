/**
 * Describes the grant that allows a request in human-readable form. The wording for roles and bindings is that of
 * Kubernetes.
 */
import type { PolicyRule } from '#src/api/objects/access.ts';
import type { Identity } from '#src/client/client.ts';
import type { AuthorizationGrant, RoleGrant } from './authorization-queries.ts';

/** Returns why a request is allowed, as shown in `status.reason` of a SubjectAccessReview. */
export function describeGrant(grant: AuthorizationGrant, { user, groups }: Identity): string {
  switch (grant.by) {
    case 'unlimited':
      return groups.includes('system:masters')
        ? 'the group "system:masters" may do everything, without any role'
        : `the component "${user}" may do everything, without any role`;
    case 'review':
      return 'every authenticated user may ask about itself';
    case 'path':
      return 'everybody may see this path';
    case 'first':
      return 'everybody may see this path until the cluster has its first roles';
    case 'node':
      return `rule ${grant.rule} of the fixed rules for nodes, which no role changes`;
    case 'component':
      return `rule ${grant.rule} of the fixed rules for the component "${user}", which no role changes`;
    case 'webhook':
      return `the authorization webhook allows it${reason(grant.reason)}`;
    case 'role':
      return `RBAC: allowed by ${bindingText(grant)}, rule ${grant.rule}: ${ruleText(grant.held)}`;
  }
}

const reason = (given: string): string => (given === '' ? '' : `: ${given}`);

function bindingText({ binding: { name, namespace }, role, subject }: RoleGrant): string {
  const binding = namespace === undefined ? `ClusterRoleBinding "${name}"` : `RoleBinding "${name}/${namespace}"`;
  const home = subject.kind === 'ServiceAccount' ? `/${subject.namespace ?? namespace ?? ''}` : '';
  return `${binding} of ${role.kind} "${role.name}" to ${subject.kind} "${subject.name}${home}"`;
}

/** The maximum number of names listed for a rule. A rule may name hundreds of resources, and a reason is one line. */
const NAMES_MAX = 8;

function ruleText({ verbs, resources = [], nonResourceURLs = [], resourceNames = [] }: PolicyRule): string {
  const listed = (names: readonly string[]): string =>
    names.slice(0, NAMES_MAX).join(', ') + (names.length > NAMES_MAX ? ', …' : '');
  const named = resourceNames.length === 0 ? '' : ` named ${listed(resourceNames)}`;
  return `${listed(verbs)} of ${listed([...resources, ...nonResourceURLs])}${named}`;
}
