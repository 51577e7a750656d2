/**
 * One cluster in the `federation` world: the real registry and the real reconcile loops of its leader, over the
 * cluster's own store and its replica of the shared state. Its time advances only while it is told to work, and its
 * leader can be paused before each write.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { CertificateAuthority } from '#src/base/ports/crypto.ts';
import type { Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { Client } from '#src/client/client.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';
import { FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import { propagateWorkloads } from '#src/federation/workloads/workloads.ts';
import { createApiOnlyClient } from '#src/node/memory-cluster/bare-api.ts';
import { createSimWorld, type SimNodeClock } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import type { SimHost } from '#src/sim/engine.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { CommittedLog, LaggingStore, type CommittedLogEntry } from './log.ts';
import type { PlantedFederationBug } from './planted-bugs.ts';

/** The maximum number of events without time advancing. Exceeding it indicates an endless loop. */
const EVENTS_MAX = 100_000;
const ROOM = { cpuMillis: 1e6, memoryBytes: 1e12, pods: 100 };
const NOTHING = { cpuMillis: 0, memoryBytes: 0, pods: 0 };

/**
 * Returns true for resources that the reconcile loops write only for display. They are not stored here, because that
 * would take most of the time and no change depends on them.
 */
const isShown = ({ group }: ResourceRef): boolean => /^(cluster\.karmada|work\.karmada|about\.k8s)\.io$/u.test(group);

/** The context that all clusters of a run share. The first cluster leads the federation. */
export interface FederationSimContext {
  host: SimHost;
  shared: CommittedLog;
  sites: Map<string, FederationSimCluster>;
  authorities: ReadonlyMap<string, CertificateAuthority>;
  /** The resource of the propagated object. */
  resource: string;
  mistake: PlantedFederationBug;
  mark: (name: string) => void;
}

/** A pending write, before which the cluster's leader is paused. */
interface Held {
  /** The transactions on the shared record; undefined for a write to the object or its copy in this cluster. */
  transactions?: Transaction[];
  go(): void;
  fail(fault: KontikiError): void;
}

export class FederationSimCluster {
  readonly name: string;
  readonly own: CommittedLog;
  /** An administrator's client. */
  readonly client: Client;
  view: LaggingStore;
  held: Held | undefined;
  /** Writes of the shared state whose outcome the sender does not know. They may still arrive. */
  readonly strays: Transaction[][] = [];
  /** True while the cluster can reach neither the other clusters nor a majority of the federation. */
  isCut = false;
  readonly #ground: FederationSimContext;
  readonly #world = createSimWorld();
  readonly #answers = new Map<string, Parameters<Federation['onAsk']>[1]>();
  #leader: { clock: SimNodeClock; stop: () => void } | undefined;
  /** The number of writes that may pass before the next one is held. */
  #writesLeft = Infinity;

  constructor(name: string, ground: FederationSimContext, entries?: readonly CommittedLogEntry[]) {
    this.name = name;
    this.#ground = ground;
    this.own = new CommittedLog(entries);
    this.view = new LaggingStore(ground.shared.entries);
    this.view.follow();
    const clock = this.#world.clock();
    const { store } = this.own;
    this.client = createApiOnlyClient({
      clock,
      log: createSimLog(clock),
      random: createSimRandom(createPrng(this.own.entries.length, name)),
      proposer: { propose: async (transactions) => await Promise.resolve(this.own.commit(transactions)) },
      reader: { ageMs: () => 0, local: () => store, confirm: async () => await Promise.resolve(store) },
      isFederated: () => true,
    });
  }

  /**
   * Runs the leader for `ms`, or until it has made `writes` writes and is about to make another. Call this only inside
   * `SimHost.loop`.
   */
  work(ms: number, writes = Infinity): void {
    const { held } = this;
    this.#writesLeft = writes;
    this.held = undefined;
    this.#leader ??= this.#lead();
    held?.go();
    const endMs = this.#world.nowMs() + ms;
    this.#runUntil(() => this.held !== undefined || (this.#world.nextDueMs() ?? Infinity) > endMs);
    this.#writesLeft = 0;
  }

  /** Runs until a user's request completes, and returns its result. Call this only inside `SimHost.loop`. */
  answerOf<T>(request: Promise<T>): T {
    let outcome: { value: T } | { error: unknown } | undefined;
    request.then(
      (value) => (outcome = { value }),
      (error: unknown) => (outcome = { error }),
    );
    this.#runUntil(() => outcome !== undefined);
    if (outcome !== undefined && 'value' in outcome) return outcome.value;
    throw outcome?.error ?? new Error(`a request in ${this.name} is not answered`);
  }

  #runUntil(isDone: () => boolean): void {
    const { host } = this.#ground;
    host.settle();
    for (let events = 0; !isDone() && this.#world.runNext(); events += 1) {
      if (events > EVENTS_MAX) throw new Error(`${this.name} does not come to rest`);
      host.settle();
    }
  }

  /** Makes the held write time out with an unknown outcome. */
  timeOut(): void {
    const { held } = this;
    this.held = undefined;
    if (held?.transactions !== undefined) this.strays.push(held.transactions);
    held?.fail(new KontikiError('REPLICA_NO_LEADER', 'the outcome is unknown', 'later'));
  }

  /**
   * Fails over to another leader, whose replica of the shared state is `rewound` entries behind the previous leader's.
   */
  failOver(rewound: number): void {
    if (this.held?.transactions !== undefined) this.strays.push(this.held.transactions);
    this.held = undefined;
    this.stop();
    this.own.term += 1;
    const { entries } = this.#ground.shared;
    const applied = entries.length - this.view.lag;
    this.view = new LaggingStore(entries);
    this.view.follow(Math.max(0, applied - rewound));
  }

  stop(): void {
    this.#leader?.stop();
    this.#leader?.clock.revoke();
    this.#leader = undefined;
    this.#answers.clear();
  }

  #lead(): { clock: SimNodeClock; stop: () => void } {
    const clock = this.#world.clock();
    const { term } = this.own;
    const prng = createPrng(this.own.entries.length, `${this.name} ${term}`);
    const stop = propagateWorkloads({
      clock,
      log: createSimLog(clock),
      random: createSimRandom(prng),
      crypto: createSimCrypto({ clock, prng }),
      client: this.#gatedClient(),
      term: () => term,
      graceMs: () => Infinity,
      definitions: async () => await Promise.resolve([]),
    })(this.#federation());
    return { clock, stop };
  }

  #gate(transactions?: Transaction[]): Promise<void> {
    if ((this.#writesLeft -= 1) >= 0) return Promise.resolve();
    return new Promise((go, fail) => (this.held = { go, fail, ...(transactions && { transactions }) }));
  }

  #gatedClient(): Client {
    const { client } = this;
    const { resource: spread, mistake } = this.#ground;
    return {
      ...client,
      list: async (resource, options) =>
        isShown(resource) ? ({ items: [], resourceVersion: '' } as never) : await client.list(resource, options),
      update: async (resource, object, options) =>
        options?.subresource === 'status' || isShown(resource)
          ? object
          : await client.update(resource, object, options),
      patch: async (resource, name, patch, options) => {
        if (isShown(resource)) return patch.body as never;
        if (
          resource.resource !== spread ||
          options?.namespace !== 'default' ||
          options.fieldManager !== FEDERATION_FIELD_MANAGER
        )
          return await client.patch(resource, name, patch, options);
        await this.#gate();
        const body = mistake.patched?.(patch.body as KubeObject) ?? patch.body;
        return await client.patch(resource, name, { ...patch, body } as typeof patch, options);
      },
      delete: async (...asked) => {
        await this.#gate();
        return await client.delete(...asked);
      },
    };
  }

  async #propose(proposed: Transaction[]): Promise<TransactionResult[]> {
    const { shared, mistake, mark } = this.#ground;
    const transactions = proposed.map((one) => mistake.proposed?.(one) ?? one);
    const isOfObject = ({ operations: [first] }: Transaction): boolean =>
      first?.type === 'put' && first.key.startsWith(FEDERATION_OBJECTS_PREFIX);
    this.#requireLink();
    if (transactions.some(isOfObject)) await this.#gate(transactions);
    const results = shared.commit(transactions);
    if (transactions.some((one, at) => isOfObject(one) && !results[at]!.ok)) mark('federation: a record was outrun');
    this.view.follow();
    return results;
  }

  #requireLink(): void {
    if (this.isCut) throw new KontikiError('REPLICA_NO_LEADER', `${this.name} is cut off`, 'later');
  }

  #federation(): Federation {
    const { sites, authorities } = this.#ground;
    const { name: self, view } = this;
    const [leader] = authorities.keys();
    const term = self === leader ? 1 : undefined;
    const reader: StoreReader = {
      ageMs: () => 0,
      local: () => view.store,
      confirm: async () => {
        this.#requireLink();
        view.follow();
        return await Promise.resolve(view.store);
      },
    };
    const members = [...authorities.keys()].map((name): FederatedClusterView => ({
      name,
      labels: {},
      isSelf: name === self,
      isLeader: name === leader,
      isVoter: true,
      isWitness: false,
      capacity: { allocatable: ROOM, requested: NOTHING },
      lastHeardMs: 0,
      release: '',
    }));
    return {
      id: 'search',
      name: 'world',
      self,
      reader,
      privateKeyPem: authorities.get(self)!.privateKeyPem,
      proposer: { propose: (transactions) => this.#propose(transactions) },
      members: () => members,
      leadingTerm: () => term,
      onLeadership(handle) {
        handle(term);
        return () => undefined;
      },
      certificateOf: (name) => authorities.get(name)?.certificatePem,
      ask: async (name, path, body) => {
        const other = sites.get(name)!;
        const answer = other.#answers.get(path);
        if (answer === undefined || this.isCut || other.isCut)
          throw new KontikiError('WIRE_UNREACHABLE', name, 'later');
        return await answer(self, body);
      },
      onAsk: (path, answer) => void this.#answers.set(path, answer),
      openStream: () => Promise.reject(new KontikiError('WIRE_REFUSED', 'this world has no streams', 'never')),
      onStream: () => undefined,
    };
  }
}
