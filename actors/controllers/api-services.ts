/**
 * The APIService controller. It maintains a local APIService for each group and version served by this cluster, and
 * sets the Available condition on the APIServices of aggregated API servers. An aggregated server is available if its
 * Service exists with the port, has a ready endpoint for it, and the server responds to discovery.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { type ConditionLike, findCondition, formatTime, type KubeObject, withCondition } from '#src/api/object.ts';
import { API_SERVICES, CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { indexByService } from '#src/client/indices.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';
import { BY_SERVICE_INDEX } from './informers.ts';

const AUTOMANAGED = 'kube-aggregator.kubernetes.io/automanaged';
/**
 * The APIServices that are not created although their group is served locally. The metrics-server chart creates
 * APIServices of these names, and Helm does not adopt existing objects.
 */
const METRICS_SERVER = ['v1.metrics.k8s.io', 'v1beta1.metrics.k8s.io'];
/** The priorities that Kubernetes gives to the core group, the other built-in groups, and custom resource groups. */
const PRIORITIES = { core: 18_000, own: 17_000, custom: 1_000 };
const VERSION_PRIORITY = { own: 15, custom: 100 };

/**
 * The recheck interval for an aggregated API server that responded. The next constant is the interval for a server that
 * did not respond.
 */
export const API_SERVICE_RECHECK_MS = 30_000;
export const API_SERVICE_RETRY_MS = 5_000;

export interface ApiServiceObject extends KubeObject {
  spec?: {
    group?: string;
    version?: string;
    versionPriority?: number;
    service?: { namespace?: string; name?: string; port?: number };
  };
  status?: { conditions?: Condition[] };
}

interface Condition extends ConditionLike {
  reason?: string;
  message?: string;
}

export function createApiServiceController(context: ControllerContext): ControlLoop {
  const { client, clock, informers } = context;
  const services = informers.whole<ApiServiceObject>(API_SERVICES);

  let kinds: readonly ApiKind[] = [];
  let served = new Map<string, { group: string; version: string; isCustom: boolean }>();
  /**
   * Returns the locally served groups and versions, keyed by APIService name. The map is cached until the kinds change,
   * because every reconcile needs it.
   */
  const wanted = (): typeof served => {
    const now = client.kinds();
    if (now !== kinds) {
      kinds = now;
      served = new Map(
        kinds.map(({ group, version, custom }) => {
          return [`${version}.${group}`, { group, version, isCustom: custom !== undefined }];
        }),
      );
      for (const name of METRICS_SERVER) served.delete(name);
    }
    return served;
  };

  const handle = async (name: string, term: number): Promise<void> => {
    const found = services.get(undefined, name);
    const local = wanted().get(name);
    if (found === undefined) {
      if (local !== undefined) await client.create(API_SERVICES, localService(name, local), { term });
    } else if (found.spec?.service !== undefined) await judge(found, term);
    else if (local === undefined && found.metadata?.labels?.[AUTOMANAGED] !== undefined) {
      await client.delete(API_SERVICES, name, { term });
    }
  };

  const judge = async (service: ApiServiceObject, term: number): Promise<void> => {
    const condition = checkServiceEndpoints(service) ?? (await answerOf(service));
    // The server may come up or go down without a change to any object.
    loop.enqueueAfter(
      service.metadata?.name ?? '',
      condition.status === 'True' ? API_SERVICE_RECHECK_MS : API_SERVICE_RETRY_MS,
    );
    const before = findCondition(service.status?.conditions ?? [], 'Available') as Condition | undefined;
    const isSame = before?.status === condition.status && before.reason === condition.reason;
    if (isSame && before?.message === condition.message) return;
    const conditions = withCondition(service.status?.conditions, condition, formatTime(clock.wallMs()));
    const updated: ApiServiceObject = { ...service, status: { ...service.status, conditions } };
    await client.update(API_SERVICES, updated, { term, subresource: 'status' });
  };

  /**
   * Returns a failure condition if the Service or its endpoints already show that the server is unreachable, before any
   * request is sent.
   */
  const checkServiceEndpoints = ({ spec }: ApiServiceObject): Condition | undefined => {
    const { namespace = '', name = '', port = 443 } = spec?.service ?? {};
    const where = `service/${name} in "${namespace}"`;
    const service = informers.services.get(namespace, name);
    if (service === undefined) return unavailable('ServiceNotFound', `${where} is not present`);
    if (service.spec?.type === 'ExternalName') return undefined;
    const wanted = service.spec?.ports?.find((one) => one.port === port);
    if (wanted === undefined) return unavailable('ServicePortError', `${where} is not listening on port ${port}`);
    const slices = informers.endpointSlices.byIndex(BY_SERVICE_INDEX, `${namespace}/${name}`);
    if (slices.length === 0) return unavailable('EndpointsNotFound', `cannot find endpoints for ${where}`);
    const portName = wanted.name ?? '';
    const isReady = slices.some(
      ({ endpoints, ports }) =>
        (ports ?? []).some((one) => (one.name ?? '') === portName) &&
        (endpoints ?? []).some(({ conditions }) => conditions?.ready !== false),
    );
    if (isReady) return undefined;
    return unavailable('MissingEndpoints', `endpoints for ${where} have no addresses with port name "${portName}"`);
  };

  const answerOf = async (service: ApiServiceObject): Promise<Condition> => {
    const problem = await context.checkApiService?.(service);
    if (problem !== undefined) return unavailable('FailedDiscoveryCheck', problem);
    return { type: 'Available', status: 'True', reason: 'Passed', message: 'all checks passed' };
  };

  const nameOf = ({ metadata }: KubeObject): string => metadata?.name ?? '';
  const loop = createKeyedLoop(context, {
    name: 'api-services',
    keys: () => new Set([...wanted().keys(), ...services.list().map(nameOf)]),
    handle,
    outdated: ['Conflict', 'NotFound', 'AlreadyExists'],
  });
  /**
   * Each reconcile sends a request to the aggregated server, so only a change to its Service or endpoints triggers one.
   */
  const behind = (place: string | undefined): void => {
    for (const service of services.list()) {
      const { namespace = '', name = '' } = service.spec?.service ?? {};
      if (name !== '' && `${namespace}/${name}` === place) loop.enqueue(nameOf(service));
    }
  };
  services.onChange((_type, service) => loop.enqueue(nameOf(service)));
  informers.whole(CUSTOM_RESOURCE_DEFINITIONS).onChange(() => loop.refresh());
  informers.services.onChange((_type, service) => behind(objectCacheKey(service)));
  informers.endpointSlices.onChange((_type, slice) => behind(indexByService(slice)[0]));
  return loop;
}

function unavailable(reason: string, message: string): Condition {
  return { type: 'Available', status: 'False', reason, message };
}

function localService(
  name: string,
  { group, version, isCustom }: { group: string; version: string; isCustom: boolean },
): KubeObject {
  const groupPriorityMinimum = isCustom ? PRIORITIES.custom : group === '' ? PRIORITIES.core : PRIORITIES.own;
  const versionPriority = isCustom ? VERSION_PRIORITY.custom : VERSION_PRIORITY.own;
  const metadata = { name, labels: { [AUTOMANAGED]: isCustom ? 'true' : 'onstart' } };
  const spec = { ...(group === '' ? {} : { group }), version, groupPriorityMinimum, versionPriority };
  return { apiVersion: 'apiregistration.k8s.io/v1', kind: 'APIService', metadata, spec } as KubeObject;
}
