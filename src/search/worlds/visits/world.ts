/**
 * A simulation of website monitoring (`--world visits`; a visit is a synthetic request): hours in the life of a few
 * sites, with and without visitors. They break and heal, through elections, drains, rollouts and lost nodes, while the
 * real health evaluation decides which notifications a person gets.
 * Read next: checks.ts (the guarantees), servers.ts (what is real and what is a model), applications.ts,
 * planted-bugs.ts.
 */
import {
  booleanValidator,
  enumValidator,
  integerRangeValidator,
  listValidator,
  objectValidator,
  optionalValidator,
} from '#src/base/validators.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import {
  assertGuarantee,
  createModelBasedWorld,
  type ModelBasedTestSetup,
  type ModelBasedTestStep,
  modelBasedCaseSchema,
  type ModelTestedComponent,
  pickWithPrng,
} from '#src/search/modelled.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import {
  shapeOfSimSite,
  SIM_SITE_PASSWORD,
  SIM_SITE_SERVERS,
  SIM_SITE_SHAPES,
  SimApplications,
  simSiteHasVisitors,
  type SimSiteSpec,
} from './applications.ts';
import { SimVisitChecks } from './checks.ts';
import { PLANTED_VISITS_BUGS, type PlantedVisitsBug, type PlantedVisitsBugName } from './planted-bugs.ts';
import { SimSiteServers } from './servers.ts';

const WEIGHTS = {
  moment: 12,
  wait: 16,
  err: 3,
  hang: 3,
  mend: 6,
  crawl: 3,
  'roll-out': 4,
  'roll-out-slowly': 2,
  'roll-out-broken': 2,
  'come-and-go': 2,
  elect: 3,
  'keep-electing': 2,
  'restart-server': 2,
  drain: 2,
  'stop-node': 3,
  'return-node': 4,
  stall: 2,
  refuse: 2,
  'spoil-pod': 3,
  scan: 2,
};
type Kind = keyof typeof WEIGHTS;

interface VisitsSizes {
  sites: SimSiteSpec[];
}

const TICK_MS = 5000;
const MINUTE_MS = 60_000;
/** Long enough for a site that has come and gone to get its all-clear, which takes 15 delays. */
const HEALING_MS = 45 * MINUTE_MS;
const SHAPES = Object.keys(SIM_SITE_SHAPES) as (keyof typeof SIM_SITE_SHAPES)[];
/** A crawler that comes more often is a visitor who keeps failing. */
const CRAWL_PAUSE_MS = 10 * MINUTE_MS;

export const VISITS_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, {
  sites: listValidator(
    objectValidator({
      replicas: integerRangeValidator(1, 3),
      isRecreated: booleanValidator,
      hasVisitors: booleanValidator,
      isGuarded: booleanValidator,
      shape: optionalValidator(enumValidator(SHAPES)),
    }),
    { min: 1, max: 9 },
  ),
});

export const createVisitsSimWorld = (
  createHost: () => SimHost & { close(): void },
  mutation?: PlantedVisitsBugName,
): SearchableSimWorld<ModelBasedTestSetup<VisitsSizes>, ModelBasedTestStep<Kind>> =>
  createModelBasedWorld<Kind, VisitsSizes>({
    name: 'visits',
    marks: [],
    weights: WEIGHTS,
    stepsPerWalk: 30,
    drawSizes: (prng) => ({
      sites: Array.from({ length: 1 + prng.below(2) }, () => ({
        replicas: 1 + prng.below(3),
        isRecreated: prng.chance(0.4),
        hasVisitors: prng.chance(0.5),
        isGuarded: prng.chance(0.2),
        shape: pickWithPrng(SHAPES, prng),
      })),
    }),
    describe: ({ sites }) => `3 servers; ${sites.map(describeSite).join('; ')}`,
    open: (setup) => new SiteLife(setup, createHost(), mutation ? PLANTED_VISITS_BUGS[mutation] : {}),
  });

const describeSite = (
  { shape = 'shop', replicas, isRecreated, hasVisitors, isGuarded }: SimSiteSpec,
  at: number,
): string =>
  `site-${at + 1} (${shape}) with ${replicas} Pods${isRecreated ? ', recreated' : ''}, ${isGuarded ? 'private' : hasVisitors ? 'with visitors' : 'without visitors'}`;

class SiteLife extends SynchronousSimRunner implements ModelTestedComponent<Kind> {
  readonly world = createSimWorld();
  readonly close: () => void;
  readonly #model: SimApplications;
  readonly #servers: SimSiteServers;
  readonly #checks: SimVisitChecks;
  readonly #nowMs = (): number => this.world.epochMs + this.world.nowMs();
  #ticks = 0;
  #electsUntilMs = 0;
  #crawledMs = 0;
  #headlines: string[] = [];

  constructor({ sites }: VisitsSizes, host: SimHost & { close(): void }, bug: PlantedVisitsBug) {
    super(host);
    this.close = () => host.close();
    this.#model = new SimApplications(sites, this.#nowMs);
    this.#checks = new SimVisitChecks(this.#model, this.#nowMs);
    this.#servers = new SimSiteServers({
      world: this.world,
      model: this.#model,
      bug,
      receive: (text) => this.#checks.receive(text),
    });
    for (const name of SIM_SITE_SERVERS) this.#servers.start(name);
  }

  protected check(): void {
    // The guarantees are checked at each tick.
  }

  async perform(kind: Kind | 'heal', prng: Prng): Promise<string> {
    if (this.#ticks === 0) await this.#live(MINUTE_MS);
    const did = await this.#act(kind, prng);
    await this.#live(TICK_MS);
    return [did, ...this.#headlines.splice(0)].join('\n        ');
  }

  /** Lets time pass, with the controllers, the visitors and the elections. */
  async #live(ms: number): Promise<void> {
    const servers = this.#servers;
    for (let passed = 0; passed < ms; passed += TICK_MS) {
      this.#ticks += 1;
      this.#model.reconcile();
      servers.followEndpoints();
      const isElecting = this.#nowMs() < this.#electsUntilMs && this.#ticks % 5 === 0;
      if (isElecting || !servers.running.includes(servers.leader ?? '')) this.#elect();
      for (const site of this.#model.sites.filter(simSiteHasVisitors)) {
        const { wanted } = shapeOfSimSite(site);
        servers.request(site, wanted[this.#ticks % wanted.length]!);
        if (this.#model.servedShare(site) === 1) site.servedMs += TICK_MS;
      }
      this.#headlines.push(...this.#checks.check());
      await this.until(() => false, TICK_MS);
      assertGuarantee(this.violations.length === 0, 'No crash', () => this.violations[0]?.message ?? '');
      this.#headlines.push(...this.#checks.check());
    }
  }

  #elect(): string {
    const { running, leader = '' } = this.#servers;
    const next = running[(running.indexOf(leader) + 1) % running.length]!;
    this.#servers.elect(next);
    return `${next} leads`;
  }

  async #act(kind: Kind | 'heal', prng: Prng): Promise<string> {
    if (kind === 'heal') return await this.#heal();
    if (kind === 'moment' || kind === 'wait') {
      const ms = kind === 'wait' ? (2 + prng.below(6)) * MINUTE_MS : (1 + prng.below(20)) * TICK_MS;
      await this.#live(ms);
      return `${ms / 1000} s pass`;
    }
    return this.#actOnNodes(kind, prng) ?? this.#actOnSite(kind, prng);
  }

  #actOnSite(kind: Kind, prng: Prng): string {
    const site = pickWithPrng(this.#model.sites, prng);
    if (kind === 'scan') {
      for (let count = 0; count < 30; count += 1) this.#servers.request(site, `/backup-${count}.zip`, 404);
      return `a scanner asks ${site.host} for pages that it does not have`;
    }
    if (kind === 'spoil-pod') {
      const pod = pickWithPrng(site.pods, prng);
      pod.isBad = true;
      return `Pod ${pod.name} errs`;
    }
    if (kind === 'crawl') {
      if (this.#nowMs() - this.#crawledMs < CRAWL_PAUSE_MS) return 'the crawler rests';
      this.#crawledMs = this.#nowMs();
      for (let count = 3 + prng.below(12); count > 0; count -= 1)
        this.#servers.request(site, `/feed/${SIM_SITE_PASSWORD}`, 500);
      return `a crawler asks ${site.host} for a broken page`;
    }
    if (kind === 'come-and-go') {
      site.hasVisitors = !site.hasVisitors;
      return `the visitors of ${site.host} ${site.hasVisitors ? 'come' : 'stay away'}`;
    }
    if (kind === 'err' || kind === 'hang' || kind === 'stall' || kind === 'refuse' || kind === 'mend') {
      site.illness = kind === 'mend' ? undefined : `${kind}s`;
      return `the program of ${site.host} ${site.illness ?? 'works'}`;
    }
    const startMs = kind === 'roll-out-slowly' ? pickWithPrng([150_000, 400_000], prng) : 5000;
    const cannotStart = kind === 'roll-out-broken';
    this.#model.rollOut(site, { startMs, cannotStart });
    return `${site.host} gets a version that ${cannotStart ? 'cannot start' : `starts in ${startMs / 1000} s`}`;
  }

  /** Only one node at a time is away, so that the others keep their majority. */
  #actOnNodes(kind: Kind, prng: Prng): string | undefined {
    const { nodes } = this.#model;
    const node = nodes.find((one) => one.isCordoned || one.downSinceMs !== undefined) ?? pickWithPrng(nodes, prng);
    if (kind === 'elect') return this.#elect();
    if (kind === 'keep-electing') {
      this.#electsUntilMs = this.#nowMs() + 10 * MINUTE_MS;
      return 'there is an election every 25 s for ten minutes';
    }
    if (kind === 'restart-server') {
      const name = pickWithPrng(this.#servers.running, prng);
      this.#servers.kill(name);
      this.#servers.start(name);
      if (name === this.#servers.leader) this.#elect();
      return `the processes of ${name} restart`;
    }
    if (kind === 'drain' && node.downSinceMs === undefined) node.isCordoned = true;
    else if (kind === 'stop-node') {
      node.downSinceMs ??= this.#nowMs();
      this.#servers.kill(node.name);
    } else if (kind === 'return-node') this.#returnNodes();
    else if (kind !== 'drain') return undefined;
    return `${node.name} is ${node.downSinceMs === undefined ? 'up' : 'down'}${node.isCordoned ? ', and drained' : ''}`;
  }

  #returnNodes(): void {
    for (const node of this.#model.nodes) {
      if (node.downSinceMs !== undefined) this.#servers.start(node.name);
      this.#model.startNode(node);
      node.isCordoned = false;
    }
  }

  async #heal(): Promise<string> {
    this.#returnNodes();
    for (const site of this.#model.sites) {
      site.illness = undefined;
      // What only visitors have shown, only they can end.
      site.hasVisitors ||= shapeOfSimSite(site).home !== undefined;
      this.#model.rollOut(site, { startMs: 5000, cannotStart: false });
    }
    for (let ms = 0; ms < HEALING_MS && (ms < 5 * MINUTE_MS || this.#checks.hasOpen); ms += MINUTE_MS)
      await this.#live(MINUTE_MS);
    this.#checks.requireAllResolved();
    return 'everything works again';
  }
}
