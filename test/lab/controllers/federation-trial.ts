/**
 * Runs workload placement in a federation of two clusters as the controller under test. The real reconcile loops of one
 * cluster's leader run, and faults are injected into their writes of objects and of the shared state. The objects of
 * both clusters are checked.
 */
import { readFileSync } from 'node:fs';
import { buildStatusWrite } from '#actors/controllers/intent-context.ts';
import { isApiError } from '#src/api/api-error.ts';
import { localClusterView } from '#src/api/local-share.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { CertificateAuthority } from '#src/base/ports/crypto.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';
import { propagateWorkloads } from '#src/federation/workloads/workloads.ts';
import { type ControllerVerdict, runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { createDifferenceFilter } from '#src/lab/controllers/excuses.ts';
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import type { ControllerScenario } from '#src/lab/controllers/run.ts';
import type { ControllerRequestGate } from '#src/lab/controllers/stage.ts';
import { API_ONLY_CLUSTER_ADMIN } from '#src/sim/admin.ts';
import { ApiOnlyCluster } from '#src/lab/controllers/simulated/bare-cluster.ts';
import { type ControllerSimContext, createSimControllerTarget } from '#src/lab/controllers/simulated/controllers.ts';
import type { Process } from '#src/lab/controllers/simulated/programs.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng } from '#src/sim/random.ts';
import { CommittedLog } from '#src/search/worlds/federation/log.ts';
import type { Choice } from './built-in-trials.ts';

/** The two clusters. The first owns the objects and leads the federation. */
export const SITES = ['amsterdam', 'berlin'] as const;
type Site = (typeof SITES)[number];
const [HOME] = SITES;
const ROOM = { cpuMillis: 1e6, memoryBytes: 1e12, pods: 100 };
const NOTHING = { cpuMillis: 0, memoryBytes: 0, pods: 0 };
const POLICY = '/apis/policy.karmada.io/v1alpha1/namespaces/default/propagationpolicies/web';
const WEB = '/apis/apps/v1/namespaces/default/deployments/web';
const SETTINGS = '/api/v1/namespaces/default/configmaps/settings';

/** An annotation that varies between runs, because it holds a revision of the cluster in which a copy was changed. */
const TAKEN = { object: 'ConfigMap*/settings', field: 'metadata.annotations.kontiki/taken' };

/** The federation's CRDs without their schemas, which would take up most of each run's time. */
const DEFINITIONS = readFileSync(new URL('../../../cluster-config/federation.jsonl', import.meta.url), 'utf8')
  .split('\n')
  .filter((line) => /"name":"(\w+\.(policy|work|cluster)\.karmada\.io|clusterproperties\.about\.k8s\.io)"/.test(line))
  .map((line) => {
    const definition = JSON.parse(line) as KubeObject & { spec: { versions: { schema: object }[] } };
    for (const version of definition.spec.versions)
      version.schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
    return definition;
  });

class World {
  readonly shared = new CommittedLog();
  readonly clusters: Record<Site, ApiOnlyCluster>;
  readonly other: Site;
  readonly #authorities: ReadonlyMap<string, CertificateAuthority>;
  readonly #answers = new Map<string, Parameters<Federation['onAsk']>[1]>();

  constructor(
    { cluster, portsOf }: ControllerSimContext,
    tested: Site,
    authorities: ReadonlyMap<string, CertificateAuthority>,
  ) {
    this.other = SITES.find((name) => name !== tested)!;
    this.#authorities = authorities;
    const other = new ApiOnlyCluster({ ...portsOf('other server'), isFederated: () => true });
    this.clusters = { [tested]: cluster, [this.other]: other } as Record<Site, ApiOnlyCluster>;
  }

  /** Starts the reconcile loops of a new leader of the cluster. */
  lead(self: Site, { clientOf, lead, gate, clock, log, random }: Process): void {
    const term = lead();
    // The federation's term advances whenever its leading cluster gets a new leader.
    if (self === HOME) this.shared.term += 1;
    const crypto = createSimCrypto({ clock, prng: createPrng(term, self) });
    propagateWorkloads({
      clock,
      log,
      random,
      crypto,
      client: clientOf('system:federation'),
      term: () => term,
      graceMs: () => Infinity,
      definitions: () => Promise.resolve(DEFINITIONS),
    })(this.#federation(self, gate));
  }

  #federation(self: Site, gate: ControllerRequestGate | undefined): Federation {
    const { store } = this.shared;
    const term = self === HOME ? this.shared.term : undefined;
    const members = SITES.map((name): FederatedClusterView => ({
      name,
      labels: {},
      isSelf: name === self,
      isLeader: name === HOME,
      isVoter: true,
      isWitness: false,
      capacity: { allocatable: ROOM, requested: NOTHING },
      lastHeardMs: 0,
      release: '',
    }));
    return {
      id: 'trial',
      name: 'world',
      self,
      privateKeyPem: this.#authorities.get(self)!.privateKeyPem,
      reader: { ageMs: () => 0, local: () => store, confirm: () => Promise.resolve(store) },
      proposer: this.#proposer(gate),
      members: () => members,
      leadingTerm: () => term,
      onLeadership(handle) {
        handle(term);
        return () => undefined;
      },
      certificateOf: (name) => this.#authorities.get(name)?.certificatePem,
      ask: async (name, path, body) => {
        const answer = this.#answers.get(`${name} ${path}`);
        if (answer === undefined) throw new KontikiError('WIRE_UNREACHABLE', name, 'later');
        return await answer(self, body);
      },
      onAsk: (path, answer) => void this.#answers.set(`${self} ${path}`, answer),
      openStream: () => Promise.reject(new KontikiError('WIRE_REFUSED', 'this world has no streams', 'never')),
      onStream: () => undefined,
    };
  }

  #proposer(gate: ControllerRequestGate | undefined): Proposer {
    return {
      propose: async (transactions) => {
        const [first] = transactions.flatMap(({ operations }) => operations);
        const name = first !== undefined && 'key' in first ? first.key : '';
        const answered = await gate?.write({ verb: first?.type ?? '', resource: 'shared-state', name });
        const results = this.shared.commit(transactions);
        const fate = answered?.({ isApplied: results.some(({ ok }) => ok) });
        if (fate === 'lose') throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'the outcome is unknown', 'later');
        return fate === 'never' ? await new Promise(() => undefined) : results;
      },
    };
  }
}

/**
 * Stands in for a cluster's Deployment controller and nodes, where every replica becomes available. A cluster keeps its
 * replicas until their successors are available, so without these reports no move would end.
 */
function reportReplicasAvailable(cluster: ApiOnlyCluster): void {
  const client = cluster.registry.clientFor(API_ONLY_CLUSTER_ADMIN);
  cluster.follow(({ type, object }) => {
    if (type === 'DELETED' || object.kind !== 'Deployment') return;
    const here = localClusterView(object as Deployment);
    const replicas = here.spec?.replicas ?? 1;
    if ((here.status?.availableReplicas ?? 0) === replicas) return;
    const status = { replicas, updatedReplicas: replicas, readyReplicas: replicas, availableReplicas: replicas };
    void client.batch([buildStatusWrite(DEPLOYMENTS, here, status)]).then(([result]) => {
      if (result?.ok !== false) return;
      // The change that caused either error brings another event.
      if (!isApiError(result.error, 'Conflict') && !isApiError(result.error, 'NotFound')) throw result.error;
    });
  });
}

export async function tryFederation(tested: Site, choose: Choice): Promise<ControllerVerdict> {
  const crypto = createSimCrypto({ clock: { wallMs: () => 0 }, prng: createPrng(1, 'authorities') });
  const authorities = new Map<string, CertificateAuthority>();
  for (const name of SITES) authorities.set(name, await crypto.createAuthority({ commonName: name, validityDays: 1 }));
  let world: World;
  const surround = async (ground: ControllerSimContext): Promise<void> => {
    world = new World(ground, tested, authorities);
    const other = world.clusters[world.other];
    await other.createNamespaces();
    for (const site of SITES) reportReplicasAvailable(world.clusters[site]);
    const clientOf = (user: string) => other.registry.clientFor({ ...API_ONLY_CLUSTER_ADMIN, user });
    world.lead(world.other, { ...ground.portsOf('other leader'), clientOf, lead: () => other.log.term });
  };
  return await runControllerTrial({
    target: createSimControllerTarget({
      subject: (process) => world.lead(tested, process),
      withTurns: runAsyncSimulation,
      surround,
      others: [],
      isNew: true,
      registry: { isFederated: () => true },
    }),
    variant: {
      name: tested,
      controller: { type: 'builtIn', name: 'federation' },
      faults: [...CONTROLLER_FAULT_KINDS],
      expect: [],
    },
    story: storyOf(() => world),
    excuse: createDifferenceFilter([TAKEN]),
    choose,
    seed: 1,
    references: 2,
    runsMax: 10_000,
    quietMs: 2000,
    patienceMs: 20_000,
  });
}

const policy = (placement: object): object => ({
  apiVersion: 'policy.karmada.io/v1alpha1',
  kind: 'PropagationPolicy',
  metadata: { name: 'web' },
  spec: {
    resourceSelectors: [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }],
    propagateDeps: true,
    placement,
  },
});
const divided = (...clusterNames: Site[]): object => ({
  clusterAffinity: { clusterNames },
  replicaScheduling: { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' },
});
const deployment = (replicas: number): object => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web' },
  spec: {
    replicas,
    selector: { matchLabels: { app: 'web' } },
    template: {
      metadata: { labels: { app: 'web' } },
      spec: { containers: [{ name: 'main', image: 'app:1', envFrom: [{ configMapRef: { name: 'settings' } }] }] },
    },
  },
});

function storyOf(worldOf: () => World): ControllerScenario {
  return {
    prepare({ cluster }) {
      const { clusters, other } = worldOf();
      // Mask the other cluster's revisions and kinds, so that they are not mistaken for those of the cluster under
      // test.
      clusters[other].follow(({ type, object }) => {
        const metadata = { ...object.metadata, resourceVersion: '0' };
        cluster.see({ type, object: { ...object, kind: `${object.kind} in ${other}`, metadata } });
      });
      return Promise.resolve();
    },
    async play(scene) {
      const { amsterdam, berlin } = worldOf().clusters;
      const step = async (title: string, ...requests: (() => ReturnType<ApiOnlyCluster['send']>)[]): Promise<void> => {
        for (const request of requests) {
          const { code, body } = await request();
          if (code >= 300) throw new KontikiError('LAB_STORY', `${title}: ${JSON.stringify(body)}`, 'never');
        }
        await scene.endStep(title);
      };
      const apply = (path: string, object: object) => () =>
        amsterdam.send('PATCH', `${path}?fieldManager=story&force=true`, object, 'application/apply-patch+yaml');
      const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data: { word: 'one' } };
      await step(
        'spread',
        apply(SETTINGS, settings),
        apply(WEB, deployment(4)),
        apply(POLICY, policy(divided(...SITES))),
      );
      await step('scale', apply(WEB, deployment(6)));
      await step('change a copy', () =>
        berlin.send('PATCH', SETTINGS, { data: { word: 'two' } }, 'application/merge-patch+json'),
      );
      await step('leave berlin', apply(POLICY, policy(divided(HOME))));
      await step('move to berlin', apply(POLICY, policy(divided('berlin'))));
      await step('delete', () => amsterdam.send('DELETE', WEB));
    },
  };
}
