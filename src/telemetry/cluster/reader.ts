/**
 * Reads the cluster information that one node's telemetry needs: the targets among its Pods, and the settings. Servers
 * read it for themselves and for agents, which are not allowed to read monitors and their Secrets.
 * Read next: settings.ts.
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { MIRROR_POD_ANNOTATION } from '#src/api/well-known.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { EventSubject } from '#src/client/event-recorder.ts';
import { indexByNodeName, indexByService } from '#src/client/indices.ts';
import type { TargetDiscoveryConfig } from '#src/telemetry/scrape/resolve-names.ts';
import type { ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import type { MetricsAndAlertSettings } from '../settings-object.ts';
import { resolveTargetCredentials, type ServiceAddressLookup } from './access.ts';
import { type AlertmanagerConfig, type AlertRoutingsResult, readAlertRoutings } from './alertmanager-configs.ts';
import { type DiscoveredScrapeTargets, type DroppedScrapeTarget, joinHostAndPort } from './found-targets.ts';
import type { PrometheusMonitor } from './monitors.ts';
import type { PrometheusProbe } from './probes.ts';
import type { ScrapeConfig } from './scrape-configs.ts';
import { createSecretOrConfigMapReader } from './secret-texts.ts';
import { createTelemetrySettingsReader, type TelemetrySettingsReaderOptions } from './settings.ts';
import { readScrapeTargetFiles } from './target-files.ts';
import { discoverScrapeTargets, type TargetDiscoveryInputs } from './targets.ts';

export const PROMETHEUS_OPERATOR_GROUP = 'monitoring.coreos.com';

/** The part of the cluster that a node's telemetry needs to know. */
export interface NodeTelemetryView {
  targets: ScrapeTarget[];
  /** The HTTP and DNS discoveries that are queried for more targets, if any. */
  discoveries?: TargetDiscoveryConfig[];
  dropped: { pool: string; why: string }[];
  /** The telemetry settings. Undefined if they are invalid and no earlier valid settings are known. */
  settings?: MetricsAndAlertSettings;
}

export interface TelemetryClusterReader {
  start(): void;
  stop(): void;
  /**
   * Returns a node's view. With `beyond`, it includes the targets that are not Pods, which one node scrapes for the
   * whole cluster.
   * @throws ApiError if an object is temporarily unreadable.
   */
  viewOf(node: string, options?: { beyond: boolean; isAgent?: boolean }): Promise<NodeTelemetryView>;
  /** Reads the routes and receivers of AlertmanagerConfigs. @throws ApiError if an object cannot be read now. */
  routings(): Promise<AlertRoutingsResult>;
}

export function createTelemetryClusterReader(options: {
  cache: ServerCache;
  client: Client;
  /** Parses YAML. @throws ApiError. */
  parse: (text: string) => unknown;
  /** Reads the settings from their text. @throws Error that names the field. */
  readSettings: (text: string) => MetricsAndAlertSettings;
  /** Called for an error in the settings. */
  wrong: (object: EventSubject, error: unknown) => void;
  /** Called for a monitor whose endpoint is not scraped because of a configuration error. */
  wrongMonitor: (monitor: EventSubject, dropped: DroppedScrapeTarget) => void;
  /** Returns the HTTP and DNS discoveries that gave the telemetry process no targets on their last query. */
  unanswered: () => Promise<DroppedScrapeTarget[]>;
}): TelemetryClusterReader {
  const { cache, client, parse, readSettings, wrong } = options;
  const pods = cache.whole<Pod>(resources.PODS, { indices: { node: indexByNodeName } });
  const services = cache.whole<Service>(resources.SERVICES);
  const slices = cache.whole<EndpointSlice>(resources.ENDPOINT_SLICES, { indices: { service: indexByService } });
  const nodes = cache.whole<Node>(resources.NODES);
  const ingresses = cache.whole<Ingress>(resources.INGRESSES);
  const views = [pods, services, slices, nodes, ingresses];
  const readObject = createSecretOrConfigMapReader(client);
  const addressOf: ServiceAddressLookup = (namespace, name) => {
    const address = services.get(namespace, name)?.spec?.clusterIP;
    if (address !== 'None') return address;
    // A headless Service has only the addresses of its endpoints. The same address is picked each time, so that the
    // configuration does not change needlessly.
    const endpoints = slices.byIndex('service', `${namespace}/${name}`).flatMap((slice) => slice.endpoints ?? []);
    const ready = endpoints.flatMap(({ conditions, addresses }) => (conditions?.ready === false ? [] : addresses));
    return ready.toSorted()[0];
  };
  const endpointsOf: TelemetrySettingsReaderOptions['endpointsOf'] = (namespace, name, port) => {
    const service = services.get(namespace, name);
    const own = service?.spec?.ports?.find((one) => one.port === port);
    const isHeadless = service?.spec?.clusterIP === 'None';
    const all = slices.byIndex('service', `${namespace}/${name}`);
    // A Pod with addresses of both families is listed once.
    const family = service?.spec?.ipFamilies?.[0] ?? all[0]?.addressType;
    const found = all.flatMap((slice) => {
      if (slice.addressType !== family) return [];
      const target = slice.ports?.find((one) => (one.name ?? '') === (own?.name ?? ''))?.port;
      // The DNS name of a headless Service resolves directly to its Pods, so the port is not translated.
      const at = isHeadless ? port : own && target;
      const ready = (slice.endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false);
      return at === undefined
        ? []
        : ready.flatMap(({ addresses: [ip] }) => (ip === undefined ? [] : joinHostAndPort(ip, at)));
    });
    return [...new Set(found)].toSorted();
  };
  const settingsNow = createTelemetrySettingsReader({
    client,
    readObject,
    readSettings,
    wrong,
    addressOf,
    endpointsOf,
  });
  return {
    routings: async () =>
      await readAlertRoutings(
        await listPrometheusOperatorObjects<AlertmanagerConfig>(client, 'alertmanagerconfigs'),
        readObject,
        addressOf,
      ),
    start() {
      for (const view of views) view.start();
    },
    stop() {
      for (const view of views) view.stop();
    },
    async viewOf(node, { beyond, isAgent } = { beyond: false }) {
      const scrapeConfigs = await listPrometheusOperatorObjects<ScrapeConfig>(client, 'scrapeconfigs');
      const around: TargetDiscoveryInputs = {
        pods: pods.byIndex('node', node),
        services: services.list(),
        nodes: nodes.list(),
        beyond: beyond ? { ingresses: ingresses.list() } : undefined,
        scrapeConfigs,
        readTargets: await readScrapeTargetFiles(beyond ? scrapeConfigs : [], readObject, parse),
        probes: beyond ? await listPrometheusOperatorObjects<PrometheusProbe>(client, 'probes') : [],
        serviceMonitors: await listPrometheusOperatorObjects<PrometheusMonitor>(client, 'servicemonitors'),
        podMonitors: await listPrometheusOperatorObjects<PrometheusMonitor>(client, 'podmonitors'),
        slices: (namespace: string, service: string) => slices.byIndex('service', `${namespace}/${service}`),
      };
      const { targets, discoveries, dropped } = await resolveTargetCredentials(
        isAgent === true ? targetsOfAgent(around) : discoverScrapeTargets(around),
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
        targets,
        ...(discoveries.length > 0 && { discoveries }),
        dropped: dropped.flatMap(({ pool, why, mistake }) => (mistake === 'twice' ? [] : { pool, why })),
        ...(settings && { settings }),
      };
    },
  };
}

/**
 * Finds the targets of an agent. An agent creates its own mirror Pods, in any namespace and with any labels, so it
 * receives no monitor credentials for them.
 */
function targetsOfAgent(around: TargetDiscoveryInputs): DiscoveredScrapeTargets {
  const all = discoverScrapeTargets(around);
  const pods = around.pods.filter(({ metadata }) => metadata.annotations?.[MIRROR_POD_ANNOTATION] === undefined);
  if (pods.length === around.pods.length) return all;
  const hasCredentials = ({ wants }: DiscoveredScrapeTargets['targets'][number]): boolean =>
    Object.keys(wants ?? {}).some((need) => need !== 'skipsVerification');
  const granted = discoverScrapeTargets({ ...around, pods }).targets.filter(hasCredentials);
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

/** Finds the monitor that a scrape pool belongs to, given a pool name such as `serviceMonitor/default/web/0`. */
function monitorOf(pool: string, around: TargetDiscoveryInputs): EventSubject | undefined {
  const [type = '', namespace, name] = pool.split('/');
  const [kind, version, monitors] = ({
    podMonitor: ['PodMonitor', 'v1', around.podMonitors],
    serviceMonitor: ['ServiceMonitor', 'v1', around.serviceMonitors],
    scrapeConfig: ['ScrapeConfig', 'v1alpha1', around.scrapeConfigs],
    probe: ['Probe', 'v1', around.probes],
  }[type] ?? ['', '', []]) as [string, string, readonly (KubeObject & { metadata: ObjectMeta })[]];
  const found = monitors.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);
  return found && { ...found, apiVersion: `${PROMETHEUS_OPERATOR_GROUP}/${version}`, kind };
}

/** Lists objects of a kind that exists only if its CRD is installed. */
export async function listPrometheusOperatorObjects<T extends KubeObject>(
  client: Client,
  resource: string,
): Promise<T[]> {
  const kind = client.kinds().find((one) => one.group === PROMETHEUS_OPERATOR_GROUP && one.resource === resource);
  if (kind === undefined) return [];
  const ref: ResourceRef = { group: kind.group, version: kind.version, resource };
  return (await client.list<T>(ref, { isLean: true })).items;
}
