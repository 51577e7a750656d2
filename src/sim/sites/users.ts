/**
 * The simulated users of a federation. They create a Deployment, a StatefulSet and a ConfigMap in one cluster, with
 * policies that propagate them, and keep scaling and changing them in any cluster. Every acknowledged change must
 * finally be in effect everywhere.
 * Owns: the acknowledged changes.
 */
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import type { PropagatedObjectRecord } from '#src/federation/workloads/records.ts';
import { SimApiClient } from '../api-client.ts';
import { newestStoreView } from '../node.ts';
import { RecurringAction } from '../engine.ts';
import type { Prng } from '../random.ts';
import { readSimFederationRecord } from './shared-records.ts';
import type { SimSite, SimSites } from './sites.ts';

const MERGE_PATCH = 'application/merge-patch+json';
const RETRY_MS = 200;
/** The longest interval between two user actions. */
const ACT_EVERY_MS = 900;
const SCALE_CHANCE = 0.3;
const REPLICAS_MAX = 6;

interface Kind {
  path: string;
  /** The object's key in a cluster's store. `shared` is its key in the shared state. */
  stored: string;
  shared: string;
  /** Builds a patch that records `token` on the object without affecting any Pod. */
  notes: (token: string) => object;
}

const labelled = (token: string): object => ({ metadata: { labels: { [token]: 'yes' } } });
const KINDS: Record<string, Kind> = {
  web: {
    path: '/apis/apps/v1/namespaces/default/deployments',
    stored: '/registry/apps/deployments/default/web',
    shared: 'Deployment.apps/default/web',
    notes: labelled,
  },
  db: {
    path: '/apis/apps/v1/namespaces/default/statefulsets',
    stored: '/registry/apps/statefulsets/default/db',
    shared: 'StatefulSet.apps/default/db',
    notes: labelled,
  },
  settings: {
    path: '/api/v1/namespaces/default/configmaps',
    stored: '/registry/core/configmaps/default/settings',
    shared: 'ConfigMap./default/settings',
    notes: (token) => ({ data: { [token]: 'yes' } }),
  },
};
export const SITE_WORKLOAD_NAMES = ['web', 'db'] as const;
export type SiteWorkloadName = (typeof SITE_WORKLOAD_NAMES)[number];
export const federationKeyOfWorkload = (name: string): string => KINDS[name]!.shared;

interface Edit {
  token: string;
  name: string;
  site: string;
}

export interface SimFederationUsersOptions {
  sites: SimSites;
  /** The owner cluster, in which all objects are created. */
  home: SimSite;
  replicas: Record<SiteWorkloadName, number>;
  /** Karmada's `placement` for both workloads. */
  placement: object;
  cpuMillis?: number;
}

export class SimFederationUsers {
  readonly edits: Edit[] = [];
  /** The last acknowledged replica count of each workload. */
  readonly wanted: Record<SiteWorkloadName, number>;
  readonly #options: SimFederationUsersOptions;
  readonly #prng: Prng;
  readonly #clients = new Map<SimSite, SimApiClient>();
  /**
   * A cache of the replica counts in effect. It is queried after every event, and refreshed when the shared state
   * changes.
   */
  #forced: { revision: number } & Partial<Record<SiteWorkloadName, number | undefined>> = { revision: -1 };
  readonly #rounds: RecurringAction;
  #isScaling = false;
  #tokens = 0;

  constructor(options: SimFederationUsersOptions) {
    this.#options = options;
    this.#prng = options.sites.prng.fork('shop');
    const waitMs = (): number => 1 + this.#prng.below(ACT_EVERY_MS);
    this.#rounds = new RecurringAction(options.sites.world, waitMs, () => this.#act());
    this.wanted = { ...options.replicas };
  }

  /** Creates all objects in the owner cluster. */
  async found(): Promise<void> {
    const { home, placement, sites } = this.#options;
    await this.#create(home, '/apis/policy.karmada.io/v1alpha1/namespaces/default/propagationpolicies', {
      apiVersion: 'policy.karmada.io/v1alpha1',
      kind: 'PropagationPolicy',
      metadata: { name: 'workloads' },
      spec: { placement, resourceSelectors: SITE_WORKLOAD_NAMES.map((name) => selectorOf(name)) },
    });
    await this.#create(home, '/apis/policy.karmada.io/v1alpha1/namespaces/default/propagationpolicies', {
      apiVersion: 'policy.karmada.io/v1alpha1',
      kind: 'PropagationPolicy',
      metadata: { name: 'settings' },
      spec: { resourceSelectors: [selectorOf('settings')] },
    });
    for (const name of SITE_WORKLOAD_NAMES) await this.#create(home, KINDS[name]!.path, this.#workload(name));
    const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data: { first: 'yes' } };
    await this.#create(home, KINDS['settings']!.path, settings);
    const { web, db } = this.wanted;
    sites.story.tell(
      `${home.name} has web with ${web} replicas and db with ${db}, for all clusters: ${JSON.stringify(placement)}`,
    );
  }

  /**
   * Applies these overrides to the workload's copies in all clusters except the owner. An empty list removes the
   * overrides.
   */
  async override(name: SiteWorkloadName, plaintext: object[]): Promise<void> {
    const { home, sites } = this.#options;
    const path = '/apis/policy.karmada.io/v1alpha1/namespaces/default/overridepolicies';
    if (plaintext.length === 0) {
      await this.#clientOf(home).send('DELETE', `${path}/${name}`);
      return;
    }
    const clusterNames = sites.all.filter((site) => site !== home).map((site) => site.name);
    await this.#create(home, path, {
      apiVersion: 'policy.karmada.io/v1alpha1',
      kind: 'OverridePolicy',
      metadata: { name },
      spec: {
        resourceSelectors: [selectorOf(name)],
        overrideRules: [{ targetCluster: { clusterNames }, overriders: { plaintext } }],
      },
    });
  }

  start(): void {
    this.#rounds.start();
  }

  stop(): void {
    this.#rounds.stop();
  }

  /** Returns the replica count in effect across all clusters; undefined before the object is shared. */
  inForce(name: SiteWorkloadName): number | undefined {
    const { shared } = this.#options.sites;
    if (shared.revision !== this.#forced.revision)
      this.#forced = { revision: shared.revision, web: replicasIn(shared, 'web'), db: replicasIn(shared, 'db') };
    return this.#forced[name];
  }

  /** Changes a workload in a cluster other than its owner. */
  async editCopy(name: SiteWorkloadName): Promise<void> {
    const { home, sites } = this.#options;
    const holder = sites.all.find((site) => site !== home && this.#textIn(site, name) !== undefined);
    if (holder !== undefined) await this.#note(holder, name);
  }

  /** Lists the acknowledged changes that are missing in any cluster that has the object. */
  missing(): string[] {
    const lacking = this.#options.sites.all.flatMap((site) => {
      const texts = new Map(Object.keys(KINDS).map((name) => [name, this.#textIn(site, name)]));
      return this.edits
        .filter(({ token, name }) => texts.get(name)?.includes(`"${token}":"yes"`) === false)
        .map((edit) => `${edit.token} of ${edit.name}, made in ${edit.site}, is not in ${site.name}`);
    });
    const scaled = SITE_WORKLOAD_NAMES.filter((name) => this.inForce(name) !== this.wanted[name]).map(
      (name) => `${name} was scaled to ${this.wanted[name]}, and ${this.inForce(name)} are in force`,
    );
    return [...lacking, ...scaled];
  }

  /** Returns an object's text from a cluster's store; undefined if the store lacks it. */
  #textIn({ cluster }: SimSite, name: string): string | undefined {
    const bytes = newestStoreView(cluster.nodes)?.get(KINDS[name]!.stored)?.bytes;
    return bytes && new TextDecoder().decode(bytes);
  }

  /** Returns the placement that users see in the owner cluster; undefined if there is none. */
  bindingOf(name: SiteWorkloadName): string | undefined {
    const kind = name === 'db' ? 'statefulset' : 'deployment';
    const key = `/registry/work.karmada.io/resourcebindings/default/${name}-${kind}`;
    const bytes = newestStoreView(this.#options.home.cluster.nodes)?.get(key)?.bytes;
    if (bytes === undefined) return undefined;
    const { spec } = JSON.parse(new TextDecoder().decode(bytes)) as {
      spec: { clusters?: { name: string; replicas: number }[] };
    };
    return (spec.clusters ?? []).map((one) => `${one.name} ${one.replicas}`).join(', ');
  }

  isIdle(): boolean {
    return !this.#isScaling;
  }

  async #act(): Promise<void> {
    const { all } = this.#options.sites;
    const site = all[this.#prng.below(all.length)]!;
    // All values are drawn for both kinds of action, so that the choice does not affect later draws.
    const scales = this.#prng.chance(SCALE_CHANCE);
    const at = this.#prng.below(3);
    const replicas = this.#prng.below(REPLICAS_MAX);
    if (scales) await this.#scale(site, SITE_WORKLOAD_NAMES[at % 2]!, 1 + replicas);
    else await this.#note(site, Object.keys(KINDS)[at]!);
  }

  async #note(site: SimSite, name: string): Promise<void> {
    const token = `edit-${(this.#tokens += 1)}`;
    if ((await this.#patch(site, name, KINDS[name]!.notes(token))) !== 200) return;
    this.edits.push({ token, name, site: site.name });
    this.#options.sites.story.tell(`${token} of ${name} is acknowledged in ${site.name}`);
  }

  /**
   * Scales a workload, one request at a time, because either of two concurrent counts in different clusters may win.
   */
  async #scale(site: SimSite, name: SiteWorkloadName, replicas: number): Promise<void> {
    if (this.#isScaling || this.inForce(name) !== this.wanted[name] || !this.#knowsNumber(site, name)) return;
    // An unchanged replica count is skipped: its arrival in the other clusters could not be observed, and it might
    // arrive after the next count.
    if (replicas === this.wanted[name]) return;
    this.#isScaling = true;
    const body = { spec: { replicas } };
    let status = await this.#patch(site, name, body, '/scale');
    const isCertain = status === 404;
    // An unanswered request may take effect at any time, so retry until it succeeds. After a 404, retry in the owner
    // cluster, which always has the object, once it has taken the earlier counts: one that reached it later would win.
    const { home } = this.#options;
    while (status !== 200 && !isCertain) {
      await new Promise<void>((resolve) => void this.#options.sites.world.after(RETRY_MS, resolve));
      if (status === 404) site = home;
      if (site !== home || this.#knowsNumber(home, name)) status = await this.#patch(site, name, body, '/scale');
    }
    this.#isScaling = false;
    if (status !== 200) return;
    this.wanted[name] = replicas;
    this.#options.sites.story.tell(`${name} is scaled to ${replicas} in ${site.name}`);
  }

  /**
   * Returns true if a cluster has received the last requested replica count. Otherwise scaling there would race with
   * that earlier request.
   */
  #knowsNumber(site: SimSite, name: SiteWorkloadName): boolean {
    const { sites, home } = this.#options;
    const { edits } =
      readSimFederationRecord<PropagatedObjectRecord>(
        sites.shared,
        FEDERATION_OBJECTS_PREFIX + federationKeyOfWorkload(name),
      ) ?? {};
    return !sites.lost.has(site) && (site !== home || edits === undefined);
  }

  async #patch(site: SimSite, name: string, body: object, subresource = ''): Promise<number> {
    const path = `${KINDS[name]!.path}/${name}${subresource}`;
    const { status } = await this.#clientOf(site).send('PATCH', path, body, MERGE_PATCH);
    return status;
  }

  async #create(site: SimSite, path: string, body: object): Promise<void> {
    for (;;) {
      const { status } = await this.#clientOf(site).send('POST', path, body);
      if (status === 201 || status === 409) return;
      await new Promise<void>((resolve) => void this.#options.sites.world.after(RETRY_MS, resolve));
    }
  }

  #clientOf(site: SimSite): SimApiClient {
    let client = this.#clients.get(site);
    if (client === undefined) this.#clients.set(site, (client = new SimApiClient(site.cluster, `${site.name}-people`)));
    return client;
  }

  #workload(name: SiteWorkloadName): object {
    const labels = { app: name };
    const requests = { cpu: `${this.#options.cpuMillis ?? 100}m` };
    const template = {
      metadata: { labels },
      spec: { containers: [{ name, image: 'kontiki/demo', resources: { requests } }] },
    };
    const spec = { replicas: this.wanted[name], selector: { matchLabels: labels }, template };
    const kind = name === 'db' ? 'StatefulSet' : 'Deployment';
    return {
      apiVersion: 'apps/v1',
      kind,
      metadata: { name },
      spec: name === 'db' ? { ...spec, serviceName: name, podManagementPolicy: 'Parallel' } : spec,
    };
  }
}

/** Returns the shared replica count, including the edits that the owner cluster has not applied yet. */
function replicasIn(shared: StoreView, name: SiteWorkloadName): number | undefined {
  const record = readSimFederationRecord<PropagatedObjectRecord>(
    shared,
    FEDERATION_OBJECTS_PREFIX + federationKeyOfWorkload(name),
  );
  if (record === undefined) return undefined;
  const object = (record.edits ?? []).reduce<unknown>(applyMergePatch, record.object);
  return (object as { spec?: { replicas?: number } }).spec?.replicas;
}

const selectorOf = (name: string): object => {
  const [type = ''] = KINDS[name]!.shared.split('/', 1);
  const [kind = '', group = ''] = type.split('.');
  return { apiVersion: group === '' ? 'v1' : `${group}/v1`, kind, name };
};
