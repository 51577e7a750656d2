/**
 * A federation of complete clusters in one simulated world, each in its own site. The clusters join the way operators
 * would join them, over simulated links, and a witness holds the shared state for the checks.
 * Owns: the lifecycle of the sites, and the links between them.
 * Read next: users.ts (the workloads), run.ts (a run of a seed).
 */
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { FederationTimes } from '#src/federation/settings.ts';
import { type FederationWitness, startFederationWitness } from '#src/federation/witness.ts';
import type { NodeTimingSettings } from '#src/node/settings/config.ts';
import { formatKontikiVersion } from '#src/node/version.ts';
import { SimApiClient } from '../api-client.ts';
import type { SimWorld } from '../clock.ts';
import { createSimCluster, createSimInfrastructure, type SimCluster, type SimInfrastructure } from '../cluster.ts';
import type { LinkLatency } from '../connection.ts';
import { createSimCrypto } from '../crypto.ts';
import { createSimDisk } from '../disk.ts';
import { SimRunner } from '../engine.ts';
import type { SimViolation } from '../history.ts';
import { createSimLog } from '../log.ts';
import { simApiPort } from '../node.ts';
import { createPrng, createSimRandom, type Prng } from '../random.ts';
import { SimRunNarrative } from './story.ts';

const FEDERATION_PATH = '/cluster/v1/federation';
export const SIM_WITNESS = 'witness';
const WITNESS_HOST = '10.255.0.1';
/**
 * The second byte of the first cluster's Pod range; each further cluster gets the next number. Real clusters may use
 * identical ranges, but here all sites share one network, in which each node also listens on an address of its Pod
 * range.
 */
const PODS_FROM = 192;
/** How long an operator waits for a response. */
const ANSWER_MS = 60_000;
const FORM_MS = 60_000;

export interface SimSite {
  readonly name: string;
  readonly cluster: SimCluster;
}

export interface SimSitesOptions {
  seed: number;
  /** The clusters with their numbers of nodes. */
  sites: readonly { name: string; nodes: number }[];
  /** The latency of the links between sites. */
  quality: LinkLatency;
  times: Partial<NodeTimingSettings>;
  federationKinds: readonly KubeObject[];
  mutations?: readonly ReplicaPlantedBug[];
  settle: () => Promise<void>;
}

/**
 * Preloads the federation code, which a node normally imports on demand. An import takes real time, and no simulated
 * event may wait for that.
 */
async function loadCode(): Promise<void> {
  await Promise.all([
    import('#src/federation/links/connect.ts'),
    import('#src/federation/coordinator.ts'),
    import('#src/federation/services/service-rounds.ts'),
    import('#src/federation/workloads/workloads.ts'),
    import('#src/node/federation/federation-services.ts'),
  ]);
}

export class SimSites extends SimRunner<Promise<boolean>> {
  readonly prng: Prng;
  /** The human-readable account of the run. */
  readonly story: SimRunNarrative;
  readonly all: readonly SimSite[];
  /** The sites that are currently unreachable from outside. */
  readonly lost = new Set<SimSite>();
  readonly #ground: SimInfrastructure;
  readonly #options: SimSitesOptions;
  #witness: FederationWitness | undefined;

  constructor(options: SimSitesOptions) {
    super();
    this.#options = options;
    const { seed, sites, settle, times, federationKinds, mutations = [] } = options;
    this.prng = createPrng(seed, 'sites');
    this.#ground = createSimInfrastructure({ prng: this.prng });
    this.story = new SimRunNarrative(this.#ground.world);
    this.all = sites.map(({ name, nodes }, at) => {
      const cluster = createSimCluster({
        seed: seed * sites.length + at,
        nodes,
        settle,
        federationKinds,
        mutations,
        ground: this.#ground,
        names: Array.from({ length: nodes }, (_, node) => `${name}-${node + 1}`),
        subnet: `10.${at}.0`,
      });
      for (const { config } of cluster.nodes) {
        config.times = { ...config.times, ...times };
        config.ranges = { pods: `10.${PODS_FROM + at}.0.0/16` };
      }
      return { name, cluster };
    });
    // A violation in any cluster is a violation of the whole run.
    this.watch(() => {
      for (const { name, cluster } of this.all)
        for (const { kind, message } of cluster.violations.splice(0))
          this.report({ kind, message: `${name}: ${message}` });
    });
    for (const site of this.all) this.setQuality(site);
  }

  get world(): SimWorld {
    return this.#ground.world;
  }

  get trace(): SimInfrastructure['trace'] {
    return this.#ground.trace;
  }

  get network(): SimInfrastructure['network'] {
    return this.#ground.network;
  }

  /** The latency of the links between sites when there is no fault. */
  get quality(): LinkLatency {
    return this.#options.quality;
  }

  /** The federation's shared state, as held by the witness. */
  get shared(): StoreView {
    const { member } = this.#witness ?? {};
    if (member === undefined)
      throw new KontikiError('SIM_NOT_UP', 'the federation has no witness before form()', 'never');
    return member.federation.reader.local();
  }

  /** The Federation of the leading cluster; undefined if no cluster currently leads. */
  get leading(): Federation | undefined {
    return this.all
      .flatMap(({ cluster }) => cluster.nodes.map(({ process }) => process?.node.federation()))
      .find((federation) => federation?.leadingTerm() !== undefined);
  }

  override report(violation: SimViolation): void {
    const { length } = this.violations;
    super.report(violation);
    if (this.violations.length > length) this.story.tell(`✘ ${violation.kind}: ${violation.message}`);
  }

  step(): Promise<boolean> {
    return this.all[0]!.cluster.step();
  }

  protected async loop(turn: () => false | Promise<boolean>): Promise<void> {
    await this.#options.settle();
    while (await turn());
  }

  /** Registers a callback that runs after every event. */
  watch(look: () => void): void {
    this.#ground.afterEvent.push(look);
  }

  /** Returns the network host names of a site's nodes. `placesBeyond` returns those of all other sites. */
  placesOf(site: SimSite): string[] {
    return site.cluster.nodes.map(({ name }) => name);
  }

  placesBeyond(site: SimSite): string[] {
    return [...this.all.filter((other) => other !== site).flatMap((other) => this.placesOf(other)), SIM_WITNESS];
  }

  /** Sets the latency of all links between a site and the others; undefined restores the initial latency. */
  setQuality(site: SimSite, quality: LinkLatency = this.#options.quality): void {
    for (const near of this.placesOf(site))
      for (const far of this.placesBeyond(site)) this.network.fabric.setQuality(near, far, quality);
  }

  /** Scenario step: starts all clusters and forms the federation. */
  async form(): Promise<void> {
    await loadCode();
    for (const { cluster } of this.all) await cluster.up();
    const [first, ...others] = this.all;
    await this.#ask(first!, 'init', { name: 'world', as: first!.name });
    for (const site of others) await this.#ask(site, 'join', { invitation: await this.#invite(), as: site.name });
    const invitation = await this.#invite();
    this.#witness = await this.settled('the witness', this.#startWitness(invitation), ANSWER_MS);
    const isWhole = (): boolean => {
      const { federation } = this.#witness!.member;
      const members = federation.members();
      return members.length === this.all.length + 1 && members.every(({ isVoter }) => isVoter);
    };
    await this.demand('not every cluster has a vote in the federation', FORM_MS, isWhole);
  }

  async #invite(): Promise<string> {
    const [{ cluster }] = this.all as [SimSite];
    const { token } = (await this.#ask(this.all[0]!, 'invite', {})) as { token: string };
    return `${token}@${cluster.nodes[0]!.host}:${simApiPort}`;
  }

  async #ask(site: SimSite, task: string, body: object): Promise<unknown> {
    const client = new SimApiClient(site.cluster, `${site.name}-${task}`);
    client.stayWith(site.cluster.nodes[0]!.name, ANSWER_MS);
    const sent = client.send('POST', `${FEDERATION_PATH}/${task}`, body);
    const answer = await this.settled(`${task} in ${site.name}`, sent, ANSWER_MS);
    if (answer.outcome === 'ok') return answer.body;
    throw new KontikiError('SIM_UP', `${task} in ${site.name}: ${JSON.stringify(answer)}`, 'never');
  }

  #startWitness(invitation: string): Promise<FederationWitness> {
    const prng = this.prng.fork(SIM_WITNESS);
    const clock = this.world.clock();
    const { network, http } = this.#ground;
    const transport = network.of(SIM_WITNESS, clock, WITNESS_HOST);
    const times = this.all[0]!.cluster.nodes[0]!.config.times as FederationTimes;
    return startFederationWitness({
      ports: {
        clock,
        transport,
        http: http.of(SIM_WITNESS),
        disk: createSimDisk({ clock, prng: prng.fork('disk') }),
        log: createSimLog(clock),
        random: createSimRandom(prng.fork('random')),
        crypto: createSimCrypto({ clock, prng: prng.fork('crypto') }),
      },
      invitation,
      as: SIM_WITNESS,
      place: {},
      release: formatKontikiVersion(undefined),
      times,
      onFatal: ({ message }) => this.report({ kind: 'mistake', message: `the witness ended: ${message}` }),
    });
  }
}
