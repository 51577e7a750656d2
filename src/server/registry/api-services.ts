/**
 * apiregistration.k8s.io/v1 APIService: its validation, the status of those that this server serves, and the search for remote
 * ones.
 */
import { isApiError, type StatusCause } from '#src/api/api-error.ts';
import { findKind, type Kind } from '#src/api/kinds.ts';
import { formatTime, withCondition, type ConditionLike, type KubeObject, type ObjectMeta } from '#src/api/object.ts';
import { Causes } from '#src/api/validation/causes.ts';
import { pemsIn } from '#src/base/pem.ts';
import type { Value } from '#src/base/store/command.ts';
import { decodeValue, utf8 } from './bytes.ts';
import type { RegistryCore } from './core.ts';
import { objectKey, objectRange } from './keys.ts';
import type { NamedObject } from './raw.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { Client, WriteOptions, Identity } from '#src/client/client.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { requireAllowed, type Rbac } from './authorize.ts';
import { groupsOf } from './tokens/tokens.ts';
import type { Clock } from '#src/base/ports/clock.ts';

export interface ApiService extends KubeObject {
  metadata: ObjectMeta;
  spec?: {
    group?: string;
    version?: string;
    service?: { namespace?: string; name?: string; port?: number };
    insecureSkipTLSVerify?: boolean;
    caBundle?: string;
    groupPriorityMinimum: number;
    versionPriority: number;
  };
  status?: { conditions?: (ConditionLike & { reason?: string; message?: string })[] };
}

const GROUP_PRIORITY_MAX = 20_000;
const VERSION_PRIORITY_MAX = 1_000;
const PORT_MAX = 65_535;

export function isApiServiceKind(kind: { group: string; resource: string }): boolean {
  return kind.group === 'apiregistration.k8s.io' && kind.resource === 'apiservices';
}

/**
 * Fills in defaults, validates, and marks an APIService of this server as available, all in place. It does nothing for other
 * kinds.
 */
export function judgeApiService(clock: Clock, kind: Kind, object: NamedObject): StatusCause[] {
  if (!isApiServiceKind(kind)) return [];
  const causes = new Causes();
  const service = object as unknown as ApiService;
  const { spec } = service;
  if (spec === undefined) {
    causes.required('spec');
    return causes.list;
  }
  if (spec.service !== undefined) spec.service.port ??= 443;
  checkSpec(causes, service.metadata.name ?? '', spec);
  if (causes.list.length > 0 || spec.service !== undefined) return causes.list;
  const local = {
    type: 'Available',
    status: 'True',
    reason: 'Local',
    message: 'Local APIServices are always available',
  };
  const conditions = withCondition(service.status?.conditions, local, formatTime(clock.wallMs()));
  service.status = { ...service.status, conditions };
  return [];
}

function checkSpec(causes: Causes, name: string, spec: NonNullable<ApiService['spec']>): void {
  const { group = '', version = '', service } = spec;
  const wanted = `${version}.${group}`;
  if (name !== wanted) causes.invalid('metadata.name', name, `must be \`spec.version+"."+spec.group\`: "${wanted}"`);
  if (version === '') causes.invalid('spec.version', version, 'must not be empty');
  const within = (field: string, value: number, max: number): void => {
    if (value <= 0 || value > max) causes.invalid(field, value, `must be positive and less than ${max}`);
  };
  within('spec.groupPriorityMinimum', spec.groupPriorityMinimum, GROUP_PRIORITY_MAX);
  within('spec.versionPriority', spec.versionPriority, VERSION_PRIORITY_MAX);
  if (service === undefined) {
    if ((spec.caBundle ?? '') !== '') {
      causes.invalid(
        'spec.caBundle',
        `${spec.caBundle?.length ?? 0} bytes`,
        'local APIServices may not have a caBundle',
      );
    }
    if (spec.insecureSkipTLSVerify === true) {
      causes.invalid('spec.insecureSkipTLSVerify', true, 'local APIServices may not have insecureSkipTLSVerify');
    }
    return;
  }
  if ((service.namespace ?? '') === '') causes.required('spec.service.namespace');
  if ((service.name ?? '') === '') causes.required('spec.service.name');
  if ((service.port ?? 443) < 1 || (service.port ?? 443) > PORT_MAX) {
    causes.invalid(
      'spec.service.port',
      service.port,
      `port is not valid: must be between 1 and ${PORT_MAX}, inclusive`,
    );
  }
  if (spec.insecureSkipTLSVerify === true && (spec.caBundle ?? '') !== '') {
    causes.invalid('spec.insecureSkipTLSVerify', true, 'may not be true if caBundle is present');
  }
}

const kindOf = (): Kind =>
  findKind({ group: 'apiregistration.k8s.io', version: 'v1', resource: 'apiservices' }) as Kind;

/** The APIService of another server for this group and version, in the local state. */
export function remoteApiService(core: RegistryCore, group: string, version: string): ApiService | undefined {
  const value = core.reader.local().get(objectKey(kindOf(), undefined, `${version}.${group}`));
  const service = value === undefined ? undefined : (decodeValue(value) as unknown as ApiService);
  return service?.spec?.service === undefined ? undefined : service;
}

/**
 * Returns the function that finds all APIServices of other servers, the group with the highest priority first. They are decoded again
 * only after one of them has changed: requests for custom resources ask each time. The objects are shared: never change one.
 */
export function remoteApiServices(core: RegistryCore): () => readonly ApiService[] {
  let known: { values: readonly Value[]; services: readonly ApiService[] } = { values: [], services: [] };
  return () => {
    const { items } = core.reader.local().range({ ...objectRange(kindOf(), undefined), limit: 0 });
    const isSame = items.length === known.values.length && items.every(({ value }, at) => value === known.values[at]);
    if (!isSame) {
      const values = items.map(({ value }) => value);
      known = { values, services: servicesIn(values) };
    }
    return known.services;
  };
}

function servicesIn(values: readonly Value[]): readonly ApiService[] {
  return values
    .map((value) => decodeValue(value) as unknown as ApiService)
    .filter(({ spec }) => spec?.service !== undefined)
    .sort(
      (a, b) =>
        (b.spec?.groupPriorityMinimum ?? 0) - (a.spec?.groupPriorityMinimum ?? 0) ||
        (b.spec?.versionPriority ?? 0) - (a.spec?.versionPriority ?? 0),
    );
}

// ConfigMap kube-system/extension-apiserver-authentication: by it an aggregated API server, or an adapter of metrics, knows the
// clients of this one, and believes the names that it passes on. Source: Kubernetes 1.36 pkg/controlplane/controller/clusterauthenticationtrust.

const PLACE = { namespace: 'kube-system', name: 'extension-apiserver-authentication' };

export interface AuthenticationTrust {
  /** Authority of clients' certificates, and of the certificate that the API server shows to aggregated ones. */
  client: string;
  frontProxy: string;
  /** The names in that certificate. */
  frontProxyNames: readonly string[];
  /** SHA-256, in hex, of authorities that the cluster does not trust any more; absent: none. */
  ended?: readonly string[];
}

function dataOf({ client, frontProxy, frontProxyNames }: AuthenticationTrust): Record<string, string> {
  return {
    'client-ca-file': client,
    'requestheader-allowed-names': JSON.stringify(frontProxyNames),
    'requestheader-client-ca-file': frontProxy,
    'requestheader-extra-headers-prefix': '["X-Remote-Extra-"]',
    'requestheader-group-headers': '["X-Remote-Group"]',
    'requestheader-uid-headers': '["X-Remote-Uid"]',
    'requestheader-username-headers': '["X-Remote-User"]',
  };
}

/** Authorities that somebody has added stay, and so does what they hold beside. */
function merged(
  before: Record<string, string>,
  own: Record<string, string>,
  ended: readonly string[] = [],
): Record<string, string> {
  const next = { ...before };
  for (const [key, value] of Object.entries(own)) {
    if (!key.endsWith('-ca-file')) {
      next[key] = value;
      continue;
    }
    let held = before[key] ?? '';
    for (const pem of pemsIn(held))
      if (ended.includes(toHex(sha256(utf8(`${pem.trim()}\n`))))) held = held.replace(pem, '');
    const parts = pemsIn(value);
    for (const pem of parts.length === 0 ? [value] : parts)
      if (!held.includes(pem.trim())) held = held.trim() === '' ? pem : `${held.trimEnd()}\n${pem}`;
    next[key] = held;
  }
  return next;
}

export async function publishAuthentication(
  client: Client,
  trust: AuthenticationTrust,
  options: WriteOptions = {},
): Promise<void> {
  const own = dataOf(trust);
  let stored: ConfigMap;
  try {
    stored = await client.get<ConfigMap>(CONFIG_MAPS, PLACE.name, { namespace: PLACE.namespace });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    await client.create<ConfigMap>(
      CONFIG_MAPS,
      { apiVersion: 'v1', kind: 'ConfigMap', metadata: PLACE, data: own },
      options,
    );
    return;
  }
  const { data = {} } = stored;
  const next = merged(data, own, trust.ended);
  if (Object.entries(next).some(([key, value]) => data[key] !== value))
    await client.update(CONFIG_MAPS, { ...stored, data: next }, options);
}

/** Impersonation (`kubectl --as`): each user name, group, uid and extra value needs the verb `impersonate`. */
export interface Impersonated {
  user: string;
  groups: string[];
  uid?: string | undefined;
  extra?: Record<string, string[]> | undefined;
}

const ANONYMOUS = 'system:anonymous';
const AUTHENTICATED = 'system:authenticated';
const UNAUTHENTICATED = 'system:unauthenticated';
const AUTHENTICATION = 'authentication.k8s.io';
const SERVICE_ACCOUNT = /^system:serviceaccount:([^:]+):([^:]+)$/;

/** @throws ApiError 403 for the first part that is not allowed. */
export function impersonate(rbac: Rbac, identity: Identity, as: Impersonated): Identity {
  const require = (resource: string, name: string, more: { group?: string; namespace?: string; key?: string } = {}) =>
    requireAllowed({
      identity,
      verb: 'impersonate',
      resource: { group: more.group ?? '', version: 'v1', resource },
      namespace: more.namespace,
      name,
      subresource: more.key,
      rbac,
    });
  const [, namespace, account] = SERVICE_ACCOUNT.exec(as.user) ?? [];
  if (namespace !== undefined && account !== undefined) require('serviceaccounts', account, { namespace });
  else require('users', as.user);
  for (const group of as.groups) require('groups', group);
  const extra = Object.entries(as.extra ?? {});
  for (const [key, values] of extra)
    for (const value of values) require('userextras', value, { group: AUTHENTICATION, key });
  if (as.uid !== undefined) require('uids', as.uid, { group: AUTHENTICATION });

  // A ServiceAccount has its default groups unless the request names others.
  const named = as.groups.length === 0 && namespace !== undefined ? groupsOf(namespace) : as.groups;
  const everybody = as.user === ANONYMOUS ? UNAUTHENTICATED : AUTHENTICATED;
  const isPlaced = named.includes(AUTHENTICATED) || named.includes(UNAUTHENTICATED);
  return {
    user: as.user,
    groups: isPlaced ? [...named] : [...named, everybody],
    ...(as.uid === undefined ? {} : { uid: as.uid }),
    ...(extra.length === 0 ? {} : { extra: Object.fromEntries(extra) }),
    ...(identity.userAgent === undefined ? {} : { userAgent: identity.userAgent }),
  };
}
