/** Test fixture: clusters with their own control planes and a shared federation state that is always available. */
import type { ExecutionContext } from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { DEPLOYMENTS, PODS } from '#src/api/resources.ts';
import type { CertificateAuthority } from '#src/base/ports/crypto.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { getClusterRecord, putClusterRecord } from '#src/cluster/record-data.ts';
import type { Federation, FederationComponent } from '#src/federation/federation.ts';
import type { RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import { syncMultiClusterServices } from '#src/federation/services/service-rounds.ts';
import { installFederationCrds, cleanUpAfterLeavingFederation } from '#src/federation/workloads/cluster-objects.ts';
import { FEDERATION_ROLES } from '#src/federation/workloads/default-access.ts';
import { withEditAuthorship } from '#src/federation/workloads/edit-log.ts';
import { editSigningPayload, objectRecordSigningPayload } from '#src/federation/workloads/envelope.ts';
import { propagatedObjectKeyOf, type StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import { ClusterSignatures } from '#src/federation/workloads/signatures.ts';
import { propagateWorkloads } from '#src/federation/workloads/workloads.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { definitions } from '../../../.build/generators/federation/definitions.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';
import { memoryReplica, type MemoryReplica } from '#test/support/memory-replica.ts';
import { settle } from '#test/support/virtual.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';

export const NAMESPACE = 'default';
const STEP_MS = 250;
export const GRACE_MS = 30_000;
const POLICIES = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };

export interface Cluster extends ControlPlane {
  name: string;
  federation: Federation;
  /** The routing tables sent to the relays of the cluster's nodes, newest last. */
  tables: (RelayRoutingTable | undefined)[];
  /** Disconnects the cluster's leader from the other clusters, or reconnects it. */
  cut(isCut: boolean): void;
  /** Makes the cluster's writes to the shared state fail, while its reads still work. */
  loseWrites(isLosing: boolean): void;
  /** Freezes the cluster's view of the shared state, while its writes still succeed. */
  lag(isLagging: boolean): void;
  /** Makes the cluster leave the federation. */
  leave(): Promise<void>;
  /** Stops the cluster's leader, so that no node leads the cluster. */
  stop(): void;
  /** Makes another node the cluster's leader. Pass `spread` to run the propagation code of another release. */
  leadAnew(spread?: typeof propagateWorkloads): void;
}

export interface Clusters {
  /** Returns the entire current shared state as text. */
  shared(): string;
  /** Returns a record of the shared state, or undefined if there is none. */
  record(key: string): object | undefined;
  /** Writes a record as a cluster of another release would. */
  share(key: string, record: object): void;
  by: Record<string, Cluster>;
  pass(ms: number): Promise<void>;
  /** Returns the number of Pods that run in each cluster. */
  pods(): Promise<Record<string, number>>;
  deployment(cluster: string): Promise<Deployment>;
  /** Removes the cluster from the federation, as the other clusters would. */
  remove(cluster: string): void;
  joinAgain(cluster: string): void;
  /** Gives the cluster a new certificate, which its next leader uses. */
  renew(cluster: string): Promise<void>;
  /**
   * Returns the cluster's signing and verification functions, for forging records that its own controller would not
   * write.
   */
  signaturesOf(cluster: string): ClusterSignatures;
  stop(): void;
}

/**
 * The cached transactions that install the federation's kinds. Every cluster starts with them, so each test process
 * computes them once.
 */
let kindsWritten: Promise<Transaction[]> | undefined;

async function writeKinds(): Promise<Transaction[]> {
  const world = createSimWorld();
  const clock = world.clock();
  const { proposer, reader } = memoryReplica();
  const written: Transaction[] = [];
  const registry = createRegistry({
    clock,
    reader,
    log: createSimLog(clock),
    // No cluster uses this seed, so these uids cannot collide with a cluster's own.
    random: createSimRandom(createPrng(4)),
    proposer: {
      async propose(transactions, options) {
        // Drop the conditions, because they refer to revisions of this temporary store.
        written.push(...transactions.map(({ operations }) => ({ conditions: [], operations })));
        return await proposer.propose(transactions, options);
      },
    },
    config: { serviceCidr: '10.96.0.0/16' },
  });
  await settle(
    world,
    installFederationCrds({ client: registry.clientFor(ADMIN), term: 1 }, [...definitions(), ...FEDERATION_ROLES]),
  );
  return written;
}

/** Returns a frozen view of the replica's current state. */
function frozen(replica: MemoryReplica): StoreView {
  replica.lag();
  const view = replica.reader.local();
  void replica.reader.confirm({ type: 'linearizable' }, { deadlineMs: 0 });
  return view;
}

/**
 * Starts one cluster per name; the first leads the federation. `programs` gives the propagation code of clusters that
 * start on another release.
 */
export async function clusters(
  t: ExecutionContext,
  names: string[],
  programs: Record<string, typeof propagateWorkloads> = {},
): Promise<Clusters> {
  const shared = memoryReplica();
  const silentSince = new Map<string, number>();
  const by: Record<string, Cluster> = {};
  const removed = new Set<string>();
  const stops: (() => void)[] = [];
  const answers = new Map<string, (from: string, body: unknown) => Promise<unknown>>();
  const authorities = new Map<string, CertificateAuthority>();
  const issuer = createSimCrypto({ clock: { wallMs: () => 0 }, prng: createPrng(9) });
  const renew = async (name: string): Promise<void> =>
    void authorities.set(name, await issuer.createAuthority({ commonName: name, validityDays: 1 }));
  for (const name of names) {
    await renew(name);
    let hasLeft = false;
    const plane = await controlPlane({}, {}, { isFederated: () => !hasLeft });
    const { admin, clock, log } = plane;
    plane.replica.apply(await (kindsWritten ??= writeKinds()));
    plane.controllers.start(1);
    const nowMs = (): number => clock.wallMs();
    const views = (): FederatedClusterView[] =>
      names
        .filter((one) => !removed.has(one))
        .map((one) => ({
          name: one,
          labels: {},
          isSelf: one === name,
          isLeader: one === names[0],
          isVoter: true,
          isWitness: false,
          capacity: {
            allocatable: { cpuMillis: 1e6, memoryBytes: 1e12, pods: 100 },
            requested: { cpuMillis: 0, memoryBytes: 0, pods: 0 },
          },
          lastHeardMs: one === name ? 0 : nowMs() - (silentSince.get(one) ?? nowMs()),
          release: '1',
        }));
    // A disconnected cluster keeps its last view of the shared state and cannot write to it.
    let view = shared.reader.local();
    let isLosing = false;
    let lagging: StoreView | undefined;
    const federation: Federation = {
      id: 'f',
      name: 'f',
      self: name,
      members: views,
      leadingTerm: () => (name === names[0] ? 1 : undefined),
      proposer: {
        propose: async (transactions, options) => {
          if (silentSince.has(name) || isLosing) throw new Error('no majority of the clusters answers');
          return await shared.proposer.propose(transactions, options);
        },
      },
      reader: {
        ...shared.reader,
        ageMs: () => (silentSince.has(name) ? nowMs() - silentSince.get(name)! : 0),
        local: () => lagging ?? (silentSince.has(name) ? view : (view = shared.reader.local())),
        confirm: async (...wish) => {
          if (silentSince.has(name)) throw new Error('no majority of the clusters answers');
          return await shared.reader.confirm(...wish);
        },
      },
      onLeadership(handle) {
        handle(name === names[0] ? 1 : undefined);
        return () => undefined;
      },
      ask: async (cluster, path, body) => {
        const answer = answers.get(`${cluster} ${path}`);
        if (answer === undefined || silentSince.has(name) || silentSince.has(cluster)) throw new Error('no link');
        return await answer(name, body);
      },
      certificateOf: (cluster) => authorities.get(cluster)?.certificatePem,
      get privateKeyPem() {
        return authorities.get(name)!.privateKeyPem;
      },
      onAsk: (path, answer) => void answers.set(`${name} ${path}`, answer),
      openStream: async () => await Promise.reject(new Error('no streams in this test')),
      onStream: () => undefined,
    };
    const random = createSimRandom(createPrng(3, name));
    const tables: (RelayRoutingTable | undefined)[] = [];
    const crypto = createSimCrypto({ clock, prng: createPrng(names.indexOf(name)) });
    const services = { client: admin, clock, log, random, crypto, term: () => 1, addressOf: () => '10.0.0.1' };
    const keepTable = async (table: RelayRoutingTable | undefined): Promise<void> =>
      void (await Promise.resolve(tables.push(table)));
    const kinds = async (): Promise<KubeObject[]> => await Promise.resolve(definitions());
    const works = (spread = propagateWorkloads): FederationComponent[] => [
      syncMultiClusterServices({ ...services, keepTable }),
      spread({
        client: admin,
        clock,
        log,
        random,
        crypto,
        term: () => 1,
        graceMs: () => GRACE_MS,
        definitions: kinds,
      }),
    ];
    let ends = works(programs[name]).map((work) => work(federation));
    const stop = (): void => ends.forEach((end) => end());
    stops.push(stop);
    by[name] = {
      ...plane,
      name,
      federation,
      tables,
      stop,
      async leave() {
        stop();
        hasLeft = true;
        await plane.run(cleanUpAfterLeavingFederation({ client: admin, term: 1 }));
      },
      leadAnew(spread) {
        stop();
        hasLeft = false;
        ends = works(spread).map((work) => work(federation));
      },
      loseWrites: (isOn) => void (isLosing = isOn),
      lag: (isOn) => void (lagging = isOn ? frozen(shared) : undefined),
      cut: (isCut) => void (isCut ? silentSince.set(name, nowMs()) : silentSince.delete(name)),
    };
  }
  const all = Object.values(by);
  const found: Clusters = {
    record: (key) => getClusterRecord<object>(shared.reader.local(), key),
    share: (key, record) => void shared.apply([{ conditions: [], operations: [putClusterRecord(key, record)] }]),
    shared() {
      const { items } = shared.reader.local().range({ from: 'a', to: 'z', ...UNLIMITED_RANGE_READ });
      return items.map(({ value }) => new TextDecoder().decode(value.bytes)).join('\n');
    },
    by,
    async pass(ms) {
      for (let passed = 0; passed < ms; passed += STEP_MS) for (const one of all) await one.pass(STEP_MS);
    },
    async pods() {
      const counts = all.map(async ({ name, run, admin }): Promise<[string, number]> => {
        const { items } = await run(admin.list(PODS, { namespace: NAMESPACE }));
        return [name, items.length];
      });
      return Object.fromEntries(await Promise.all(counts));
    },
    async deployment(cluster) {
      const { run, admin } = by[cluster]!;
      return await run(admin.get<Deployment>(DEPLOYMENTS, 'web', { namespace: NAMESPACE }));
    },
    remove(cluster) {
      removed.add(cluster);
      by[cluster]?.cut(true);
    },
    renew,
    signaturesOf(cluster) {
      const signatures = new ClusterSignatures(issuer, by[cluster]!.federation);
      signatures.refresh();
      return signatures;
    },
    joinAgain(cluster) {
      removed.delete(cluster);
      by[cluster]?.cut(false);
      by[cluster]?.leadAnew();
    },
    stop: () => stops.forEach((stop) => stop()),
  };
  t.teardown(() => found.stop());
  // Wait until the clusters have installed the federation's kinds.
  await found.pass(3_000);
  return found;
}

/** Writes an object's record signed by `signer`, without checking the record's content. */
export async function shareSigned(c: Clusters, signer: string, record: StoredPropagatedObject): Promise<void> {
  const key = propagatedObjectKeyOf(record.object);
  const signature = await c.signaturesOf(signer).sign(objectRecordSigningPayload(key, record));
  c.share(`objects/${key}`, { ...record, signature });
}

export function storedRecord(c: Clusters, key: string): StoredPropagatedObject {
  const { revision: _own, ...record } = c.record(`objects/${key}`) as StoredPropagatedObject & { revision: number };
  return record;
}

let editId = 1_000_000;

/** Adds an edit that `signer` has signed in the name of `author`. */
export async function shareEdit(
  c: Clusters,
  key: string,
  patch: object,
  by: { signer: string; author?: string },
): Promise<void> {
  const record = storedRecord(c, key);
  const signatures = c.signaturesOf(by.signer);
  const stamp = { author: signatures.authorOf(by.author ?? by.signer)!, id: String((editId += 1)) };
  const signature = await signatures.sign(editSigningPayload(key, record, patch, stamp));
  c.share(`objects/${key}`, {
    ...record,
    edits: [...(record.edits ?? []), withEditAuthorship(patch, { ...stamp, signature })],
  });
}

export async function createWeb({ run, admin }: Cluster, replicas: number, container: object = {}): Promise<void> {
  const labels = { app: 'web' };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'one', ...container }] } };
  const spec = { replicas, selector: { matchLabels: labels }, template };
  await run(admin.create(DEPLOYMENTS, { metadata: { name: 'web', namespace: NAMESPACE }, spec } as KubeObject));
}

export async function createPolicy({ run, admin }: Cluster, placement: object, more: object = {}): Promise<void> {
  const resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }];
  const spec = { resourceSelectors, placement, ...more };
  const metadata = { name: 'web', namespace: NAMESPACE };
  await run(admin.create(POLICIES, { metadata, spec } as KubeObject));
}
