/**
 * Empties a CustomResourceDefinition that is being deleted, then lets it go (its cleanup finalizer).
 * After kubernetes/staging/src/k8s.io/apiextensions-apiserver/pkg/controller/finalizer, 1.36.
 */
import {
  formatTime,
  withCondition,
  deepEqual,
  findCondition,
  type ConditionLike,
  type KubeObject,
} from '#src/api/object.ts';
import type { Kind } from '#src/api/kinds.ts';
import type { Write } from '#src/client/client.ts';
import type { ControllerContext } from './context.ts';
import { keyedLoop, type ControlLoop } from './control-loop.ts';
import {
  CUSTOM_RESOURCE_DEFINITIONS,
  CLUSTER_ROLES,
  API_SERVICES,
  FLOW_SCHEMAS,
  PRIORITY_LEVELS,
} from '#src/api/resources.ts';
import type { ClusterRole, PolicyRule } from '#src/api/objects/access.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { byService } from '#src/client/indices.ts';
import { SERVICE } from './informers.ts';
import type { Plan } from '#actors/plan.ts';
import { objectKey } from '#src/client/object-copy.ts';
import { defineController, type Wake } from './define-controller.ts';

export const CLEANUP_FINALIZER = 'customresourcecleanup.apiextensions.k8s.io';
/** Objects looked at and deleted at a time. */
export const CLEANUP_LOT_OBJECTS = 500;
/** Lots of one turn; the rest is the next turn's. */
const CLEANUP_LOTS_MAX = 20;
/** Objects that finalizers hold are looked at again after this. */
export const CLEANUP_AGAIN_MS = 5_000;

interface Definition extends KubeObject {
  spec?: { group?: string; names?: { plural?: string } };
  status?: { conditions?: (ConditionLike & { reason?: string; message?: string })[] };
}

export function cleanUpDefinitions(context: ControllerContext): ControlLoop {
  const { client, clock, informers } = context;
  const definitions = informers.whole<Definition>(CUSTOM_RESOURCE_DEFINITIONS);
  /**
   * The places in the lists where the next turn continues: objects that finalizers hold must not hide the others behind them.
   */
  const places = new Map<string, string>();
  const handle = async (name: string, term: number): Promise<void> => {
    const definition = definitions.get(undefined, name);
    const { deletionTimestamp, finalizers = [] } = definition?.metadata ?? {};
    if (definition === undefined || deletionTimestamp === undefined || !finalizers.includes(CLEANUP_FINALIZER)) return;
    const left = await empty(definition, term);
    if (left > 0) {
      await tell(definition, left, term);
      loop.lookAfter(name, CLEANUP_AGAIN_MS);
      return;
    }
    places.delete(name);
    const rest = finalizers.filter((finalizer) => finalizer !== CLEANUP_FINALIZER);
    const metadata = { ...definition.metadata, finalizers: rest };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, { ...definition, metadata }, { term });
  };

  /** Deletes the objects of a definition, and returns how many are still there. */
  const empty = async (definition: Definition, term: number): Promise<number> => {
    const { group, names } = definition.spec ?? {};
    const kind = client.kinds().find((one) => one.group === group && one.resource === names?.plural);
    // Never served, so never filled.
    if (kind?.custom === undefined) return 0;
    const name = definition.metadata?.name ?? '';
    let next = places.get(name);
    // If the place is too old by now, the next turn begins anew.
    places.delete(name);
    let lots = 0;
    do {
      const options = { limit: CLEANUP_LOT_OBJECTS, isLean: true, ...(next === undefined ? {} : { continue: next }) };
      const { items, metadata } = await client.list(kind, options);
      const writes = items
        .filter((object) => object.metadata?.deletionTimestamp === undefined)
        .map((object): Write => {
          const { namespace, name = '', uid = '' } = object.metadata ?? {};
          const how = { propagationPolicy: 'Background' as const, preconditions: { uid } };
          const place = namespace === undefined ? {} : { namespace };
          return { verb: 'delete', resource: kind, name, options: how, ...place };
        });
      if (writes.length > 0) await client.batch(writes, { term });
      next = metadata.continue === '' ? undefined : metadata.continue;
      lots += 1;
    } while (next !== undefined && lots < CLEANUP_LOTS_MAX);
    if (next !== undefined) places.set(name, next);
    const left = await client.list(kind, { limit: 1 });
    return left.items.length + (left.metadata.remainingItemCount ?? 0);
  };

  const tell = async (definition: Definition, left: number, term: number): Promise<void> => {
    const condition = {
      type: 'Terminating',
      status: 'True',
      reason: 'InstanceDeletionInProgress',
      message: `CustomResource deletion is in progress: ${left} objects are held by finalizers`,
    };
    const conditions = withCondition(definition.status?.conditions, condition, formatTime(clock.wallMs()));
    const status = { ...definition.status, conditions };
    const told: Definition = { ...definition, status };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, told, { term, subresource: 'status' });
  };

  const loop = keyedLoop(context, {
    name: 'definitions',
    keys: () => definitions.list().map(({ metadata }) => metadata?.name ?? ''),
    handle,
  });
  definitions.onChange((type, { metadata }) => {
    if (type !== 'DELETED' && metadata?.deletionTimestamp !== undefined) loop.look(metadata.name ?? '');
  });
  return loop;
}

const MANAGER = 'clusterrole-aggregation-controller';

/**
 * Aggregated ClusterRoles: the rules of all roles that their selectors find are written into them.
 * After pkg/controller/clusterroleaggregation, 1.36.
 */
export function aggregateClusterRoles(context: ControllerContext): ControlLoop {
  const { client, informers } = context;
  const roles = informers.whole<ClusterRole>(CLUSTER_ROLES);
  const loop = keyedLoop(context, {
    name: 'clusterrole_aggregation',
    // A change of any role may concern the few aggregated ones, so all of these are checked.
    keys: () =>
      roles.list().flatMap(({ aggregationRule, metadata }) => (aggregationRule ? [metadata?.name ?? ''] : [])),
    async handle(name, term) {
      const role = roles.get(undefined, name);
      if (role?.aggregationRule === undefined || role.metadata?.deletionTimestamp !== undefined) return;
      const rules = gathered(role, roles.list());
      if (deepEqual(rules, role.rules ?? [])) return;
      await client.update(CLUSTER_ROLES, { ...role, rules }, { term, fieldManager: MANAGER });
    },
  });
  roles.onChange(() => loop.refresh());
  return loop;
}

/** The aggregated rules, in the order of the roles' names, so that every leader writes the same. Equal rules appear once. */
export function gathered(role: ClusterRole, roles: readonly ClusterRole[]): PolicyRule[] {
  const matchers = (role.aggregationRule?.clusterRoleSelectors ?? []).map(labelSelectorMatcher);
  const found: PolicyRule[] = [];
  const known = new Set<string>();
  const parts = roles
    .filter(({ metadata }) => metadata?.name !== role.metadata?.name)
    .filter(({ metadata }) => matchers.some((matcher) => matcher.matches(metadata?.labels ?? {})))
    .sort((a, b) => ((a.metadata?.name ?? '') < (b.metadata?.name ?? '') ? -1 : 1));
  for (const rule of parts.flatMap(({ rules }) => rules ?? [])) {
    const text = JSON.stringify(rule);
    if (!known.has(text)) found.push(rule);
    known.add(text);
  }
  return found;
}

// APIServices: one of our own for each group and version that is served here, and the condition of those of other servers. They
// count as reachable when their Service exists with its port, has a ready endpoint for it, and the server behind it answers
// discovery.

const AUTOMANAGED = 'kube-aggregator.kubernetes.io/automanaged';
/** The priorities that Kubernetes gives to the core group, its own groups and custom resources. */
const PRIORITIES = { core: 18_000, own: 17_000, custom: 1_000 };
const VERSION_PRIORITY = { own: 15, custom: 100 };

/** The time until a server that answered is checked again, and below that the time for one that did not. */
export const RECHECK_MS = 30_000;
export const RETRY_MS = 5_000;

export interface ApiService extends KubeObject {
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

export function keepApiServices(context: ControllerContext): ControlLoop {
  const { client, clock, informers } = context;
  const services = informers.whole<ApiService>(API_SERVICES);

  let kinds: readonly Kind[] = [];
  let served = new Map<string, { group: string; version: string; isCustom: boolean }>();
  /** Name → the group and version that are served here. Each object asks for it, so it is made once for the same kinds. */
  const wanted = (): typeof served => {
    const now = client.kinds();
    if (now !== kinds) {
      kinds = now;
      served = new Map(
        kinds.map(({ group, version, custom }) => {
          return [`${version}.${group}`, { group, version, isCustom: custom !== undefined }];
        }),
      );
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

  const judge = async (service: ApiService, term: number): Promise<void> => {
    const condition = placeOf(service) ?? (await answerOf(service));
    // The server may come up, or go down, without any object that changes.
    loop.lookAfter(service.metadata?.name ?? '', condition.status === 'True' ? RECHECK_MS : RETRY_MS);
    const before = findCondition(service.status?.conditions ?? [], 'Available') as Condition | undefined;
    const isSame = before?.status === condition.status && before.reason === condition.reason;
    if (isSame && before?.message === condition.message) return;
    const conditions = withCondition(service.status?.conditions, condition, formatTime(clock.wallMs()));
    const told: ApiService = { ...service, status: { ...service.status, conditions } };
    await client.update(API_SERVICES, told, { term, subresource: 'status' });
  };

  /** Says what is wrong before the API server is asked. */
  const placeOf = ({ spec }: ApiService): Condition | undefined => {
    const { namespace = '', name = '', port = 443 } = spec?.service ?? {};
    const where = `service/${name} in "${namespace}"`;
    const service = informers.services.get(namespace, name);
    if (service === undefined) return unavailable('ServiceNotFound', `${where} is not present`);
    if (service.spec?.type === 'ExternalName') return undefined;
    const wanted = service.spec?.ports?.find((one) => one.port === port);
    if (wanted === undefined) return unavailable('ServicePortError', `${where} is not listening on port ${port}`);
    const slices = informers.endpointSlices.byIndex(SERVICE, `${namespace}/${name}`);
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

  const answerOf = async (service: ApiService): Promise<Condition> => {
    const problem = await context.checkApiService?.(service);
    if (problem !== undefined) return unavailable('FailedDiscoveryCheck', problem);
    return { type: 'Available', status: 'True', reason: 'Passed', message: 'all checks passed' };
  };

  const nameOf = ({ metadata }: KubeObject): string => metadata?.name ?? '';
  const loop = keyedLoop(context, {
    name: 'api-services',
    keys: () => new Set([...wanted().keys(), ...services.list().map(nameOf)]),
    handle,
    outdated: ['Conflict', 'NotFound', 'AlreadyExists'],
  });
  /** Each look asks the other server: only a change of what leads to it is a reason. */
  const behind = (place: string | undefined): void => {
    for (const service of services.list()) {
      const { namespace = '', name = '' } = service.spec?.service ?? {};
      if (name !== '' && `${namespace}/${name}` === place) loop.look(nameOf(service));
    }
  };
  services.onChange((_type, service) => loop.look(nameOf(service)));
  informers.whole(CUSTOM_RESOURCE_DEFINITIONS).onChange(() => loop.refresh());
  informers.services.onChange((_type, service) => behind(objectKey(service)));
  informers.endpointSlices.onChange((_type, slice) => behind(byService(slice)[0]));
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

interface FlowSchema extends KubeObject {
  spec?: { priorityLevelConfiguration?: { name?: string } };
  status?: { conditions?: ConditionLike[] };
}

interface Facts {
  schema: FlowSchema;
  level: string;
  isThere: boolean;
}

/** FlowSchemas say whether the priority level that they name is there: the column MISSINGPL of kubectl. */
export const flowSchemas = defineController<FlowSchema, Facts, Plan<never>, never>({
  kind: 'FlowSchema',
  apiVersion: 'flowcontrol.apiserver.k8s.io/v1',
  resource: FLOW_SCHEMAS,
  component: 'flowschema-controller',
  wakes: [levelsThatComeAndGo()],
  observe(schema, informers) {
    const level = schema.spec?.priorityLevelConfiguration?.name ?? '';
    return { schema, level, isThere: informers.metadata(PRIORITY_LEVELS)?.get(undefined, level) !== undefined };
  },
  plan({ schema, level, isThere }, { nowMs }) {
    const condition = {
      type: 'Dangling',
      status: isThere ? 'False' : 'True',
      reason: isThere ? 'Found' : 'NotFound',
      message: `This FlowSchema references the PriorityLevelConfiguration object named ${JSON.stringify(level)} ${isThere ? 'and it exists' : 'but there is no such object'}`,
    };
    const before = findCondition(schema.status?.conditions, 'Dangling');
    const isTold = before?.status === condition.status && before.message === condition.message;
    if (isTold || schema.metadata?.deletionTimestamp !== undefined) return { state: 'settled', intents: [] };
    const conditions = withCondition<ConditionLike>(schema.status?.conditions, condition, formatTime(nowMs));
    return { state: 'settled', intents: [], status: { ...schema.status, conditions } };
  },
  life: { settled: { isSettled: true } },
  perform: {},
});

function levelsThatComeAndGo(): Wake {
  return (informers, wake) => {
    informers.metadata(PRIORITY_LEVELS)?.onChange((type) => {
      if (type !== 'MODIFIED') for (const schema of informers.whole(FLOW_SCHEMAS).list()) wake(objectKey(schema));
    });
  };
}
