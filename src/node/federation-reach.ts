/**
 * What becomes of a connection that leaves for another cluster, for `kontiki net why`: which clusters the relays ask, and what each of them says
 * about the way from its relay to the Pods. A cluster tells no more than its Pods' names and addresses, and the NetworkPolicies that decide.
 */
import { findCondition, formatTime, type ConditionLike, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  ENDPOINT_SLICES,
  NAMESPACES,
  NETWORK_POLICIES,
  NODES,
  PODS,
  SERVICES,
  type ResourceRef,
} from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { Federation, FederationWork } from '#src/federation/federation.ts';
import { RELAY_ANNOTATION } from '#src/federation/services/relay-keeper.ts';
import type { RelayTable } from '#src/federation/services/exports.ts';
import { explainFlow, type FlowFacts, type Verdict } from '#src/network/explain-flow.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { createLoop, type Loop } from '#src/base/loop.ts';
import { isApiError } from '#src/api/api-error.ts';
import { BINDING_CURRENT } from '#src/api/well-known.ts';
import { createEventRecorder, type EventRecorder, type EventRecorderSetup } from '#src/client/event-recorder.ts';

const PATH = 'reach';
const TIMEOUT_MS = 5_000;

/** A port of a Service that clusters export, or of one endpoint: NAMESPACE/NAME/HOST. */
export interface AskedPort {
  service: string;
  port: number;
  protocol: string;
}

/** One of the clusters in which a connection may end. */
export interface FarFlow extends Verdict {
  cluster: string;
  /** HOST:PORT of its relays. */
  relays: string[];
}

export interface ReachOptions {
  client: Client;
  table: () => RelayTable | undefined;
}

/** Faults: FEDERATION_REQUEST. */
export function parseAskedPort(given: unknown): AskedPort {
  const { service, port, protocol = 'TCP' } = (given ?? {}) as Partial<Record<keyof AskedPort, unknown>>;
  const isService = typeof service === 'string' && /^[^/]+(\/[^/]+){1,2}$/.test(service);
  if (isService && Number(port) > 0 && Number.isInteger(Number(port)) && (protocol === 'TCP' || protocol === 'UDP'))
    return { service, port: Number(port), protocol };
  const message = 'service must be NAMESPACE/NAME, port a number, and protocol TCP or UDP';
  throw new Fault('FEDERATION_REQUEST', message, 'never');
}

/** Answers the other clusters, and returns what asks them. */
export function answerReach(federation: Federation, options: ReachOptions): (asked: AskedPort) => Promise<FarFlow[]> {
  federation.onAsk(PATH, async (_from, body) => await fromRelay(parseAskedPort(body), options));
  return async (asked) => await reach(federation, asked, options);
}

/** Where the relays of this cluster take such a connection; they use the clusters in turn. */
async function reach(federation: Federation, asked: AskedPort, { table }: ReachOptions): Promise<FarFlow[]> {
  const { outlets = [], peers = {} } = table() ?? {};
  const outlet = outlets.find(
    ({ service, servicePort, protocol = 'TCP' }) =>
      service === asked.service && servicePort === asked.port && protocol === asked.protocol,
  );
  return await Promise.all(
    (outlet?.clusters ?? []).map(async (cluster): Promise<FarFlow> => {
      const relays = peers[cluster]?.addresses ?? [];
      const refused = (decides: string): FarFlow => ({ cluster, relays, passes: false, steps: [], decides });
      if (relays.length === 0) return refused(`no node of cluster ${cluster} takes connections of other clusters`);
      try {
        const verdict = (await federation.ask(cluster, PATH, asked, { timeoutMs: TIMEOUT_MS })) as Verdict;
        return { cluster, relays, ...verdict };
      } catch (error) {
        return refused(`cluster ${cluster} does not answer: ${messageOf(error)}`);
      }
    }),
  );
}

/** The second half of the way, in the cluster that exports. */
async function fromRelay({ service, port, protocol }: AskedPort, { client, table }: ReachOptions): Promise<Verdict> {
  const exported = table()?.exported[service];
  const ports = protocol === 'UDP' ? exported?.udpPorts : exported?.ports;
  const refused = (decides: string): Verdict => ({ passes: false, steps: [], decides });
  if (exported === undefined) return refused(`its relays know no exported Service ${service}`);
  if (ports?.includes(port) !== true) return refused(`Service ${service} exports no port ${protocol} ${port}`);
  const facts = await factsFrom(client);
  const node = facts.nodes.find(
    ({ metadata, status }) =>
      metadata.annotations?.[RELAY_ANNOTATION] !== undefined &&
      findCondition(status?.conditions, 'Ready')?.status === 'True',
  );
  if (node === undefined) return refused('none of its nodes with a relay is ready');
  const [namespace = '', name = '', host] = service.split('/');
  const pod = host === undefined ? undefined : facts.pods.find(({ status }) => status?.podIP === exported.ip);
  const to = pod === undefined ? { namespace, name } : { namespace, name: pod.metadata.name ?? '' };
  const relay = relayOn(node);
  const from = { namespace: '', name: relay.metadata.name ?? '' };
  return explainFlow({ ...facts, pods: [...facts.pods, relay] }, { from, to, port: String(port) });
}

/** Connections come from the network of the relay's node, as from a Pod there. */
const relayOn = ({ metadata, status }: Node): Pod => ({
  metadata: { name: `relay on ${metadata.name}`, namespace: '', uid: 'relay' },
  spec: { hostNetwork: true, nodeName: metadata.name ?? '', containers: [] },
  status: { podIP: status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '' },
});

async function factsFrom(client: Client): Promise<FlowFacts> {
  const [pods, nodes, services, slices, policies, namespaces] = await Promise.all(
    [PODS, NODES, SERVICES, ENDPOINT_SLICES, NETWORK_POLICIES, NAMESPACES].map(
      async (resource) => (await client.list(resource)).items,
    ),
  );
  return { pods, nodes, services, slices, policies, namespaces } as unknown as FlowFacts;
}

const LOOK_MS = 5_000;
/** Longer than elections of a federation over continents. */
const OLD_MS = 30_000;
/** Bindings that are written in one look; the others follow in the next ones. */
const WRITES_MAX = 100;
const BINDINGS = ['resourcebindings', 'clusterresourcebindings'].map((resource): ResourceRef => ({
  group: 'work.karmada.io',
  version: 'v1alpha2',
  resource,
}));

interface Binding extends KubeObject {
  spec: { resource: { apiVersion: string; kind: string; namespace?: string; name: string; uid?: string } };
  status?: { conditions?: ConditionLike[] };
}

/**
 * Says how old the state of other clusters is while a federation cannot decide: a condition of each binding of an object that was written
 * here, which `kontiki why` reads, and an Event of the object. Without a majority nothing else would change, so it would look as if all were
 * well elsewhere.
 */
export interface AgeOptions extends Omit<EventRecorderSetup, 'component'> {
  client: Client;
  term: () => number | undefined;
}

export const tellAge =
  (options: AgeOptions): FederationWork =>
  (federation) => {
    const age = new Age(options, federation);
    return () => age.stop();
  };

class Age {
  readonly #options: AgeOptions;
  readonly #federation: Federation;
  readonly #recorder: EventRecorder;
  readonly #beganMs: number;
  readonly #loop: Loop;
  /** An earlier leader may have left conditions. */
  #mayBeTold = true;

  constructor(options: AgeOptions, federation: Federation) {
    this.#options = options;
    this.#federation = federation;
    this.#recorder = createEventRecorder({ ...options, component: 'federation' });
    this.#beganMs = options.clock.monotonicMs();
    this.#loop = createLoop({
      ...{ clock: options.clock, look: () => this.#look(), pauseMs: LOOK_MS },
      failed: (error) =>
        options.log.debug('the age of what other clusters have told is not shown yet', { why: messageOf(error) }),
      log: options.log,
      problem: {
        part: 'federation',
        effect: 'Objects do not show that reports of other clusters are stale.',
        needsLeader: true,
      },
    });
    this.#loop.start();
  }

  stop(): void {
    this.#loop.stop();
    this.#recorder.stop();
  }

  async #look(): Promise<void> {
    const { clock } = this.#options;
    const ageMs = this.#federation.reader.ageMs() ?? clock.monotonicMs() - this.#beganMs;
    if (ageMs > OLD_MS) await this.#tell(clock.wallMs() - ageMs);
    else if (this.#mayBeTold) this.#mayBeTold = await this.#tell(undefined);
  }

  /** `sinceMs`: the state is of that time; undefined: it is current. Returns true if some bindings still have to be written. */
  async #tell(sinceMs: number | undefined): Promise<boolean> {
    const term = this.#options.term();
    if (term === undefined) return true;
    const { client } = this.#options;
    let left = WRITES_MAX;
    for (const resource of BINDINGS) {
      const isServed = client
        .kinds()
        .some((kind) => kind.group === resource.group && kind.resource === resource.resource);
      if (!isServed) return true;
      for (const binding of (await client.list<Binding>(resource)).items) {
        const isTold = findCondition(binding.status?.conditions, BINDING_CURRENT) !== undefined;
        if (isTold === (sinceMs !== undefined)) continue;
        if (left === 0) return true;
        left -= 1;
        await this.#write(resource, binding, { sinceMs, term });
      }
    }
    if (sinceMs !== undefined) this.#mayBeTold = true;
    return sinceMs !== undefined;
  }

  async #write(
    resource: ResourceRef,
    binding: Binding,
    { sinceMs, term }: { sinceMs: number | undefined; term: number },
  ): Promise<void> {
    const others = (binding.status?.conditions ?? []).filter(({ type }) => type !== BINDING_CURRENT);
    const since = sinceMs === undefined ? '' : formatTime(sinceMs);
    const message = `no majority of the clusters has answered since ${since}: nothing is placed anew, and what other clusters have told is of that time`;
    const condition = {
      type: BINDING_CURRENT,
      status: 'False',
      reason: 'NoMajority',
      message,
      lastTransitionTime: since,
    };
    const conditions = sinceMs === undefined ? others : [...others, condition];
    try {
      const changed = { ...binding, status: { ...binding.status, conditions } } as KubeObject;
      await this.#options.client.update(resource, changed, { subresource: 'status', term });
    } catch (error) {
      if (isApiError(error, 'Conflict') || isApiError(error, 'NotFound')) return; // The next look finds it as it is then.
      throw error;
    }
    const { apiVersion, kind, ...metadata } = binding.spec.resource;
    this.#recorder.record(
      { apiVersion, kind, metadata },
      sinceMs === undefined
        ? { type: 'Normal', reason: 'StatusCurrent', message: 'a majority of the clusters answers again' }
        : { type: 'Warning', reason: 'StatusNotCurrent', message },
    );
  }
}
