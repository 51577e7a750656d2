/**
 * Clusters of whole nodes in one world, which belong to one federation. Each cluster has a site of its own. They join as operators let
 * them join, over simulated links, and a witness holds the shared state for the checks.
 * Owns: the life of the sites, and the links between them.
 * Read next: shop.ts (what runs in all of them), run.ts (a run of a seed).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { FederationTimes } from '#src/federation/settings.ts';
import { startWitness, type Witness } from '#src/federation/witness.ts';
import type { NodeTimes } from '#src/node/config.ts';
import type { ReplicaMutation } from '#src/consensus/replica/replica.ts';
import { Fault } from '#src/base/fault.ts';
import type { Condition, Operation } from '#src/base/store/command.ts';
import { ApiClient } from '../http.ts';
import type { World } from '../clock.ts';
import { createGround, createSimCluster, type SimCluster, type SimGround } from '../cluster.ts';
import { createSimCrypto } from '../crypto.ts';
import { createSimDisk } from '../disk.ts';
import type { Quality } from '../connection.ts';
import { Stage } from '../engine.ts';
import type { Violation } from '../history.ts';
import { createSimLog, createPrng, createSimRandom, type Prng } from '../random.ts';
import { apiPort, type SimNode } from '../node.ts';
import type { FaultKind } from '#src/lab/faults.ts';
import { versionOf } from '#src/node/version.ts';
import { beginNodeFault } from '../faults.ts';

const FEDERATION_PATH = '/cluster/v1/federation';
const WITNESS = 'witness';
const WITNESS_HOST = '10.255.0.1';
/**
 * The second byte of the first cluster's Pod addresses. Clusters may choose the same ranges, but here all sites share one network, in which
 * nodes listen at such an address, too.
 */
const PODS_FROM = 192;
/** An operator waits for so long for an answer. */
const ANSWER_MS = 60_000;
const FORM_MS = 60_000;

export interface Site {
  readonly name: string;
  readonly cluster: SimCluster;
}

export interface SitesOptions {
  seed: number;
  /** The clusters with their numbers of nodes. */
  sites: readonly { name: string; nodes: number }[];
  /** Of the links between sites. */
  quality: Quality;
  times: Partial<NodeTimes>;
  federationKinds: readonly KubeObject[];
  mutations?: readonly ReplicaMutation[];
  settle: () => Promise<void>;
}

/**
 * A node loads the code for federations when it needs it. That takes real time, which no event of the simulated world may wait for, so it
 * is loaded before the first one.
 */
async function loadCode(): Promise<void> {
  await Promise.all([
    import('#src/federation/links/connect.ts'),
    import('#src/federation/coordinator.ts'),
    import('#src/federation/services/service-rounds.ts'),
    import('#src/federation/workloads/workloads.ts'),
    import('#src/node/federation-services.ts'),
  ]);
}

export class Sites extends Stage<Promise<boolean>> {
  readonly prng: Prng;
  /** What happened, for people. */
  readonly story: Story;
  readonly all: readonly Site[];
  /** Those that nobody outside reaches now. */
  readonly lost = new Set<Site>();
  readonly #ground: SimGround;
  readonly #options: SitesOptions;
  #witness: Witness | undefined;

  constructor(options: SitesOptions) {
    super();
    this.#options = options;
    const { seed, sites, settle, times, federationKinds, mutations = [] } = options;
    this.prng = createPrng(seed, 'sites');
    this.#ground = createGround({ prng: this.prng });
    this.story = new Story(this.#ground.world);
    this.all = sites.map(({ name, nodes }, at) => {
      const cluster = createSimCluster({
        ...{ seed: seed * sites.length + at, nodes, settle, federationKinds, mutations, ground: this.#ground },
        names: Array.from({ length: nodes }, (_, node) => `${name}-${node + 1}`),
        subnet: `10.${at}.0`,
      });
      for (const { config } of cluster.nodes) {
        config.times = { ...config.times, ...times };
        config.ranges = { pods: `10.${PODS_FROM + at}.0.0/16` };
      }
      return { name, cluster };
    });
    // What a cluster finds is a violation of the whole.
    this.watch(() => {
      for (const { name, cluster } of this.all)
        for (const { kind, message } of cluster.violations.splice(0))
          this.report({ kind, message: `${name}: ${message}` });
    });
    for (const site of this.all) this.setQuality(site);
  }

  get world(): World {
    return this.#ground.world;
  }

  get trace(): SimGround['trace'] {
    return this.#ground.trace;
  }

  get network(): SimGround['network'] {
    return this.#ground.network;
  }

  /** Of the links between sites, without faults. */
  get quality(): Quality {
    return this.#options.quality;
  }

  /** The shared state of the federation, as the witness has it. */
  get shared(): StoreView {
    const { member } = this.#witness ?? {};
    if (member === undefined) throw new Fault('SIM_NOT_UP', 'the federation has no witness before form()', 'never');
    return member.federation.reader.local();
  }

  /** As the cluster that leads it has it; undefined: none does at the moment. */
  get leading(): Federation | undefined {
    return this.all
      .flatMap(({ cluster }) => cluster.nodes.map(({ process }) => process?.node.federation()))
      .find((federation) => federation?.leadingTerm() !== undefined);
  }

  override report(violation: Violation): void {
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

  /** Called after every event. */
  watch(look: () => void): void {
    this.#ground.afterEvent.push(look);
  }

  /** All places of a site, or of all others. */
  placesOf(site: Site): string[] {
    return site.cluster.nodes.map(({ name }) => name);
  }

  placesBeyond(site: Site): string[] {
    return [...this.all.filter((other) => other !== site).flatMap((other) => this.placesOf(other)), WITNESS];
  }

  /** Sets the quality of all links of a site with others; undefined: as at the beginning. */
  setQuality(site: Site, quality: Quality = this.#options.quality): void {
    for (const near of this.placesOf(site))
      for (const far of this.placesBeyond(site)) this.network.fabric.setQuality(near, far, quality);
  }

  /** Part of a story: all clusters come up, and make a federation. */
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
    const [{ cluster }] = this.all as [Site];
    const { token } = (await this.#ask(this.all[0]!, 'invite', {})) as { token: string };
    return `${token}@${cluster.nodes[0]!.host}:${apiPort}`;
  }

  async #ask(site: Site, task: string, body: object): Promise<unknown> {
    const client = new ApiClient(site.cluster, `${site.name}-${task}`);
    client.stayWith(site.cluster.nodes[0]!.name, ANSWER_MS);
    const sent = client.send('POST', `${FEDERATION_PATH}/${task}`, body);
    const answer = await this.settled(`${task} in ${site.name}`, sent, ANSWER_MS);
    if (answer.outcome === 'ok') return answer.body;
    throw new Fault('SIM_UP', `${task} in ${site.name}: ${JSON.stringify(answer)}`, 'never');
  }

  #startWitness(invitation: string): Promise<Witness> {
    const prng = this.prng.fork(WITNESS);
    const clock = this.world.clock();
    const { network, http } = this.#ground;
    const transport = network.of(WITNESS, clock, WITNESS_HOST);
    const times = this.all[0]!.cluster.nodes[0]!.config.times as FederationTimes;
    return startWitness({
      ports: {
        clock,
        transport,
        http: http.of(WITNESS),
        disk: createSimDisk({ clock, prng: prng.fork('disk') }),
        log: createSimLog(clock),
        random: createSimRandom(prng.fork('random')),
        crypto: createSimCrypto({ clock, prng: prng.fork('crypto') }),
      },
      ...{ invitation, as: WITNESS, place: {}, release: versionOf(undefined), times },
      onFatal: ({ message }) => this.report({ kind: 'mistake', message: `the witness ended: ${message}` }),
    });
  }
}

// Single records of the state that the clusters of a federation share.

export function sharedRecord<T extends object>(view: StoreView, key: string): T | undefined {
  const value = view.get(key);
  if (value === undefined) return undefined;
  // The store adds the revision to each record.
  const { revision: _own, ...record } = JSON.parse(new TextDecoder().decode(value.bytes)) as { revision?: number };
  return record as T;
}

/** Writes a record, or removes it. The store puts the revision between head and tail. */
export function writeOf(key: string, record: object | undefined): Operation {
  if (record === undefined) return { type: 'delete', key };
  const head = `${JSON.stringify(record).slice(0, -1)},"revision":`;
  return { type: 'put', key, head: new TextEncoder().encode(head), tail: new TextEncoder().encode('}') };
}

/** Nobody else has written it meanwhile. */
export const ifStill = (key: string, revision: number): Condition => ({ type: 'modRevision', key, revision });

const LINES_MAX = 2000;

/** What happened in a run, in sentences with their times, for people who look for the cause of a failure. */
export class Story {
  readonly lines: string[] = [];
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  tell(text: string): void {
    if (this.lines.length === LINES_MAX) this.lines.push(`… more than ${LINES_MAX} lines`);
    if (this.lines.length < LINES_MAX)
      this.lines.push(`${(this.#world.nowMs() / 1000).toFixed(1).padStart(7)} s  ${text}`);
  }
}

/** `amsterdam 2, berlin 0` */
export const tellCounts = (counts: Iterable<readonly [string, number]>): string =>
  [...counts].map(([name, count]) => `${name} ${count}`).join(', ');

// Faults of whole sites, which the simulator draws (run.ts) and experiments plan (lab/sites-run.ts). They have the names of the faults of
// nodes (src/lab/faults.ts), with a site as the victim.

export const SITE_FAULTS = ['isolate', 'power', 'kill', 'cut', 'slow-link'] as const satisfies FaultKind[];
export type SiteFaultKind = (typeof SITE_FAULTS)[number];

export interface SiteFault {
  kind: SiteFaultKind;
  /** `cut` has two sites, which do not reach each other. */
  sites: readonly Site[];
  /** Of `slow-link`: the delay that is added to each way, in ms. */
  amount?: number;
}

/** Returns the function that ends the fault. */
export function beginSiteFault(sites: Sites, { kind, sites: victims, amount = 0 }: SiteFault): () => void {
  const ends =
    kind === 'cut' ? [cutBetween(sites, victims)] : victims.map((site) => begin(sites, kind, { site, amount }));
  return () => {
    for (const end of ends) end();
  };
}

function begin(sites: Sites, kind: SiteFaultKind, { site, amount }: { site: Site; amount: number }): () => void {
  const { cluster } = site;
  if (kind === 'isolate') return cutWays(sites, sites.placesOf(site), sites.placesBeyond(site));
  if (kind === 'slow-link') {
    sites.setQuality(site, { ...sites.quality, minMs: sites.quality.minMs + amount });
    return () => sites.setQuality(site);
  }
  for (const { name } of cluster.nodes) cluster.crash(name, kind === 'power' ? 'power' : 'process');
  return () => {
    for (const { name } of cluster.nodes) cluster.start(name);
  };
}

const cutBetween = (sites: Sites, [one, other]: readonly Site[]): (() => void) =>
  one === undefined || other === undefined
    ? () => undefined
    : cutWays(sites, sites.placesOf(one), sites.placesOf(other));

function cutWays({ network }: Sites, near: readonly string[], far: readonly string[]): () => void {
  const ways = near.flatMap((a) => far.map((b) => [a, b] as const));
  for (const [a, b] of ways) network.partition(a, b);
  return () => {
    for (const [a, b] of ways) network.heal(a, b);
  };
}

export const leaderOf = ({ cluster }: Site): SimNode | undefined =>
  cluster.nodes.find(({ process }) => process?.stage === 'running' && process.node.inspect()?.raft.role === 'leader');

/** Another node leads the cluster after this, if it has one. Undefined: there is no leader now. */
export function beginLeaderFault(site: Site, kind: 'kill' | 'power' | 'pause' | 'isolate'): (() => void) | undefined {
  const leader = leaderOf(site);
  return leader && beginNodeFault(site.cluster, kind, leader);
}
