/**
 * The invariants of a federation with workloads, whatever happens to its sites. They are checked after every event:
 *
 * - No StatefulSet identity runs twice.
 * - Once all desired replicas are reachable, their number does not fall until the next fault or scaling. Sites that
 *   return change nothing. Replicas that a smaller share of the last five seconds may still remove do not count as reached.
 * - A placement remains until its object is deleted, and the ordinals that it has assigned stay with their clusters.
 */
import {
  FEDERATION_OBJECTS_PREFIX,
  FEDERATION_PLACEMENTS_PREFIX,
  readFederationRecords,
} from '#src/federation/shared-records.ts';
import type { ClusterPlacementRecord } from '#src/federation/workloads/records.ts';
import { countRunCheck } from '../run-checks.ts';
import type { SimRuntimeHost } from '../runtime-host.ts';
import {
  federationKeyOfWorkload,
  type SimFederationUsers,
  SITE_WORKLOAD_NAMES,
  type SiteWorkloadName,
} from './users.ts';
import type { SimSite, SimSites } from './sites.ts';
import { formatSiteCounts } from './story.ts';

/** Replica counts that change again within this time are reported only once. */
const CALM_MS = 400;
/** A site that has not carried out a smaller share within this time is taken to have skipped it for a later one. */
const SHRINK_MS = 5000;

export class FederationInvariantChecks {
  readonly running: Running;
  readonly #sites: SimSites;
  readonly #shop: SimFederationUsers;
  /**
   * For each workload, the desired replica count that has been reached in the placed clusters. The running count must
   * not fall below it.
   */
  readonly #reached = new Map<SiteWorkloadName, number>();
  readonly #placements = new Map<string, ClusterPlacementRecord>();
  /** Smaller shares that a site may still carry out, even if a later placement has raised them again. */
  #shrinking: { workload: SiteWorkloadName; site: SimSite; replicas: number; untilMs: number }[] = [];
  #revision = -1;
  #isFounded = false;
  #reported = '';
  #changed = { text: '', atMs: 0 };

  constructor({ sites, shop }: { sites: SimSites; shop: SimFederationUsers }) {
    this.#sites = sites;
    this.#shop = shop;
    this.running = new Running(sites);
  }

  /** Starts checking. Call this once the federation is formed. */
  begin(): void {
    this.#sites.watch(() => this.#checkAll());
  }

  /** Records that every workload has run once in the clusters where it was placed. */
  founded(): void {
    this.#isFounded = true;
  }

  /** Clears the violations and the replica counts reached so far. */
  forget(): void {
    this.#sites.violations.length = 0;
    this.#reached.clear();
    this.#placements.clear();
    this.#revision = -1;
  }

  /** Lists what is not yet running or displayed as users requested. It may still converge. */
  unsettled(): string[] {
    const numbers = SITE_WORKLOAD_NAMES.flatMap((name) => {
      const counts = this.running.counts(name);
      const all = counts.reduce((sum, [, count]) => sum + count, 0);
      const wanted = this.#shop.wanted[name];
      return all === wanted
        ? []
        : [`${all} replicas of ${name} run instead of ${wanted} (${formatSiteCounts(counts)})`];
    });
    return [...numbers, ...this.#unshown()];
  }

  /** Lists the ResourceBindings in the owner cluster that differ from the placement agreed by the clusters. */
  #unshown(): string[] {
    return SITE_WORKLOAD_NAMES.flatMap((name) => {
      const placement = this.#placements.get(federationKeyOfWorkload(name));
      const shown = this.#shop.bindingOf(name);
      const clusters = Object.entries(placement?.shares ?? {}).map(
        ([cluster, { replicas }]) => `${cluster} ${replicas}`,
      );
      return placement !== undefined && clusters.join(', ') === shown
        ? []
        : [`the ResourceBinding of ${name} shows ${shown}, and ${clusters.join(', ')} is placed`];
    });
  }

  /**
   * Records the start of a fault, during which replica counts may fall. The site `lost` is unreachable until `returned`
   * is called.
   */
  disturbed(lost?: SimSite): void {
    this.#reached.clear();
    if (lost !== undefined) this.#sites.lost.add(lost);
  }

  returned(site: SimSite): void {
    this.#sites.lost.delete(site);
  }

  /** Returns the number of replicas that run in reachable sites. */
  answering(workload: SiteWorkloadName): number {
    return this.#sites.all.reduce(
      (sum, site) => sum + (this.#sites.lost.has(site) ? 0 : this.running.podsOf(site, workload).length),
      0,
    );
  }

  #checkAll(): void {
    this.running.poll();
    this.#checkIdentities();
    this.#checkPlacements();
    this.#shrinking = this.#shrinking.filter(
      ({ workload, site, replicas, untilMs }) =>
        this.#sites.world.nowMs() < untilMs && this.running.podsOf(site, workload).length > replicas,
    );
    if (this.#isFounded) for (const workload of SITE_WORKLOAD_NAMES) this.#checkNumber(workload);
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

  #checkNumber(workload: SiteWorkloadName): void {
    const wanted = Math.min(this.#shop.wanted[workload], this.#shop.inForce(workload) ?? 0);
    const answering = this.answering(workload);
    const least = Math.min(wanted, this.#reached.get(workload) ?? 0);
    if (least > 0) countRunCheck(this.#sites.applied, 'replicas');
    if (answering < least) {
      const counts = formatSiteCounts(this.running.counts(workload));
      const message = `${answering} replicas of ${workload} answer, and ${least} are wanted and were there (${counts})`;
      this.#sites.report({ kind: 'lost', message });
    }
    this.#reached.set(workload, this.#isInPlace(workload, wanted) ? wanted : Math.min(answering, least));
  }

  /** Returns true if all replicas run where they are placed. Extra replicas may briefly run elsewhere. */
  #isInPlace(workload: SiteWorkloadName, wanted: number): boolean {
    const placement = this.#placements.get(federationKeyOfWorkload(workload));
    const shares = Object.entries(placement?.shares ?? {});
    const isThere = ([name, { replicas }]: (typeof shares)[number]): boolean => {
      const site = this.#sites.all.find((one) => one.name === name)!;
      if (this.#shrinking.some((one) => one.workload === workload && one.site === site && one.replicas < replicas))
        return false;
      // A StatefulSet removes the ordinals beyond its share, whether or not those within it run.
      const start = placement?.ordinals?.[name];
      const isKept = (pod: string): boolean => start === undefined || Number(pod.split('-').at(-1)) < start + replicas;
      return !this.#sites.lost.has(site) && this.running.podsOf(site, workload).filter(isKept).length >= replicas;
    };
    return shares.reduce((sum, [, { replicas }]) => sum + replicas, 0) >= wanted && shares.every(isThere);
  }

  #checkPlacements(): void {
    const { shared } = this.#sites;
    if (shared.revision === this.#revision) return;
    this.#revision = shared.revision;
    const placements = readFederationRecords<ClusterPlacementRecord>(shared, FEDERATION_PLACEMENTS_PREFIX);
    for (const [key, before] of this.#placements) {
      const now = placements.get(key);
      if (now === undefined && shared.get(FEDERATION_OBJECTS_PREFIX + key) === undefined) this.#placements.delete(key);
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

  #compare(key: string, before: ClusterPlacementRecord, now: ClusterPlacementRecord): void {
    if (now.uid !== before.uid) return;
    countRunCheck(this.#sites.applied, 'placements');
    const workload = SITE_WORKLOAD_NAMES.find((name) => federationKeyOfWorkload(name) === key);
    for (const site of this.#sites.all) {
      const replicas = now.shares[site.name]?.replicas ?? 0;
      if (workload !== undefined && replicas < (before.shares[site.name]?.replicas ?? 0))
        this.#shrinking.push({ workload, site, replicas, untilMs: this.#sites.world.nowMs() + SHRINK_MS });
    }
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

  /** Logs the replica counts once they have settled. */
  #report(): void {
    const text = SITE_WORKLOAD_NAMES.map((name) => `${name}: ${formatSiteCounts(this.running.counts(name))}`).join(
      '; ',
    );
    const nowMs = this.#sites.world.nowMs();
    if (text !== this.#changed.text) this.#changed = { text, atMs: nowMs };
    if (text === this.#reported || nowMs < this.#changed.atMs + CALM_MS) return;
    this.#reported = text;
    this.#sites.story.tell(`there run ${text}`);
  }
}

function placed(key: string, { shares, lost, reason }: ClusterPlacementRecord): string {
  const counts = (of: ClusterPlacementRecord['shares']): string =>
    formatSiteCounts(Object.entries(of).map(([name, { replicas }]) => [name, replicas] as const));
  const missing = lost === undefined ? '' : `; lost: ${counts(lost)}`;
  return `${key} is placed: ${reason === 'Success' ? counts(shares) : reason}${missing}`;
}

/**
 * The containers that run in each site, by Pod name. This is what users actually get, regardless of what any store
 * says.
 */
class Running {
  readonly #sites: SimSites;
  /** The names of Pods by their uid, on each engine. */
  readonly #names = new Map<SimRuntimeHost, Map<string, string>>();
  #pods: ReadonlyMap<SimSite, string[]> = new Map();

  constructor(sites: SimSites) {
    this.#sites = sites;
  }

  /**
   * Polls all engines. The other methods return the result of the last poll, because they are called after every event.
   */
  poll(): void {
    this.#pods = new Map(this.#sites.all.map((site) => [site, this.#podsIn(site)]));
  }

  /** Returns the distinct Pods of this workload that run in a site. */
  podsOf(site: SimSite, workload: string): string[] {
    return (this.#pods.get(site) ?? []).filter((name) => name.startsWith(`${workload}-`));
  }

  /** Returns the number of this workload's Pods that run in each site. */
  counts(workload: string): [string, number][] {
    return this.#sites.all.map((site) => [site.name, this.podsOf(site, workload).length]);
  }

  #podsIn({ cluster }: SimSite): string[] {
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
