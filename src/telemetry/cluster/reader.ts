/**
 * Reads what the telemetry of one node needs to know of the cluster: the targets among its Pods, and the settings. Servers read it for
 * themselves and for agents, which may not see monitors and their Secrets.
 * Read next: settings.ts.
 */
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { MIRROR_ANNOTATION } from '#src/api/well-known.ts';
import type { Cache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Subject } from '#src/client/event-recorder.ts';
import { byNode, byService } from '#src/client/indices.ts';
import type { Discovery } from '#src/telemetry/scrape/discovery.ts';
import { GROUPS_FORM, isTargetGroups, type ScrapeTarget, type TargetGroup } from '#src/telemetry/scrape/target.ts';
import type { TelemetryObject } from '../settings-object.ts';
import { withAccess, type AddressOf } from './access.ts';
import { readRoutings, type AlertmanagerConfig, type Routings } from './alertmanager-configs.ts';
import {
  hostPort,
  addTargets,
  annotated,
  objectReader,
  type Dropped,
  type Found,
  type Ground,
  type Place,
  type ReadObject,
} from './found.ts';
import { type Monitor, limitsOf, relabelingsOf, timesOf, type MonitorEndpoint } from './monitors.ts';
import { type Probe, addProbe } from './probes.ts';
import { type ScrapeConfig, type ReadTargets, addScrapeConfig } from './scrape-configs.ts';
import { createSettingsReader, type SettingsReaderOptions } from './settings.ts';
import { messageOf } from '#src/base/fault.ts';
import { wantedAccess } from './access-fields.ts';
import { podPlaces, servicePlaces } from './monitor-places.ts';

export const OPERATOR = 'monitoring.coreos.com';

/** The part of the cluster that a node's telemetry needs to know. */
export interface NodeView {
  targets: ScrapeTarget[];
  /** Servers and names that are asked for more targets, if there are any. */
  discoveries?: Discovery[];
  dropped: { pool: string; why: string }[];
  /** The settings; undefined while there is a mistake in them and no right ones are known from before. */
  settings?: TelemetryObject;
}

export interface ClusterReader {
  start(): void;
  stop(): void;
  /** With `beyond`, this node also asks for what is no Pod: one does it for the cluster. Faults: ApiError when an object cannot be read now. */
  viewOf(node: string, options?: { beyond: boolean; isAgent?: boolean }): Promise<NodeView>;
  /** Reads whom AlertmanagerConfigs tell of alerts. Faults: ApiError when an object cannot be read now. */
  routings(): Promise<Routings>;
}

export function createClusterReader(options: {
  cache: Cache;
  client: Client;
  /** Reads a text of YAML. @throws ApiError. */
  parse: (text: string) => unknown;
  /** Reads the settings from their text. @throws Error that names the field. */
  readSettings: (text: string) => TelemetryObject;
  /** Called for a mistake in the settings. */
  wrong: (object: Subject, error: unknown) => void;
  /** Called for a monitor whose endpoint is not scraped because of a mistake. */
  wrongMonitor: (monitor: Subject, dropped: Dropped) => void;
  /** The servers and names that gave the process no targets when they were asked last. */
  unanswered: () => Promise<Dropped[]>;
}): ClusterReader {
  const { cache, client, parse, readSettings, wrong } = options;
  const pods = cache.whole<Pod>(resources.PODS, { indices: { node: byNode } });
  const services = cache.whole<Service>(resources.SERVICES);
  const slices = cache.whole<EndpointSlice>(resources.ENDPOINT_SLICES, { indices: { service: byService } });
  const nodes = cache.whole<Node>(resources.NODES);
  const ingresses = cache.whole<Ingress>(resources.INGRESSES);
  const views = [pods, services, slices, nodes, ingresses];
  const readObject = objectReader(client);
  const addressOf: AddressOf = (namespace, name) => {
    const address = services.get(namespace, name)?.spec?.clusterIP;
    if (address !== 'None') return address;
    // A headless Service has the addresses of its endpoints only. The same one is taken each time, so that nothing begins anew.
    const endpoints = slices.byIndex('service', `${namespace}/${name}`).flatMap((slice) => slice.endpoints ?? []);
    const ready = endpoints.flatMap(({ conditions, addresses }) => (conditions?.ready === false ? [] : addresses));
    return ready.toSorted()[0];
  };
  const endpointsOf: SettingsReaderOptions['endpointsOf'] = (namespace, name, port) => {
    const service = services.get(namespace, name);
    const own = service?.spec?.ports?.find((one) => one.port === port);
    const isHeadless = service?.spec?.clusterIP === 'None';
    const all = slices.byIndex('service', `${namespace}/${name}`);
    // A Pod with addresses of both families is told once.
    const family = service?.spec?.ipFamilies?.[0] ?? all[0]?.addressType;
    const found = all.flatMap((slice) => {
      if (slice.addressType !== family) return [];
      const target = slice.ports?.find((one) => (one.name ?? '') === (own?.name ?? ''))?.port;
      // The names of a headless Service lead to its Pods, at any port.
      const at = isHeadless ? port : own && target;
      const ready = (slice.endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false);
      return at === undefined ? [] : ready.flatMap(({ addresses: [ip] }) => (ip === undefined ? [] : hostPort(ip, at)));
    });
    return [...new Set(found)].toSorted();
  };
  const settingsNow = createSettingsReader({ client, readObject, readSettings, wrong, addressOf, endpointsOf });
  return {
    routings: async () =>
      await readRoutings(await listCustom<AlertmanagerConfig>(client, 'alertmanagerconfigs'), readObject, addressOf),
    start() {
      for (const view of views) view.start();
    },
    stop() {
      for (const view of views) view.stop();
    },
    async viewOf(node, { beyond, isAgent } = { beyond: false }) {
      const scrapeConfigs = await listCustom<ScrapeConfig>(client, 'scrapeconfigs');
      const around: Surroundings = {
        ...{ pods: pods.byIndex('node', node), services: services.list(), nodes: nodes.list() },
        beyond: beyond ? { ingresses: ingresses.list() } : undefined,
        ...{ scrapeConfigs, readTargets: await readTargetFiles(beyond ? scrapeConfigs : [], readObject, parse) },
        probes: beyond ? await listCustom<Probe>(client, 'probes') : [],
        serviceMonitors: await listCustom<Monitor>(client, 'servicemonitors'),
        podMonitors: await listCustom<Monitor>(client, 'podmonitors'),
        slices: (namespace: string, service: string) => slices.byIndex('service', `${namespace}/${service}`),
      };
      const { targets, discoveries, dropped } = await withAccess(
        isAgent === true ? targetsOfAgent(around) : targetsOf(around),
        readObject,
        addressOf,
      );
      const silent = discoveries.length > 0 ? await options.unanswered() : [];
      for (const one of [...dropped, ...silent]) {
        const monitor = one.mistake && monitorOf(one.pool, around);
        if (monitor !== undefined) options.wrongMonitor(monitor, one);
      }
      const settings = await settingsNow();
      return {
        ...{ targets, ...(discoveries.length > 0 && { discoveries }) },
        dropped: dropped.flatMap(({ pool, why, mistake }) => (mistake === 'twice' ? [] : { pool, why })),
        ...(settings && { settings }),
      };
    },
  };
}

/** An agent makes its mirror Pods itself, in any namespace and with any labels, so it gets no monitor's credentials for them. */
function targetsOfAgent(around: Surroundings): Found {
  const all = targetsOf(around);
  const pods = around.pods.filter(({ metadata }) => metadata.annotations?.[MIRROR_ANNOTATION] === undefined);
  if (pods.length === around.pods.length) return all;
  const hasCredentials = ({ wants }: Found['targets'][number]): boolean =>
    Object.keys(wants ?? {}).some((need) => need !== 'skipsVerification');
  const granted = targetsOf({ ...around, pods }).targets.filter(hasCredentials);
  const pools = Map.groupBy(all.targets.filter(hasCredentials), ({ pool }) => pool);
  const dropped = [...pools].flatMap(([pool, targets]) =>
    targets.length > granted.filter((one) => one.pool === pool).length
      ? [{ pool, why: 'an agent gets no credentials for its static Pods' }]
      : [],
  );
  return {
    ...all,
    targets: [...all.targets.filter((one) => !hasCredentials(one)), ...granted],
    dropped: [...all.dropped, ...dropped],
  };
}

/** Finds the monitor of a pool, such as `serviceMonitor/default/web/0`. */
function monitorOf(pool: string, around: Surroundings): Subject | undefined {
  const [type = '', namespace, name] = pool.split('/');
  const [kind, version, monitors] = ({
    podMonitor: ['PodMonitor', 'v1', around.podMonitors],
    serviceMonitor: ['ServiceMonitor', 'v1', around.serviceMonitors],
    scrapeConfig: ['ScrapeConfig', 'v1alpha1', around.scrapeConfigs],
    probe: ['Probe', 'v1', around.probes],
  }[type] ?? ['', '', []]) as [string, string, readonly (KubeObject & { metadata: ObjectMeta })[]];
  const found = monitors.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);
  return found && { ...found, apiVersion: `${OPERATOR}/${version}`, kind };
}

/** Lists objects of a kind that exists only if somebody has installed its definition. */
export async function listCustom<T extends KubeObject>(client: Client, resource: string): Promise<T[]> {
  const kind = client.kinds().find((one) => one.group === OPERATOR && one.resource === resource);
  if (kind === undefined) return [];
  const ref: ResourceRef = { group: kind.group, version: kind.version, resource };
  return (await client.list<T>(ref, { isLean: true })).items;
}

/**
 * The files that ScrapeConfigs name (`fileSDConfigs`). Prometheus' operator puts ConfigMaps and Secrets into Prometheus' container as files; here
 * a path leads to those of the ScrapeConfig's own namespace:
 *   /etc/prometheus/configmaps/NAME/KEY, /etc/prometheus/secrets/NAME/KEY
 */

const PATH = /^\/etc\/prometheus\/(configmaps|secrets)\/([^/]+)\/([^/]+)$/;

/** Reads the objects behind all files at once, so that the targets can be found without waiting. Faults: those of `read`. */
export async function readTargetFiles(
  configs: readonly ScrapeConfig[],
  read: ReadObject,
  parse: (text: string) => unknown,
): Promise<ReadTargets> {
  const objects = new Map<string, ReadonlyMap<string, string> | undefined>();
  for (const { metadata, spec } of configs)
    for (const path of (spec?.fileSDConfigs ?? []).flatMap(({ files = [] }) => files)) {
      const place = placeOf(metadata.namespace ?? '', path);
      if (place !== undefined && !objects.has(place.id)) objects.set(place.id, await read(place));
    }
  return (namespace, path) => {
    const place = placeOf(namespace, path);
    if (place === undefined)
      throw new Error(
        `files has '${path}'; it must be a key of a ConfigMap or Secret, /etc/prometheus/configmaps/NAME/KEY or /etc/prometheus/secrets/NAME/KEY`,
      );
    const { kind, name, key } = place;
    const entries = [...(objects.get(place.id) ?? [])].filter(([own]) => isMatch(key, own));
    if (entries.length === 0) throw new Error(`there is no ${kind} ${namespace}/${name} with the key '${key}'`);
    return entries.flatMap(([own, text]) => groupsIn(text, parse, `the key '${own}' of ${kind} ${namespace}/${name}`));
  };
}

function placeOf(
  namespace: string,
  path: string,
): (Parameters<ReadObject>[0] & { key: string; id: string }) | undefined {
  const [, folder, name, key] = PATH.exec(path) ?? [];
  if (folder === undefined || name === undefined || key === undefined) return undefined;
  const kind = folder === 'secrets' ? 'Secret' : 'ConfigMap';
  return { kind, namespace, name, key, id: `${kind}/${namespace}/${name}` };
}

/** The last part of a path may have one `*`. */
function isMatch(pattern: string, key: string): boolean {
  const [begin = '', ...rest] = pattern.split('*');
  if (rest.length === 0) return key === pattern;
  const end = rest.join('*');
  return key.length >= begin.length + end.length && key.startsWith(begin) && key.endsWith(end);
}

function groupsIn(text: string, parse: (text: string) => unknown, where: string): readonly TargetGroup[] {
  let value: unknown;
  try {
    value = parse(text);
  } catch {
    // What the parser says repeats the text, which may be a secret; Events show this message.
    throw new Error(`${where} is no valid YAML or JSON; it must be a list such as ${GROUPS_FORM}`);
  }
  if (!isTargetGroups(value)) throw new Error(`${where} must be a list such as ${GROUPS_FORM}`);
  return value as TargetGroup[];
}

/** The most targets of one node. */
const TARGETS_MAX = 2000;

/** Jobs whose series each cluster has without a monitor (docs/metrics.md). */
const OWN_JOBS: ReadonlySet<string> = new Set(['node-exporter', 'kube-state-metrics']);

const countedTwice = (job: string | undefined): string =>
  `Kontiki collects the metrics of the job '${job}' by itself, so sums count them twice: remove this monitor, or give its targets another job`;

export interface Surroundings extends Ground {
  /** The Pods of this node. */
  pods: readonly Pod[];
  serviceMonitors: readonly Monitor[];
  podMonitors: readonly Monitor[];
  scrapeConfigs: readonly ScrapeConfig[];
  probes: readonly Probe[];
  /** Reads the files that ScrapeConfigs name. */
  readTargets: ReadTargets;
}

/**
 * Finds what one node scrapes: those of its Pods that have annotations or that monitors choose, and, on one node of the cluster, all that is
 * no Pod. Pure.
 * As with Prometheus, whoever may create monitors chooses the addresses that are asked. The process refuses those of the node itself
 * (../scrape/request.ts).
 */
export function targetsOf(around: Surroundings): Found {
  const found: Found = { targets: [], discoveries: [], dropped: [] };
  const pods = around.pods.filter(({ status }) => status?.podIP !== undefined && status.podIP !== '');
  const ground: Ground = { ...around, pods };
  for (const pod of pods) found.targets.push(...annotated(pod));
  for (const monitor of around.podMonitors)
    addMonitor(found, monitor, { kind: 'podMonitor', placesOf: (endpoint) => podPlaces(ground, monitor, endpoint) });
  for (const monitor of around.serviceMonitors)
    addMonitor(found, monitor, {
      kind: 'serviceMonitor',
      placesOf: (endpoint) => servicePlaces(ground, monitor, endpoint),
    });
  for (const config of around.scrapeConfigs) addScrapeConfig(found, ground, config, around.readTargets);
  for (const probe of around.probes) addProbe(found, ground, probe);
  const tooMany = found.targets.splice(TARGETS_MAX);
  if (tooMany.length > 0)
    found.dropped.push({ pool: 'all', why: `${tooMany.length} targets more than ${TARGETS_MAX} on one node` });
  return found;
}

function addMonitor(
  found: Found,
  monitor: Monitor,
  { kind, placesOf }: { kind: string; placesOf: (endpoint: MonitorEndpoint) => readonly Place[] },
): void {
  const { metadata, spec = {} } = monitor;
  for (const [i, endpoint] of (spec.podMetricsEndpoints ?? spec.endpoints ?? []).entries()) {
    const pool = `${kind}/${metadata.namespace}/${metadata.name}/${i}`;
    try {
      const places = placesOf(endpoint);
      const wants = wantedAccess(endpoint, metadata.namespace ?? '');
      const { honorLabels = false, honorTimestamps = true, tlsConfig, params } = endpoint;
      const job = {
        ...{ pool, ...(params && { params }) },
        common: {
          __scheme__: endpoint.scheme?.toLowerCase() ?? 'http',
          __metrics_path__: endpoint.path || '/metrics',
        },
        ...(tlsConfig?.serverName && { serverName: tlsConfig.serverName }),
        ...{
          ...timesOf(endpoint),
          honorLabels,
          honorTimestamps,
          limits: limitsOf(spec),
          targetsMax: spec.targetLimit ?? 0,
        },
        targetRelabelings: relabelingsOf(endpoint.relabelings),
        relabelings: relabelingsOf(endpoint.metricRelabelings, 'metricRelabelings'),
      };
      const before = found.targets.length;
      addTargets(found, { job, wants }, places);
      const twice = found.targets.slice(before).find(({ labels }) => OWN_JOBS.has(labels['job'] ?? ''));
      if (twice !== undefined) found.dropped.push({ pool, why: countedTwice(twice.labels['job']), mistake: 'twice' });
    } catch (error) {
      found.dropped.push({ pool, why: messageOf(error), mistake: 'endpoint' });
    }
  }
}
