/**
 * Reconciles Services across clusters, on a cluster's leader: publishes its exports, and derives from all exports the
 * ServiceImports, their Services and the table for the nodes' relays.
 * Read next: exports.ts and imports.ts (the pure parts).
 */
import { importedServiceName } from '#src/api/clusterset.ts';
import { deepEqual, findCondition, formatTime, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, SERVICES } from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL, MULTICLUSTER_SERVICE_LABEL } from '#src/api/well-known.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { createEventRecorder, type EventRecorder } from '#src/client/event-recorder.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { Federation, FederationComponent } from '#src/federation/federation.ts';
import { type ClusterName, federationPrefixRangeEnd, readFederationMembers } from '#src/federation/shared-records.ts';
import {
  COPY_AUTHORIZER_WATCHED_TYPES,
  formatFederationAcceptCommand,
  PropagatedCopyAuthorizer,
} from '#src/federation/workloads/acceptance.ts';
import { CLUSTER_UNREACHABLE_AFTER_MS } from '#src/federation/workloads/members.ts';
import { PropagationErrors } from '#src/federation/workloads/object-errors.ts';
import { FederationSyncScheduler } from '#src/federation/workloads/round-scheduler.ts';
import { readCopyStatusRecords, readPropagatedObjectRecords } from '#src/federation/workloads/records.ts';
import { LocalObjectCache } from '#src/federation/workloads/local-objects.ts';
import type { WorkloadPropagationOptions } from '#src/federation/workloads/round.ts';
import { FederationStateWriter } from '#src/federation/workloads/shared-writes.ts';
import { readValidServiceExports } from './checked-exports.ts';
import {
  buildServiceExportRecord,
  invalidServiceExportReason,
  type MergedServiceExport,
  mergeServiceExports,
  SERVICE_EXPORTS_PREFIX,
  type ServiceExportRecord,
  type ServiceKey,
} from './exports.ts';
import {
  assignedClusterIp,
  serviceExportForEndpoint,
  headlessEndpointsForRelayTable,
  remoteEndpoints,
  headlessEndpointsToPublish,
  type RemoteEndpoint,
} from './headless.ts';
import {
  exportedNameOfService,
  SERVICE_IMPORT_TYPE,
  ServiceImportWriter,
  serviceKeyOfObject,
} from './import-writes.ts';
import { planServiceImport, type RelayEndpoint, relayPortsOfService, serviceImportOf } from './imports.ts';
import { RELAY_ADDRESS_ANNOTATION } from './relay-keeper.ts';
import type { RelayRoutingTable } from './relay-table.ts';

const EXPORT_TYPE = 'multicluster.x-k8s.io/v1beta1/ServiceExport';
/** The types that are watched only while some cluster exports a Service. */
const OTHER_TYPES = [
  SERVICE_IMPORT_TYPE,
  'v1/Service',
  'discovery.k8s.io/v1/EndpointSlice',
  'v1/Node',
  ...COPY_AUTHORIZER_WATCHED_TYPES,
];
const RELAYS = 'relays/';

export interface MultiClusterServicesOptions extends Omit<WorkloadPropagationOptions, 'definitions' | 'graceMs'> {
  /** Distributes the table to the relays of all nodes; the table is undefined if there is nothing to relay. */
  keepTable: (table: RelayRoutingTable | undefined) => Promise<void>;
  /** The address at which Pods reach a node. */
  addressOf: (node: Node) => string | undefined;
}

export const syncMultiClusterServices =
  (options: MultiClusterServicesOptions): FederationComponent =>
  (federation) => {
    const rounds = new ServiceRounds(options, federation);
    return () => rounds.stop();
  };

interface Export extends KubeObject {
  spec?: { exportedLabels?: Record<string, string>; exportedAnnotations?: Record<string, string> };
  status?: { conditions?: { type: string; status: string; reason: string; lastTransitionTime: string }[] };
}

class ServiceRounds {
  readonly #options: MultiClusterServicesOptions;
  readonly #federation: Federation;
  readonly #local: LocalObjectCache;
  readonly #pace: FederationSyncScheduler;
  readonly #writes: ServiceImportWriter;
  readonly #errors: PropagationErrors;
  readonly #acceptance: PropagatedCopyAuthorizer;
  readonly #recorder: EventRecorder;
  /** Whether the RBAC roles that decide what this cluster accepts from other clusters have been created. */
  #isReady = false;
  /** The exports that this cluster does not accept, remembered so that each is reported only once. */
  readonly #unaccepted = new BoundedCache<string, true>({ bytesMax: 4 * MIB });
  /** The table last sent to the relays; undefined if unknown, because another node led the cluster. */
  #table: string | undefined;
  /** Whether an earlier leader has imported any Service; undefined until checked. */
  #hasImports: boolean | undefined;
  /** The assigned relay ports (outlets), each with the imported Service that it leads to. */
  readonly #outlets = new Map<number, ServiceKey>();
  /** The endpoints of headless Services in other clusters, computed for the current reconciliation round. */
  readonly #remoteEndpoints = new Map<ServiceKey, RemoteEndpoint[]>();
  /** The EndpointSlices read in the current reconciliation round, keyed by Service. */
  #slices = new Map<ServiceKey, EndpointSlice[]>();

  constructor(options: MultiClusterServicesOptions, federation: Federation) {
    this.#options = options;
    this.#federation = federation;
    this.#errors = new PropagationErrors(options.log, () => options.term() !== undefined);
    this.#pace = new FederationSyncScheduler({
      clock: options.clock,
      log: options.log,
      what: 'Services of the federation',
      revision: () => federation.reader.local().revision,
      round: () => this.#round(),
    });
    this.#local = new LocalObjectCache(options, this.#pace.changed);
    this.#acceptance = new PropagatedCopyAuthorizer({ client: options.client, federation, local: this.#local });
    this.#recorder = createEventRecorder({ ...options, component: 'federation' });
    this.#writes = new ServiceImportWriter(options.client, this.#local, this.#errors);
  }

  stop(): void {
    this.#errors.stop();
    this.#pace.stop();
    this.#local.stop();
    this.#recorder.stop();
  }

  async #round(): Promise<void> {
    const term = this.#options.term();
    if (term === undefined) return;
    this.#errors.beginRound();
    const view = this.#federation.reader.local();
    const members = new Set(this.#federation.members().map(({ name }) => name));
    // Nothing is done until this cluster is listed; the founding cluster writes its own member record a moment after it
    // starts.
    if (!members.has(this.#federation.self)) return;
    const writes = new FederationStateWriter(this.#federation, view);
    this.#forgetRemoved(view, members, writes);
    this.#hasImports ??= await this.#findImports();
    const hasExports =
      this.#local.of(EXPORT_TYPE).length > 0 ||
      this.#exports(view).size > 0 ||
      !this.#writes.isEmpty ||
      this.#hasImports;
    if (!this.#local.use([EXPORT_TYPE, ...(hasExports ? OTHER_TYPES : [])])) {
      this.#pace.changed();
      return;
    }
    if (hasExports) {
      this.#slices = Map.groupBy(
        this.#local.of<EndpointSlice>('discovery.k8s.io/v1/EndpointSlice'),
        ({ metadata }) => `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL]}`,
      );
      this.#publishExports(view, writes);
      this.#isReady ||= this.#acceptance.isReady();
      if (!this.#isReady) return;
      const exports = await this.#accepted(view, this.#exports(view));
      const merged = new Map([...exports].map(([key, some]) => [key, this.#reachable(mergeServiceExports(some))]));
      await this.#updateConditions(merged, term);
      await this.#import(view, this.#withEndpoints(merged, exports), term);
    } else await this.#keep(undefined);
    if (!(await writes.send())) this.#pace.changed();
  }

  #exports(view: StoreView): ReturnType<typeof readValidServiceExports> {
    return readValidServiceExports(view, new Set(this.#federation.members().map(({ name }) => name)));
  }

  /** The exports that this cluster accepts. A namespace imports Services only if it is shared with the federation. */
  async #accepted(
    view: StoreView,
    exports: ReturnType<typeof readValidServiceExports>,
  ): Promise<ReturnType<typeof readValidServiceExports>> {
    const namespaces = new Map(this.#local.of('v1/Namespace').map((one) => [one.metadata?.name ?? '', one]));
    const accepted: ReturnType<typeof readValidServiceExports> = new Map();
    const ours = this.#namespacesOfOurs(view);
    for (const [key, some] of exports) {
      const [name = ''] = key.split('/');
      const namespace = namespaces.get(name);
      const own = new Map<ClusterName, ServiceExportRecord>();
      for (const [cluster, one] of some) {
        const isIn =
          cluster === this.#federation.self ||
          (namespace !== undefined && (ours(cluster).has(name) || (await this.#acceptance.mayOffer(cluster, name))));
        if (isIn) own.set(cluster, one);
        else if (namespace !== undefined) this.#warnUnaccepted(namespace, key, cluster);
      }
      if (own.size > 0) accepted.set(key, own);
    }
    return accepted;
  }

  /**
   * Returns a function that lists the namespaces in which another cluster runs copies of this cluster's objects. Such a
   * namespace is treated as identical to the local namespace of the same name.
   */
  #namespacesOfOurs(view: StoreView): (cluster: ClusterName) => ReadonlySet<string> {
    const known = new Map<ClusterName, Set<string>>();
    return (cluster) => {
      let found = known.get(cluster);
      if (found !== undefined) return found;
      const records = readPropagatedObjectRecords(view);
      const shares = [...readCopyStatusRecords(view, cluster)].filter(
        ([key, { applied }]) => applied && records.get(key)?.home === this.#federation.self,
      );
      known.set(cluster, (found = new Set(shares.map(([key]) => key.split('/')[1] ?? ''))));
      return found;
    };
  }

  #warnUnaccepted(namespace: KubeObject, key: ServiceKey, cluster: ClusterName): void {
    const text = `cluster ${cluster} exports the Service ${key}`;
    if (this.#unaccepted.get(text)) return;
    this.#unaccepted.set(text, true);
    const { name = '' } = namespace.metadata ?? {};
    const message = `${text}; it does not resolve here, since this namespace is not shared with the federation; '${formatFederationAcceptCommand({ namespace: name })}' changes that`;
    const subject = { ...namespace, apiVersion: 'v1', kind: 'Namespace' };
    this.#recorder.record(subject, { type: 'Warning', reason: 'NotAccepted', message });
  }

  async #findImports(): Promise<boolean> {
    const { items } = await this.#options.client.list(SERVICES, { labelSelector: MULTICLUSTER_SERVICE_LABEL });
    return items.some((service) => exportedNameOfService(service) !== undefined);
  }

  /** Deletes the records that removed clusters have published, which nobody reads any more. */
  #forgetRemoved(view: StoreView, members: ReadonlySet<ClusterName>, writes: FederationStateWriter): void {
    const term = this.#federation.leadingTerm();
    if (term === undefined) return;
    for (const prefix of [SERVICE_EXPORTS_PREFIX, RELAYS]) {
      for (const { key } of view.range({ from: prefix, to: federationPrefixRangeEnd(prefix), ...UNLIMITED_RANGE_READ })
        .items) {
        if (!members.has(clusterIn(key, prefix))) writes.remove(key, { type: 'entryTerm', term });
      }
    }
  }

  #heard(): Set<ClusterName> {
    const members = this.#federation.members();
    return new Set(
      members.flatMap(({ name, isSelf, lastHeardMs }) =>
        isSelf || lastHeardMs < CLUSTER_UNREACHABLE_AFTER_MS ? [name] : [],
      ),
    );
  }

  /**
   * Restricts each port of a merged export to the reachable clusters. Unreachable clusters are kept only if no
   * reachable cluster has the port.
   */
  #reachable(merged: MergedServiceExport): MergedServiceExport {
    const heard = this.#heard();
    const behind = [...merged.behind].map(([port, clusters]): [string, ClusterName[]] => {
      const near = clusters.filter((cluster) => heard.has(cluster));
      return [port, near.length > 0 ? near : clusters];
    });
    return { ...merged, behind: new Map(behind) };
  }

  async #keep(table: RelayRoutingTable | undefined): Promise<void> {
    const text = JSON.stringify(table) ?? '';
    if (text === this.#table) return;
    await this.#options.keepTable(table);
    this.#table = text;
  }

  #slicesOf(key: ServiceKey): EndpointSlice[] {
    return this.#slices.get(key) ?? [];
  }

  /** The ready nodes, or all nodes if none is ready. */
  #nodes(): Node[] {
    const nodes = this.#local.of<Node>('v1/Node');
    const up = nodes.filter(({ status }) => (findCondition(status?.conditions, 'Ready')?.status ?? 'True') === 'True');
    return up.length > 0 ? up : nodes;
  }

  #services(): Map<ServiceKey, Service> {
    return new Map(this.#local.of<Service>('v1/Service').map((service) => [serviceKeyOfObject(service), service]));
  }

  /** Publishes this cluster's exports and the addresses of its relays. */
  #publishExports(view: StoreView, writes: FederationStateWriter): void {
    const { self } = this.#federation;
    const services = this.#services();
    const before = this.#exports(view);
    const valid = new Set<ServiceKey>();
    for (const one of this.#local.of<Export>(EXPORT_TYPE)) {
      const key = serviceKeyOfObject(one);
      const service = services.get(key);
      if (service === undefined || invalidServiceExportReason(service) !== undefined) continue;
      valid.add(key);
      const ready = this.#slicesOf(key)
        .flatMap(({ endpoints }) => endpoints ?? [])
        .filter(({ conditions }) => conditions?.ready !== false).length;
      const { exportedLabels: labels, exportedAnnotations: annotations } = one.spec ?? {};
      const isHeadless = service.spec?.clusterIP === 'None';
      const created = {
        createdAt: one.metadata?.creationTimestamp ?? '',
        ...(isHeadless ? { endpoints: headlessEndpointsToPublish(service, this.#slicesOf(key)) } : {}),
        ...(labels && { labels }),
        ...(annotations && { annotations }),
      };
      const record = buildServiceExportRecord(service, ready, created);
      if (!deepEqual(record, before.get(key)?.get(self))) writes.put(`${SERVICE_EXPORTS_PREFIX}${self}/${key}`, record);
    }
    for (const [key, exports] of before)
      if (exports.has(self) && !valid.has(key)) writes.remove(`${SERVICE_EXPORTS_PREFIX}${self}/${key}`);
    const addresses = this.#nodes().flatMap(({ metadata }) => metadata.annotations?.[RELAY_ADDRESS_ANNOTATION] ?? []);
    const known = getClusterRecord<{ addresses: string[] }>(view, RELAYS + self)?.addresses;
    if (!deepEqual(addresses, known)) writes.put(RELAYS + self, { addresses });
  }

  /** Updates the conditions of this cluster's ServiceExports. */
  async #updateConditions(merged: Map<ServiceKey, MergedServiceExport>, term: number): Promise<void> {
    const services = this.#services();
    const resource = this.#local.resourceOf(EXPORT_TYPE);
    for (const one of this.#local.of<Export>(EXPORT_TYPE)) {
      const why = invalidServiceExportReason(services.get(serviceKeyOfObject(one)));
      const conflicts = merged.get(serviceKeyOfObject(one))?.conflicts ?? [];
      const conditions = [
        this.#condition(one, 'Valid', why === undefined, why ?? 'Valid'),
        this.#condition(one, 'Ready', why === undefined, why === undefined ? 'Exported' : 'Failed'),
        this.#condition(one, 'Conflict', conflicts.length > 0, conflicts.join(',') || 'NoConflicts'),
      ];
      if (resource === undefined || deepEqual(conditions, one.status?.conditions)) continue;
      const changed = { ...one, status: { conditions } } as KubeObject;
      await this.#errors.apart('export', serviceKeyOfObject(one), () =>
        this.#options.client.update(resource, changed, { subresource: 'status', term }),
      );
    }
  }

  #condition(one: Export, type: string, isTrue: boolean, reason: string): object {
    const status = isTrue ? 'True' : 'False';
    const before = one.status?.conditions?.find((condition) => condition.type === type);
    const isOld = before?.status === status && before.reason === reason;
    const lastTransitionTime = isOld ? before.lastTransitionTime : formatTime(this.#options.clock.wallMs());
    return { type, status, reason, message: '', lastTransitionTime };
  }

  /**
   * Adds a synthetic export for each remote endpoint of a headless Service. These exports exist only in this cluster.
   */
  #withEndpoints(
    merged: Map<ServiceKey, MergedServiceExport>,
    exports: Map<ServiceKey, Map<ClusterName, ServiceExportRecord>>,
  ): Map<ServiceKey, MergedServiceExport> {
    const all = new Map(merged);
    this.#remoteEndpoints.clear();
    for (const [key, one] of merged) {
      if (one.type !== 'Headless') continue;
      const [namespace = '', name = ''] = key.split('/');
      const far = remoteEndpoints(name, this.#federation.self, exports.get(key) ?? new Map());
      this.#remoteEndpoints.set(key, far);
      for (const endpoint of far)
        all.set(`${namespace}/${endpoint.name}`, serviceExportForEndpoint(endpoint, one, `${key}/${endpoint.host}`));
    }
    return all;
  }

  /**
   * The remote endpoints of a headless Service with their local addresses. Endpoints in unreachable clusters keep their
   * addresses, but are used only if there are no others.
   */
  #remoteAddresses(key: ServiceKey, services: Map<ServiceKey, Service>): (RemoteEndpoint & { ip: string })[] {
    const [namespace = ''] = key.split('/');
    const all = (this.#remoteEndpoints.get(key) ?? []).flatMap((endpoint) => {
      const ip = assignedClusterIp(services.get(`${namespace}/${importedServiceName(endpoint.name)}`));
      return ip === undefined ? [] : [{ ...endpoint, ip }];
    });
    const heard = this.#heard();
    const near = all.filter(({ cluster }) => heard.has(cluster));
    return near.length > 0 ? near : all;
  }

  async #import(view: StoreView, merged: Map<ServiceKey, MergedServiceExport>, term: number): Promise<void> {
    const services = this.#services();
    const namespaces = new Set(this.#local.of('v1/Namespace').map(({ metadata }) => metadata?.name));
    const relays = this.#relays();
    const table: RelayRoutingTable = {
      peers: this.#peers(view),
      outlets: [],
      exported: this.#exported(merged, services),
    };
    this.#recordOutlets(services, merged);
    const imports = new Set(this.#local.of(SERVICE_IMPORT_TYPE).map(serviceKeyOfObject));
    for (const [key, one] of merged) {
      const [namespace = '', name = ''] = key.split('/');
      if (!namespaces.has(namespace)) continue;
      const own = one.clusters.includes(this.#federation.self) ? services.get(key) : undefined;
      const derived = services.get(`${namespace}/${importedServiceName(name)}`);
      const far = this.#remoteAddresses(key, services);
      const isTaken = (port: number): boolean => (this.#outlets.get(port) ?? key) !== key;
      const input = { self: this.#federation.self, namespace, name, merged: one, derived, relays, isTaken, far };
      await this.#errors.apart('import', key, async () => {
        if (derived !== undefined && exportedNameOfService(derived) !== name)
          throw new Error(`the Service ${derived.metadata.name} already exists and has another owner`);
        const plan = planServiceImport({ ...input, own: own && { service: own, slices: this.#slicesOf(key) } });
        table.outlets.push(...plan.outlets);
        for (const port of Object.values(relayPortsOfService(plan.service))) this.#outlets.set(port, key);
        const known = this.#slicesOf(`${namespace}/${importedServiceName(name)}`);
        await this.#writes.apply(SERVICES, plan.service, { term, isThere: derived !== undefined });
        for (const slice of plan.slices) {
          const isThere = known.some(({ metadata }) => metadata.name === slice.metadata.name);
          await this.#writes.apply(ENDPOINT_SLICES, slice, { term, isThere });
        }
        await this.#writes.removeSlices(known, plan.slices, term);
        if (one.asked !== undefined) return;
        const ips = derived?.spec?.clusterIPs;
        if (ips === undefined && one.type !== 'Headless') return;
        await this.#writes.showImport(serviceImportOf(name, namespace, one, ips ?? []), {
          term,
          isThere: imports.has(key),
        });
      });
    }
    const isAllGone = await this.#writes.removeImports(
      { wanted: merged, services, slicesOf: (service) => this.#slicesOf(service) },
      term,
    );
    if (isAllGone && merged.size === 0) {
      this.#writes.forget();
      this.#hasImports = false;
    }
    await this.#keep(table);
  }

  /**
   * Tracks the assigned relay ports (outlets) in memory, because this process's latest assignments are not in its
   * informer cache yet.
   */
  #recordOutlets(services: Map<ServiceKey, Service>, merged: Map<ServiceKey, MergedServiceExport>): void {
    for (const [port, key] of this.#outlets) if (!merged.has(key)) this.#outlets.delete(port);
    for (const service of services.values()) {
      const key = `${service.metadata.namespace}/${exportedNameOfService(service)}`;
      if (!merged.has(key)) continue;
      for (const port of Object.values(relayPortsOfService(service)))
        if (!this.#outlets.has(port)) this.#outlets.set(port, key);
    }
  }

  #relays(): RelayEndpoint[] {
    const places = this.#nodes().flatMap((node) => {
      const address = this.#options.addressOf(node);
      return address === undefined ? [] : [{ address, name: node.metadata.name ?? '' }];
    });
    const byAddress = Map.groupBy(places, ({ address }) => address);
    return [...byAddress].map(([address, same]) => ({ address, nodes: same.map(({ name }) => name).toSorted() }));
  }

  #peers(view: StoreView): RelayRoutingTable['peers'] {
    const others = [...readFederationMembers(view)].filter(([cluster]) => cluster !== this.#federation.self);
    return Object.fromEntries(
      others.map(([cluster, { certificatePem }]) => {
        const addresses = getClusterRecord<{ addresses: string[] }>(view, RELAYS + cluster)?.addresses ?? [];
        return [cluster, { authorityPem: certificatePem, addresses }];
      }),
    );
  }

  /**
   * The targets that other clusters' relays may connect to: exported Services by their addresses, and the endpoints of
   * headless ones.
   */
  #exported(
    merged: Map<ServiceKey, MergedServiceExport>,
    services: Map<ServiceKey, Service>,
  ): RelayRoutingTable['exported'] {
    const own = [...merged].filter(([, { clusters }]) => clusters.includes(this.#federation.self));
    return Object.fromEntries(
      own.flatMap(([key]) => {
        const service = services.get(key);
        if (service?.spec?.clusterIP === 'None')
          return Object.entries(headlessEndpointsForRelayTable(key, service, this.#slicesOf(key)));
        const ip = assignedClusterIp(service);
        const of = (protocol: string): number[] =>
          (service?.spec?.ports ?? []).flatMap((one) => ((one.protocol ?? 'TCP') === protocol ? [one.port] : []));
        return ip === undefined ? [] : [[key, { ip, ports: of('TCP'), udpPorts: of('UDP') }]];
      }),
    );
  }
}

const clusterIn = (key: string, prefix: string): ClusterName => key.slice(prefix.length).split('/', 1)[0]!;
