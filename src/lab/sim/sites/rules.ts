/**
 * What must hold in a federation with workloads, whatever happens to its sites. Checked after every event:
 *
 *   - no identity of a StatefulSet runs twice
 *   - once all wanted replicas answer, there are never fewer, until the next fault or the next scaling; sites that return change nothing
 *   - a placement that was decided stays until its object goes, and the ordinals that it has given stay with their clusters
 */
import { OBJECTS, PLACEMENTS, recordsIn } from '#src/federation/shared-records.ts';
import type { PlacementRecord } from '#src/federation/workloads/records.ts';
import type { SimRuntimeHost } from '../runtime-host.ts';
import { sharedKeyOf, type Shop, type Workload, WORKLOADS } from './shop.ts';
import type { Site, Sites } from './sites.ts';
import { tellCounts } from './story.ts';

/** Numbers that change again within this time are reported once. */
const CALM_MS = 400;

export class SiteRules {
  readonly running: Running;
  readonly #sites: Sites;
  readonly #shop: Shop;
  /** The wanted number that has run in its places, by workload. It may not fall. */
  readonly #reached = new Map<Workload, number>();
  readonly #placements = new Map<string, PlacementRecord>();
  #revision = -1;
  #isFounded = false;
  #reported = '';
  #changed = { text: '', atMs: 0 };

  constructor({ sites, shop }: { sites: Sites; shop: Shop }) {
    this.#sites = sites;
    this.#shop = shop;
    this.running = new Running(sites);
  }

  /** The federation is formed. */
  begin(): void {
    this.#sites.watch(() => this.#look());
  }

  /** Everything has run once in the places that were found for it. */
  founded(): void {
    this.#isFounded = true;
  }

  /** Forgets what was found, and all that was reached. */
  forget(): void {
    this.#sites.violations.length = 0;
    this.#reached.clear();
    this.#placements.clear();
    this.#revision = -1;
  }

  /** What runs or is shown otherwise than users have asked for; it may still become so. */
  unsettled(): string[] {
    const numbers = WORKLOADS.flatMap((name) => {
      const counts = this.running.counts(name);
      const all = counts.reduce((sum, [, count]) => sum + count, 0);
      const wanted = this.#shop.wanted[name];
      return all === wanted ? [] : [`${all} replicas of ${name} run instead of ${wanted} (${tellCounts(counts)})`];
    });
    return [...numbers, ...this.#unshown()];
  }

  /** What users see of placements at home: the same as the clusters have agreed on. */
  #unshown(): string[] {
    return WORKLOADS.flatMap((name) => {
      const placement = this.#placements.get(sharedKeyOf(name));
      const shown = this.#shop.bindingOf(name);
      const clusters = Object.entries(placement?.shares ?? {}).map(
        ([cluster, { replicas }]) => `${cluster} ${replicas}`,
      );
      return placement !== undefined && clusters.join(', ') === shown
        ? []
        : [`the ResourceBinding of ${name} shows ${shown}, and ${clusters.join(', ')} is placed`];
    });
  }

  /** A fault begins: what runs may become less by itself. `lost`: nobody reaches this site until `returned`. */
  disturbed(lost?: Site): void {
    this.#reached.clear();
    if (lost !== undefined) this.#sites.lost.add(lost);
  }

  returned(site: Site): void {
    this.#sites.lost.delete(site);
  }

  /** How many replicas answer, of sites that are reached. */
  answering(workload: Workload): number {
    return this.#sites.all.reduce(
      (sum, site) => sum + (this.#sites.lost.has(site) ? 0 : this.running.podsOf(site, workload).length),
      0,
    );
  }

  #look(): void {
    this.running.look();
    this.#checkIdentities();
    this.#checkPlacements();
    if (this.#isFounded) for (const workload of WORKLOADS) this.#checkNumber(workload);
    this.#report();
  }

  #checkIdentities(): void {
    const seen = new Map<string, string>();
    for (const site of this.#sites.all) {
      for (const pod of this.running.podsOf(site, 'db')) {
        const other = seen.get(pod);
        if (other !== undefined)
          this.#sites.report({ kind: 'doubled', message: `${pod} runs in ${other} and in ${site.name}` });
        seen.set(pod, site.name);
      }
    }
  }

  #checkNumber(workload: Workload): void {
    const wanted = Math.min(this.#shop.wanted[workload], this.#shop.inForce(workload) ?? 0);
    const answering = this.answering(workload);
    const least = Math.min(wanted, this.#reached.get(workload) ?? 0);
    if (answering < least) {
      const counts = tellCounts(this.running.counts(workload));
      const message = `${answering} replicas of ${workload} answer, and ${least} are wanted and were there (${counts})`;
      this.#sites.report({ kind: 'lost', message });
    }
    this.#reached.set(workload, this.#isInPlace(workload, wanted) ? wanted : Math.min(answering, least));
  }

  /** All replicas run where they are placed. More may run elsewhere for a moment. */
  #isInPlace(workload: Workload, wanted: number): boolean {
    const shares = Object.entries(this.#placements.get(sharedKeyOf(workload))?.shares ?? {});
    const isThere = ([name, { replicas }]: (typeof shares)[number]): boolean => {
      const site = this.#sites.all.find((one) => one.name === name)!;
      return !this.#sites.lost.has(site) && this.running.podsOf(site, workload).length >= replicas;
    };
    return shares.reduce((sum, [, { replicas }]) => sum + replicas, 0) >= wanted && shares.every(isThere);
  }

  #checkPlacements(): void {
    const { shared } = this.#sites;
    if (shared.revision === this.#revision) return;
    this.#revision = shared.revision;
    const placements = recordsIn<PlacementRecord>(shared, PLACEMENTS);
    for (const [key, before] of this.#placements) {
      const now = placements.get(key);
      if (now === undefined && shared.get(OBJECTS + key) === undefined) this.#placements.delete(key);
      else if (now === undefined)
        this.#sites.report({
          kind: 'lost',
          message: `the placement of ${key} is gone: ${JSON.stringify(before.shares)}`,
        });
      else this.#compare(key, before, now);
    }
    for (const [key, now] of placements) {
      const before = this.#placements.get(key);
      this.#placements.set(key, now);
      if (JSON.stringify(before?.shares) !== JSON.stringify(now.shares)) this.#sites.story.tell(placed(key, now));
    }
  }

  #compare(key: string, before: PlacementRecord, now: PlacementRecord): void {
    if (now.uid !== before.uid) return;
    if (now.generation < before.generation) {
      const message = `the placement of ${key} is that of generation ${now.generation} again, after ${before.generation}`;
      this.#sites.report({ kind: 'lost', message });
    }
    for (const [cluster, ordinal] of Object.entries(before.ordinals ?? {}))
      if (now.ordinals?.[cluster] !== ordinal)
        this.#sites.report({
          kind: 'lost',
          message: `${cluster} had the ordinals of ${key} from ${ordinal} on, and has them no more`,
        });
  }

  /** The numbers of replicas, when they have settled. */
  #report(): void {
    const text = WORKLOADS.map((name) => `${name}: ${tellCounts(this.running.counts(name))}`).join('; ');
    const nowMs = this.#sites.world.nowMs();
    if (text !== this.#changed.text) this.#changed = { text, atMs: nowMs };
    if (text === this.#reported || nowMs < this.#changed.atMs + CALM_MS) return;
    this.#reported = text;
    this.#sites.story.tell(`there run ${text}`);
  }
}

function placed(key: string, { shares, lost, reason }: PlacementRecord): string {
  const counts = (of: PlacementRecord['shares']): string =>
    tellCounts(Object.entries(of).map(([name, { replicas }]) => [name, replicas] as const));
  const missing = lost === undefined ? '' : `; lost: ${counts(lost)}`;
  return `${key} is placed: ${reason === 'Success' ? counts(shares) : reason}${missing}`;
}

/** The containers that run in each site, by the names of their Pods: what a user gets, whatever any store says. */
class Running {
  readonly #sites: Sites;
  /** The names of Pods by their uid, on each engine. */
  readonly #names = new Map<SimRuntimeHost, Map<string, string>>();
  #pods: ReadonlyMap<Site, string[]> = new Map();

  constructor(sites: Sites) {
    this.#sites = sites;
  }

  /** Looks at all engines. What the other functions say is from the last look, since they are called after every event. */
  look(): void {
    this.#pods = new Map(this.#sites.all.map((site) => [site, this.#podsIn(site)]));
  }

  /** The Pods of this workload that run in a site; each once. */
  podsOf(site: Site, workload: string): string[] {
    return (this.#pods.get(site) ?? []).filter((name) => name.startsWith(`${workload}-`));
  }

  /** How many run in each site. */
  counts(workload: string): [string, number][] {
    return this.#sites.all.map((site) => [site.name, this.podsOf(site, workload).length]);
  }

  #podsIn({ cluster }: Site): string[] {
    const found: string[] = [];
    for (const { engine } of cluster.nodes)
      for (const { state } of engine.containers.values())
        if (state.state === 'running') found.push(this.#nameOf(engine, state.podUid));
    return found;
  }

  #nameOf(engine: SimRuntimeHost, uid: string): string {
    let names = this.#names.get(engine);
    if (names === undefined) this.#names.set(engine, (names = new Map()));
    let name = names.get(uid);
    if (name === undefined) {
      name = engine.sandboxSpecs.findLast(({ podUid }) => podUid === uid)?.podName ?? '';
      names.set(uid, name);
    }
    return name;
  }
}
