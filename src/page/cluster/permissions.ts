/** The user's permissions, as the cluster reports them for each namespace (SelfSubjectRulesReview). */
import { ObservableValue } from '../parts/store.ts';
import type { DiscoveredKind } from './kinds.ts';
import { fetchClusterJson } from './request.ts';

interface Rules {
  resourceRules?: { verbs: string[]; apiGroups?: string[]; resources?: string[]; resourceNames?: string[] }[];
  incomplete?: boolean;
}

export interface UserAction {
  verb: string;
  kind: Pick<DiscoveredKind, 'group' | 'resource'>;
  subresource?: string;
  namespace: string;
  name?: string;
}

const rules = new ObservableValue<ReadonlyMap<string, Rules>>(new Map());
/** When the rules of each namespace were last requested. */
const asked = new Map<string, number>();
/** How long rules are cached. Permissions granted or revoked while the page is open take effect after this time. */
const FRESH_MS = 60_000;

/** Changes when new rules arrive, so that components which subscribe to it render again. */
export const permissionsStore = rules;

export function clearPermissions(): void {
  asked.clear();
  rules.set(new Map());
}

/**
 * Whether the user may perform an action. Until the rules have arrived, every action is shown as allowed, since the
 * cluster makes the final decision.
 */
export function isActionAllowed({ verb, kind, subresource, namespace, name }: UserAction): boolean {
  const place = namespace || 'default';
  const known = rules.value.get(place);
  void readRules(place);
  if (known === undefined || known.incomplete === true) return true;
  const resource = subresource === undefined ? kind.resource : `${kind.resource}/${subresource}`;
  const has = (list: readonly string[] | undefined, ...values: string[]): boolean =>
    list?.some((one) => one === '*' || values.includes(one)) === true;
  return (known.resourceRules ?? []).some(
    ({ verbs, apiGroups, resources, resourceNames = [] }) =>
      has(verbs, verb) &&
      has(apiGroups, kind.group) &&
      has(resources, resource, `*/${subresource}`) &&
      (resourceNames.length === 0 || (name !== undefined && resourceNames.includes(name))),
  );
}

async function readRules(namespace: string): Promise<void> {
  const nowMs = Date.now();
  if (nowMs - (asked.get(namespace) ?? -Infinity) < FRESH_MS) return;
  asked.set(namespace, nowMs);
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectRulesReview', spec: { namespace } };
  const path = '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews';
  try {
    const { status = {} } = await fetchClusterJson<{ status?: Rules }>(path, { method: 'POST', body });
    // Another user may have signed in while the request was in flight.
    if (asked.get(namespace) === nowMs) rules.set(new Map([...rules.value, [namespace, status]]));
  } catch {
    // Without rules every action stays enabled, and the cluster rejects those that are not allowed.
    if (asked.get(namespace) === nowMs) asked.delete(namespace);
  }
}
