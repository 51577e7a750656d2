/**
 * Who may change which part of a ResourceClaim's status (Kubernetes 1.36, DRAResourceClaimGranularStatusAuthorization).
 * Every device driver needs `resourceclaims/status`, and runs on every node. With that permission alone, a stolen node could
 * hand out any device of the cluster, and forge what other drivers report. So each part needs a second permission, on a
 * subresource that exists only for authorization.
 */
import { deepEqual } from '#src/api/object.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import { RESOURCE_CLAIMS } from '#src/api/resources.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import type { Identity } from '#src/client/client.ts';
import { isRequestAuthorized } from '../auth/authorize.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';

type ClaimStatus = NonNullable<ResourceClaim['status']>;

export const resourceClaimStatusPlugin: AdmissionPlugin = {
  name: 'ResourceClaimStatus',
  validate(attributes) {
    const { kind, subresource, object, old } = attributes;
    if (subresource !== 'status' || kind.group !== RESOURCE_CLAIMS.group || kind.resource !== RESOURCE_CLAIMS.resource)
      return undefined;
    // Ratcheting validates the stored claim as if it were new, and excuses each error that it finds there too. A missing
    // permission would then be excused whenever the claim is already allocated.
    if (old === undefined) return undefined;
    const [status = {}, before = {}] = [object, old].map((claim) => (claim as ResourceClaim | undefined)?.status);
    const causes = new ValidationCauses();
    authorizeBinding(causes, attributes, { status, before });
    // Deallocation clears the entries of all drivers, and is not theirs to permit.
    if (status.allocation !== undefined) authorizeDrivers(causes, attributes, { status, before });
    if (causes.list.length > 0) throw invalidObjectError(kind, attributes.name, causes.list);
    return undefined;
  },
};

interface StatusChange {
  status: ClaimStatus;
  before: ClaimStatus;
}

const verbOf = ({ options }: AdmissionAttributes): string => (options['kind'] === 'PatchOptions' ? 'patch' : 'update');

function authorizeBinding(
  causes: ValidationCauses,
  attributes: AdmissionAttributes,
  { status, before }: StatusChange,
): void {
  if (deepEqual(status.allocation, before.allocation) && deepEqual(status.reservedFor ?? [], before.reservedFor ?? []))
    return;
  const { identity, core } = attributes;
  const verb = verbOf(attributes);
  // No namespace is given: devices belong to the cluster, so a Role must not be able to grant this.
  if (isRequestAuthorized({ identity, verb, resource: RESOURCE_CLAIMS, subresource: 'binding', rbac: core.rbac }))
    return;
  causes.forbidden(
    'status.allocation',
    `changing status.allocation or status.reservedFor requires resource="resourceclaims/binding", verb="${verb}" permission: ` +
      `grant it to ${JSON.stringify(identity.user)} with a ClusterRoleBinding`,
  );
}

function authorizeDrivers(
  causes: ValidationCauses,
  attributes: AdmissionAttributes,
  { status, before }: StatusChange,
): void {
  const { identity, core, namespace } = attributes;
  const scopes = isOnAllocatedNode(identity, status) ? ['associated-node', 'arbitrary-node'] : ['arbitrary-node'];
  const verbs = scopes.map((scope) => `${scope}:${verbOf(attributes)}`);
  const entries = Map.groupBy(status.devices ?? [], driverOf);
  const earlier = Map.groupBy(before.devices ?? [], driverOf);
  for (const name of new Set([...entries.keys(), ...earlier.keys()])) {
    if (hasSameEntries(entries.get(name) ?? [], earlier.get(name) ?? [])) continue;
    const asked = { identity, resource: RESOURCE_CLAIMS, subresource: 'driver', namespace, name, rbac: core.rbac };
    if (verbs.some((verb) => isRequestAuthorized({ ...asked, verb }))) continue;
    causes.forbidden(
      'status.devices',
      `changing status.devices requires resource="resourceclaims/driver", verb="[${verbs.join(' ')}]" permission: ` +
        `grant it to ${JSON.stringify(identity.user)} for the driver ${JSON.stringify(name)}`,
    );
  }
}

const driverOf = ({ driver }: { driver?: string }): string => driver ?? '';

/** The order does not count, since a server-side apply by one driver may move the entries of another. */
const hasSameEntries = (some: unknown[], others: unknown[]): boolean =>
  some.length === others.length && others.every((other) => some.some((one) => deepEqual(one, other)));

/** Whether the caller is a Pod on the one node that the claim is allocated to. Its token names that node. */
function isOnAllocatedNode({ user, extra }: Identity, { allocation }: ClaimStatus): boolean {
  const nodes = extra?.['authentication.kubernetes.io/node-name'] ?? [];
  if (!user.startsWith('system:serviceaccount:') || nodes.length !== 1) return false;
  const [term, ...otherTerms] = allocation?.nodeSelector?.nodeSelectorTerms ?? [];
  return (
    otherTerms.length === 0 &&
    (term?.matchExpressions ?? []).length === 0 &&
    deepEqual(term?.matchFields, [{ key: 'metadata.name', operator: 'In', values: nodes }])
  );
}
