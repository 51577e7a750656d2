/**
 * Runs a federation with its workloads from a seed. Sites are cut off, slowed down, lost and restored, and clusters
 * lose their leaders, while users keep changing and scaling the workloads. After each site fault, the federation must
 * fully recover.
 * Read next: sites.ts (the clusters), rules.ts (what is checked after every event), planted-bugs.ts (what the checks
 * must find).
 */
import type { RunCheckCounts } from '../run-checks.ts';
import { FEDERATION_TIMES } from '#src/federation/settings.ts';
import { usesShippedValues } from '../shipped.ts';
import { FaultScheduler } from '../engine.ts';
import type { FaultProfile } from '../faults.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import type { LinkLatency } from '../connection.ts';
import type { SimViolation } from '../history.ts';
import { describeSimNodes } from '../node.ts';
import { createPrng, type Prng } from '../random.ts';
import { PLANTED_SITE_BUGS, type PlantedSiteBug, plantSiteBug, SITE_BUG_VIOLATION_KINDS } from './planted-bugs.ts';
import { FederationInvariantChecks } from './rules.ts';
import { SimFederationUsers, SITE_WORKLOAD_NAMES } from './users.ts';
import { beginLeaderFault, beginSiteFault, leaderNodeOfSite, type SiteFaultKind } from './site-faults.ts';
import { type SimSite, SimSites } from './sites.ts';

const NAMES = ['amsterdam', 'berlin', 'cairo'];
/** The latency of the wide-area links between sites. */
const WIDE: LinkLatency = { minMs: 10, jitterMs: 10, slowChance: 0.01, slowMs: 100 };
const SLOW_MS_MAX = 400;
/** The time within which all requested workloads must run, at the start and after each fault. */
const WHOLE_MS = 30_000;
const POLL_MS = 100;
/**
 * The time allowed for the per-event checks to detect a planted bug. A bug that they miss must be detected by the final
 * check.
 */
const SHOWN_MS = 3000;
/**
 * The time allowed for a takeover. It is longer than failure detection plus the election after which the other clusters
 * take over.
 */
const TAKEN_OVER_MS = 20_000;
const LEADER_EVERY_MS = 6000;
const LEADER_LASTS_MS = 2500;

export interface MultiSiteSimOptions {
  seed: number;
  profile?: FaultProfile;
  /** The number of nodes in each cluster; by default it is drawn from the seed. */
  nodes?: number | undefined;
  /** The number of site faults, which are injected one after another. */
  rounds?: number;
  mutations?: readonly ReplicaPlantedBug[];
  mistake?: PlantedSiteBug | undefined;
  federationKinds: readonly KubeObject[];
  settle: () => Promise<void>;
}

export interface MultiSiteSimResult {
  seed: number;
  virtualMs: number;
  events: number;
  /** The number of acknowledged changes. */
  edits: number;
  leaderChanges: number;
  faultsByKind: Record<string, number>;
  violations: SimViolation[];
  applied: RunCheckCounts;
  models: string[];
  traceHash: string;
  /** The human-readable account of the run. */
  story: string[];
  /** For a run with violations: the state of every node and the end of its log. */
  details: string;
}

/** The parameters that are drawn from the seed. */
interface Drawn {
  nodes: number[];
  graceMs: number;
  home: number;
  placement: object;
  replicas: Record<(typeof SITE_WORKLOAD_NAMES)[number], number>;
}

function draw(prng: Prng, nodes: number | undefined): Drawn {
  const preference = prng.below(3);
  const placements = [
    { replicaDivisionPreference: 'Weighted', weightPreference: { dynamicWeight: 'AvailableReplicas' } },
    { replicaDivisionPreference: 'Weighted' },
    { replicaDivisionPreference: 'Aggregated' },
  ];
  // Only one cluster gets three nodes: single-node clusters run faster, but only larger ones change their leader.
  const large = prng.below(NAMES.length);
  return {
    nodes: NAMES.map((_name, at) => nodes ?? (at === large ? 3 : 1)),
    graceMs: 3000 + prng.below(5000),
    home: prng.below(NAMES.length),
    placement: { replicaScheduling: { replicaSchedulingType: 'Divided', ...placements[preference] } },
    replicas: { web: 3 + prng.below(4), db: 2 + prng.below(3) },
  };
}

export async function runMultiSiteSimulation(options: MultiSiteSimOptions): Promise<MultiSiteSimResult> {
  const run = new MultiSiteSimRun(options);
  await run.play();
  return run.result();
}

export class MultiSiteSimRun {
  readonly #options: MultiSiteSimOptions;
  readonly #sites: SimSites;
  readonly #prng: Prng;
  readonly #shop: SimFederationUsers;
  readonly #rules: FederationInvariantChecks;
  readonly #graceMs: number;
  readonly #faults: Record<string, number> = {};
  readonly #leaderFaults: FaultScheduler<LeaderFault>;
  /** Sites whose machines are all down. */
  readonly #down = new Set<SimSite>();
  /** True while waiting for something with a time limit, so that no further faults delay it. */
  #isWaiting = false;
  #events = 0;

  constructor(options: MultiSiteSimOptions) {
    this.#options = options;
    const { seed, settle, federationKinds, mutations = [], nodes } = options;
    const { home, placement, replicas, ...drawn } = draw(createPrng(seed, 'knobs'), nodes);
    const graceMs = usesShippedValues(seed) ? FEDERATION_TIMES.clusterGraceMs : drawn.graceMs;
    const sites = NAMES.map((name, at) => ({ name, nodes: drawn.nodes[at]! }));
    const times = { clusterGraceMs: graceMs };
    this.#graceMs = graceMs;
    this.#sites = new SimSites({ seed, sites, times, settle, federationKinds, mutations, quality: WIDE });
    this.#prng = this.#sites.prng.fork('faults');
    this.#shop = new SimFederationUsers({ sites: this.#sites, placement, replicas, home: this.#sites.all[home]! });
    this.#rules = new FederationInvariantChecks({ sites: this.#sites, shop: this.#shop });
    this.#leaderFaults = this.#faultsOfLeaders();
    this.#sites.story.tell(
      `${sites.map(({ name, nodes: count }) => `${name} has ${count}`).join(', ')} nodes; a silent cluster is lost after ${graceMs} ms`,
    );
  }

  async play(): Promise<void> {
    const { profile = 'flaky', rounds = 2, mistake } = this.#options;
    await this.#sites.play(async () => {
      await this.#begin();
      if (mistake !== undefined) this.#plant(mistake);
      this.#shop.start();
      if (profile !== 'calm') this.#leaderFaults.start();
      for (let round = 0; round < rounds; round += 1) await this.#round(profile);
    });
    this.#leaderFaults.stop();
    this.#shop.stop();
  }

  /** Forms the federation and creates the users' workloads. */
  async #begin(): Promise<void> {
    await this.#sites.form();
    this.#sites.watch(() => (this.#events += 1));
    this.#rules.begin();
    this.#sites.story.tell('the federation is formed');
    void this.#shop.found();
    await this.#whole('after the beginning');
    this.#rules.founded();
  }

  /** Plants a bug and returns a function that removes it. */
  #plant(mistake: PlantedSiteBug): () => void {
    this.#sites.story.tell(`planted mistake: ${PLANTED_SITE_BUGS[mistake]}`);
    return plantSiteBug(mistake, { sites: this.#sites, shop: this.#shop });
  }

  /**
   * Plants a bug and lets the simulated users work until it is detected or everything has converged. Returns the
   * violations, and repairs the damage.
   */
  async violationsOf(mistake: PlantedSiteBug): Promise<SimViolation[]> {
    const end = this.#plant(mistake);
    void this.#shop.editCopy('web');
    const { violations } = this.#sites;
    const isFound = (): boolean => violations.some(({ kind }) => kind === SITE_BUG_VIOLATION_KINDS[mistake]);
    if (!(await this.#sites.until(isFound, SHOWN_MS)))
      await this.#sites.play(() => this.#whole(`after the mistake ${mistake}`));
    const found = [...violations];
    end();
    // Wait until the bug's last writes have reached the clusters.
    await this.#sites.until(() => false, SHOWN_MS);
    this.#shop.edits.length = 0;
    this.#rules.forget();
    await this.#sites.play(() => this.#whole('after the end of a mistake'));
    return found;
  }

  result(): MultiSiteSimResult {
    const { violations } = this.#sites;
    const leaderFaults = Object.entries(this.#leaderFaults.byKind).map(([kind, count]) => [`leader-${kind}`, count]);
    const clusters = this.#sites.all.map(({ cluster }) => cluster);
    return {
      seed: this.#options.seed,
      virtualMs: Math.round(this.#sites.world.nowMs()),
      events: this.#events,
      edits: this.#shop.edits.length,
      leaderChanges: clusters.reduce((sum, { leaders }) => sum + leaders.size - 1, 0),
      faultsByKind: { ...this.#faults, ...(Object.fromEntries(leaderFaults) as Record<string, number>) },
      violations,
      applied: this.#sites.applied,
      models: [...new Set(clusters.flatMap(({ models }) => [...models]))],
      traceHash: this.#sites.trace.digest(),
      story: this.#sites.story.lines,
      details: violations.length === 0 ? '' : clusters.map(({ nodes }) => describeSimNodes(nodes)).join('\n'),
    };
  }

  /** Injects one site fault and waits for the site to recover. */
  async #round(profile: FaultProfile): Promise<void> {
    const site = this.#sites.all[this.#prng.below(NAMES.length)]!;
    const kind = KINDS[this.#prng.below(KINDS.length)]!;
    const isLong = this.#prng.chance(0.7);
    const amount = 1 + this.#prng.below(SLOW_MS_MAX);
    const shortMs = 500 + this.#prng.below(this.#graceMs);
    if (profile !== 'calm') {
      const isLost = kind !== 'slow-link';
      this.#faults[kind] = (this.#faults[kind] ?? 0) + 1;
      this.#sites.trace.text(`${kind} ${site.name}`);
      this.#sites.story.tell(`── ${describeFault(kind, site, amount)} ──`);
      if (isLost) this.#rules.disturbed(site);
      if (kind === 'power' || kind === 'kill') this.#down.add(site);
      const end = beginSiteFault(this.#sites, { kind, site, amount });
      await this.#sites.pass(shortMs);
      if (isLost && isLong) await this.#takenOver(site);
      this.#sites.story.tell(`── ${site.name} is back ──`);
      this.#down.delete(site);
      end();
      this.#rules.returned(site);
    }
    // Users keep working while the site comes back.
    await this.#sites.pass(this.#graceMs);
    this.#shop.stop();
    await this.#whole(`after ${kind} of ${site.name}`);
    this.#shop.start();
  }

  /** Waits for `isDone`. Returns false if it did not become true in time. */
  async #waited(isDone: () => boolean, withinMs: number): Promise<boolean> {
    this.#isWaiting = true;
    const isInTime = await this.#sites.pass(withinMs, isDone);
    this.#isWaiting = false;
    return isInTime;
  }

  /** Waits until the other clusters run all the desired replicas. */
  async #takenOver(site: SimSite): Promise<void> {
    const isDone = (): boolean =>
      SITE_WORKLOAD_NAMES.every((name) => this.#rules.answering(name) >= (this.#shop.inForce(name) ?? Infinity));
    if (await this.#waited(isDone, this.#graceMs + TAKEN_OVER_MS)) return;
    const missing = SITE_WORKLOAD_NAMES.map(
      (name) => `${this.#rules.answering(name)} of ${this.#shop.inForce(name)} ${name}`,
    );
    const message = `the others did not take over from ${site.name}: ${missing.join(', ')}`;
    this.#sites.report({ kind: 'liveness', message });
  }

  async #whole(when: string): Promise<void> {
    let lookMs = 0;
    const isWhole = (): boolean => {
      // The full comparison is too slow to run after every event.
      if (this.#sites.world.nowMs() < lookMs) return false;
      lookMs = this.#sites.world.nowMs() + POLL_MS;
      return this.#shop.isIdle() && this.#shop.missing().length + this.#rules.unsettled().length === 0;
    };
    if (await this.#waited(isWhole, WHOLE_MS)) return;
    const lost = this.#shop.missing();
    const why = [...lost, ...this.#rules.unsettled()].slice(0, 4).join('; ') || 'a request has no answer';
    const message = `${WHOLE_MS / 1000} s ${when} not all is as it was asked for: ${why}`;
    this.#sites.report({ kind: lost.length > 0 ? 'lost' : 'liveness', message });
  }

  /**
   * Creates the faults that hit cluster leaders. Containers survive these faults, so the number of replicas must not
   * fall.
   */
  #faultsOfLeaders(): FaultScheduler<LeaderFault> {
    const { world, all, story, prng: ofSites } = this.#sites;
    const prng = ofSites.fork('leaders');
    const everyMs = this.#options.profile === 'hostile' ? LEADER_EVERY_MS / 3 : LEADER_EVERY_MS;
    return new FaultScheduler(world, {
      waitMs: () => prng.below(everyMs),
      draw: (atMs) => {
        const site = all[prng.below(NAMES.length)]!;
        const kind = LEADER_FAULTS[prng.below(LEADER_FAULTS.length)]!;
        const lastsMs = prng.below(LEADER_LASTS_MS);
        const isPossible = !this.#isWaiting && leaderNodeOfSite(site) !== undefined;
        return isPossible ? { atMs, kind, site, lastsMs } : undefined;
      },
      begin: ({ kind, site, lastsMs }) => {
        const end = beginLeaderFault(site, kind);
        story.tell(`the leader of ${site.name}: ${kind}, for ${lastsMs} ms`);
        // A site without power starts all its nodes when it comes back.
        return () => (kind === 'kill' && this.#down.has(site) ? undefined : end?.());
      },
    });
  }
}

const KINDS = ['isolate', 'isolate', 'power', 'kill', 'slow-link'] as const satisfies SiteFaultKind[];
const LEADER_FAULTS = ['kill', 'pause', 'isolate'] as const;
interface LeaderFault {
  atMs: number;
  kind: (typeof LEADER_FAULTS)[number];
  site: SimSite;
  lastsMs: number;
}

function describeFault(kind: (typeof KINDS)[number], { name }: SimSite, amount: number): string {
  if (kind === 'isolate') return `${name} is cut off from all others`;
  if (kind === 'slow-link') return `all links of ${name} are slower by ${amount} ms`;
  return kind === 'power' ? `the power of ${name} goes` : `all processes of ${name} end`;
}
