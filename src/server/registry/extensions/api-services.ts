/**
 * apiregistration.k8s.io/v1 APIService: validation, the status of the APIServices that this server serves itself, and
 * lookup of remote APIServices.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import { type ConditionLike, formatTime, type KubeObject, type ObjectMeta, withCondition } from '#src/api/object.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { decodeStoredObject } from '../bytes.ts';
import type { RegistryCore } from '../core.ts';
import { objectKeyRange, objectStoreKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';

export interface StoredApiService extends KubeObject {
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

/** Applies defaults to an APIService in place, and validates it. Does nothing for other kinds. */
export function defaultAndValidateApiService(kind: ApiKind, object: NamedObject): StatusCause[] {
  if (!isApiServiceKind(kind)) return [];
  const causes = new ValidationCauses();
  const service = object as unknown as StoredApiService;
  const { spec } = service;
  if (spec === undefined) {
    causes.required('spec');
    return causes.list;
  }
  if (spec.service !== undefined) spec.service.port ??= 443;
  checkSpec(causes, service.metadata.name ?? '', spec);
  return causes.list;
}

/** Marks an APIService of this server as available, in place. It does nothing for other kinds. */
export function markLocalApiService(clock: Clock, kind: ApiKind, object: NamedObject): void {
  const service = object as unknown as StoredApiService;
  if (!isApiServiceKind(kind) || service.spec?.service !== undefined) return;
  const local = {
    type: 'Available',
    status: 'True',
    reason: 'Local',
    message: 'Local APIServices are always available',
  };
  const conditions = withCondition(service.status?.conditions, local, formatTime(clock.wallMs()));
  service.status = { ...service.status, conditions };
}

function checkSpec(causes: ValidationCauses, name: string, spec: NonNullable<StoredApiService['spec']>): void {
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

const kindOf = (): ApiKind =>
  findKindByResource({ group: 'apiregistration.k8s.io', version: 'v1', resource: 'apiservices' }) as ApiKind;

/** Returns the APIService for this group and version from the local state, if an aggregated API server serves it. */
export function remoteApiService(core: RegistryCore, group: string, version: string): StoredApiService | undefined {
  const value = core.reader.local().get(objectStoreKey(kindOf(), undefined, `${version}.${group}`));
  const service = value === undefined ? undefined : (decodeStoredObject(value) as unknown as StoredApiService);
  return service?.spec?.service === undefined ? undefined : service;
}

/**
 * Returns a function that lists all remote APIServices, the highest-priority group first. They are decoded again only
 * after one has changed, because every request for a custom resource calls it. The objects are shared and must not be
 * modified.
 */
export function remoteApiServices(core: RegistryCore): () => readonly StoredApiService[] {
  let known: { values: readonly StoredValue[]; services: readonly StoredApiService[] } = { values: [], services: [] };
  return () => {
    const { items } = core.reader.local().range({ ...objectKeyRange(kindOf(), undefined), ...UNLIMITED_RANGE_READ });
    const isSame = items.length === known.values.length && items.every(({ value }, at) => value === known.values[at]);
    if (!isSame) {
      const values = items.map(({ value }) => value);
      known = { values, services: servicesIn(values) };
    }
    return known.services;
  };
}

function servicesIn(values: readonly StoredValue[]): readonly StoredApiService[] {
  return values
    .map((value) => decodeStoredObject(value) as unknown as StoredApiService)
    .filter(({ spec }) => spec?.service !== undefined)
    .sort(
      (a, b) =>
        (b.spec?.groupPriorityMinimum ?? 0) - (a.spec?.groupPriorityMinimum ?? 0) ||
        (b.spec?.versionPriority ?? 0) - (a.spec?.versionPriority ?? 0),
    );
}
