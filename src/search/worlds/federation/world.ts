/**
 * The `federation` world: users change one object in three clusters, while leaders die between two writes, writes to
 * the shared state time out or arrive late, and replicas of that state lag. Every acknowledged change must finally be
 * in effect everywhere, unless a later or concurrent change has superseded it, and no cluster may show a superseded
 * value again. Pods and lost sites are covered by the random runs instead (src/sim/sites/run.ts).
 * Read next: site.ts (the real code and where it is paused), field-history.ts (the verdict), planted-bugs.ts.
 */
import { propagatedCopyEditsOf } from '#src/api/copy-changes.ts';
import type { KubeObject } from '#src/api/object.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { CertificateAuthority } from '#src/base/ports/crypto.ts';
import { FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import { installFederationCrds } from '#src/federation/workloads/cluster-objects.ts';
import { propagatedObjectKeyOf, type StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import type { SimHost } from '#src/sim/engine.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { readSimFederationRecord } from '#src/sim/sites/shared-records.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun, SimStateSummary } from '../../world.ts';
import { FederatedFieldHistory } from './field-history.ts';
import { CommittedLog, type CommittedLogEntry } from './log.ts';
import { plantedFederationBugByName, type PlantedFederationBugName } from './planted-bugs.ts';
import { FederationSimCluster, type FederationSimContext } from './site.ts';
import {
  PROPAGATED_OBJECT_NAME,
  SIM_PROPAGATION_POLICY_RESOURCE,
  SIM_PROPAGATION_POLICY_CRD,
  PROPAGATION_TEST_FIXTURES,
  type EditableField,
  type PropagatedTestObject,
  type PropagationTestFixture,
} from './subjects.ts';

export const FEDERATION_SITE_NAMES = ['amsterdam', 'berlin', 'cairo'];
const namespace = 'default';
/** Long enough for one reconcile round, including a round that follows a failure. */
const WORK_MS = 1_300;
/** The number of work periods that each cluster gets after the last fault, within which everything must converge. */
const HEAL_TURNS = 12;
/** The maximum depth, in steps, of a situation to which the simulator's search returns. */
const STEPS_MAX = 40;

const MARKS = {
  outrun: 'federation: a record was outrun',
  late: 'federation: a write arrived after its sender had given up',
  died: 'federation: a leader died between two writes',
  back: 'federation: a field was changed back',
  during: 'federation: a user wrote while the leader was about to',
  rivals: 'federation: simultaneous changes of one field',
  leaving: 'federation: the policy left a copy with unreported changes',
} as const;

export interface FederationSimSetup {
  kind: keyof typeof PROPAGATION_TEST_FIXTURES;
  home: string;
  /** The fields that users change. */
  fields: string[];
}

export type FederationSimStep =
  | { do: 'change'; site: string; field: string; value: string }
  /**
   * A step in which a cluster's leader runs until it is about to exceed `writes` writes. With `hears`, it first
   * receives the newest shared state.
   */
  | { do: 'work'; site: string; writes: number; hears: boolean }
  | { do: 'time-out' | 'arrive' | 'cut' | 'exclude'; site: string }
  | { do: 'fail-over'; site: string; rewound: number }
  /** All faults end, and the result is checked. */
  | { do: 'heal' };

export interface FederationCodeUnderTest {
  createHost: () => SimHost & { close(): void };
  mutation?: PlantedFederationBugName | undefined;
}

/** The logs of the clusters just after the object has been propagated. */
interface Formed {
  shared: CommittedLogEntry[];
  own: Map<string, CommittedLogEntry[]>;
  authorities: Map<string, CertificateAuthority>;
}

export function createFederationSimWorld(
  code: FederationCodeUnderTest,
): SearchableSimWorld<FederationSimSetup, FederationSimStep> {
  const formed = new Map<string, Promise<Formed>>();
  return {
    name: 'federation',
    marks: Object.values(MARKS),
    stepsPerSetup: 800,
    drawSetup(prng) {
      const kind = pick(prng, ['Deployment', 'Deployment', 'Deployment', 'ConfigMap', 'Secret'] as const);
      const all = Object.keys(PROPAGATION_TEST_FIXTURES[kind].fields);
      const first = pick(prng, all);
      // Fields that share a list or a map are the hardest to merge.
      const second = all.includes(`second ${first}`) ? `second ${first}` : pick(prng, all);
      return { kind, home: pick(prng, FEDERATION_SITE_NAMES.slice(0, 2)), fields: [...new Set([first, second])] };
    },
    describe: ({ kind, home }) =>
      `a ${kind} of ${home} runs in ${FEDERATION_SITE_NAMES.join(', ')}; ${FEDERATION_SITE_NAMES[0]} leads`,
    async begin(setup, mark) {
      const key = `${setup.kind} ${setup.home}`;
      if (!formed.has(key)) formed.set(key, form(setup, code));
      return new FederationRun(setup, await formed.get(key)!, { ...code, mark });
    },
  };
}

const pick = <T>(prng: Prng, values: readonly T[]): T => values[prng.below(values.length)]!;

/** Runs `act` outside any promise, so that the host can settle all consequences of an event. */
const once = (host: SimHost, act: () => void): Promise<void> =>
  host.loop(() => {
    act();
    return false;
  });

async function form({ kind, home }: FederationSimSetup, { createHost }: FederationCodeUnderTest): Promise<Formed> {
  const crypto = createSimCrypto({ clock: { wallMs: () => 0 }, prng: createPrng(1, 'authorities') });
  const authorities = new Map<string, CertificateAuthority>();
  for (const name of FEDERATION_SITE_NAMES)
    authorities.set(name, await crypto.createAuthority({ commonName: name, validityDays: 1 }));
  const { resource, object } = PROPAGATION_TEST_FIXTURES[kind];
  const host = createHost();
  const ground: FederationSimContext = {
    host,
    authorities,
    shared: new CommittedLog(),
    sites: new Map(),
    resource: resource.resource,
    mistake: {},
    mark: () => undefined,
  };
  const sites = FEDERATION_SITE_NAMES.map((name) => new FederationSimCluster(name, ground));
  const everybody = (): void => {
    for (const site of [...sites, ...sites, ...sites, ...sites]) {
      site.view.follow();
      site.work(WORK_MS);
    }
  };
  await once(host, () => {
    for (const site of sites) {
      ground.sites.set(site.name, site);
      for (const name of [namespace, 'kube-system'])
        site.answerOf(site.client.create(NAMESPACES, { metadata: { name } }));
      site.answerOf(installFederationCrds({ client: site.client, term: 1 }, [SIM_PROPAGATION_POLICY_CRD]));
    }
    everybody();
    const site = ground.sites.get(home)!;
    const resourceSelectors = [{ apiVersion: object.apiVersion, kind, name: PROPAGATED_OBJECT_NAME }];
    const policy = { metadata: { name: PROPAGATED_OBJECT_NAME, namespace }, spec: { resourceSelectors } };
    site.answerOf(site.client.create(SIM_PROPAGATION_POLICY_RESOURCE, policy as KubeObject));
    site.answerOf(site.client.create(resource, object));
    everybody();
    for (const one of sites) one.stop();
  }).finally(() => host.close());
  return {
    shared: ground.shared.entries,
    own: new Map(sites.map(({ name, own }) => [name, own.entries])),
    authorities,
  };
}

class FederationRun implements SimSearchRun<FederationSimStep> {
  broken: GuaranteeViolation | undefined;
  readonly #setup: FederationSimSetup;
  readonly #subject: PropagationTestFixture;
  readonly #host: SimHost & { close(): void };
  readonly #ground: FederationSimContext;
  readonly #sites: FederationSimCluster[];
  readonly #histories: Map<string, FederatedFieldHistory>;
  /** The cluster that the policy leaves out. */
  #excluded: string | undefined;
  #steps = 0;
  #isHealed = false;

  constructor(
    setup: FederationSimSetup,
    formed: Formed,
    code: FederationCodeUnderTest & Pick<FederationSimContext, 'mark'>,
  ) {
    this.#setup = setup;
    this.#subject = PROPAGATION_TEST_FIXTURES[setup.kind];
    this.#host = code.createHost();
    this.#ground = {
      host: this.#host,
      authorities: formed.authorities,
      shared: new CommittedLog(formed.shared),
      sites: new Map(),
      resource: this.#subject.resource.resource,
      mistake: plantedFederationBugByName(code.mutation),
      mark: code.mark,
    };
    this.#sites = FEDERATION_SITE_NAMES.map(
      (name) => new FederationSimCluster(name, this.#ground, formed.own.get(name)),
    );
    for (const site of this.#sites) this.#ground.sites.set(site.name, site);
    this.#histories = new Map(
      setup.fields.map((name) => [name, new FederatedFieldHistory(this.#field(name).values[0]!, this.#field(name))]),
    );
  }

  *walk(prng: Prng): Generator<FederationSimStep, void, void> {
    for (let count = 2 + prng.below(10); count > 0; count -= 1) yield this.#draw(prng);
    yield { do: 'heal' };
  }

  #draw(prng: Prng): FederationSimStep {
    const { name: site, held, strays } = pick(prng, this.#sites);
    const draw = prng.below(100);
    if (draw < 35) {
      const field = pick(prng, this.#setup.fields);
      const shown = this.#shown(this.#ground.sites.get(site)!);
      const now = shown && this.#field(field).read(shown);
      const others = this.#field(field).values.filter((one) => one !== now);
      return { do: 'change', site, field, value: pick(prng, others) };
    }
    if (draw < 45 && strays.length > 0) return { do: 'arrive', site };
    if (draw < 55 && held?.transactions !== undefined) return { do: 'time-out', site };
    if (draw < (held === undefined ? 39 : 62)) return { do: 'fail-over', site, rewound: pick(prng, [0, 0, 2, 8]) };
    if (draw >= 98) return { do: 'cut', site };
    if (draw >= 95) return { do: 'exclude', site };
    return { do: 'work', site, writes: pick(prng, [0, 1, 1, 9, 9]), hears: prng.chance(0.85) };
  }

  async take(step: FederationSimStep): Promise<boolean> {
    let isPossible = false;
    if (this.#isHealed) return false;
    try {
      await once(this.#host, () => {
        isPossible = this.#take(step);
        this.#observe();
      });
    } catch (error) {
      this.broken ??= {
        rule: 'no exception',
        message: (error instanceof Error && error.stack) || errorMessageOf(error),
      };
      return true;
    }
    if (isPossible) this.#steps += 1;
    return isPossible;
  }

  #take(step: FederationSimStep): boolean {
    const { sites, shared, mark } = this.#ground;
    if (step.do === 'heal') return this.#heal();
    const site = sites.get(step.site)!;
    switch (step.do) {
      case 'change':
        return this.#change(site, step);
      case 'work':
        if (step.hears && !site.isCut) site.view.follow();
        site.work(WORK_MS, step.writes);
        return true;
      case 'time-out':
        if (site.held?.transactions === undefined) return false;
        site.timeOut();
        return true;
      case 'arrive': {
        const stray = site.strays.shift();
        if (stray !== undefined && shared.commit(stray).every(({ ok }) => ok)) mark(MARKS.late);
        return stray !== undefined;
      }
      case 'fail-over':
        if (site.held !== undefined) mark(MARKS.died);
        site.failOver(step.rewound);
        return true;
      case 'cut':
        site.isCut = !site.isCut;
        return true;
      case 'exclude':
        // A cluster that may no longer read a Secret cannot report its changes to it. The manual documents this limit.
        if (this.#setup.kind === 'Secret' || site.name === this.#setup.home) return false;
        if (propagatedCopyEditsOf(this.#shown(site) ?? {}).length > 0) mark(MARKS.leaving);
        this.#exclude(this.#excluded === site.name ? undefined : site.name);
        return true;
    }
  }

  #change(site: FederationSimCluster, { field: name, value }: { field: string; value: string }): boolean {
    const { mark } = this.#ground;
    const field = this.#field(name);
    const history = this.#histories.get(name);
    const shown = this.#shown(site);
    if (history === undefined || shown === undefined || field.read(shown) === value) return false;
    const { subresource } = field;
    const patch = { type: subresource === undefined ? 'strategic' : 'merge', body: field.patch(value) } as const;
    site.answerOf(
      site.client.patch(this.#subject.resource, PROPAGATED_OBJECT_NAME, patch, {
        namespace,
        ...(subresource && { subresource }),
      }),
    );
    history.written(site.name, value);
    if (history.hadBefore(value)) mark(MARKS.back);
    if (history.winners.length > 1) mark(MARKS.rivals);
    if (site.held !== undefined) mark(MARKS.during);
    return true;
  }

  #exclude(name: string | undefined): void {
    const home = this.#ground.sites.get(this.#setup.home)!;
    const body = { spec: { placement: name === undefined ? null : { clusterAffinity: { exclude: [name] } } } };
    home.answerOf(
      home.client.patch(
        SIM_PROPAGATION_POLICY_RESOURCE,
        PROPAGATED_OBJECT_NAME,
        { type: 'merge', body },
        { namespace },
      ),
    );
    this.#excluded = name;
  }

  #heal(): true {
    this.#isHealed = true;
    for (const site of this.#sites) site.isCut = false;
    for (let turn = 0, last = ''; turn < HEAL_TURNS; turn += 1) {
      for (const site of this.#sites) {
        site.view.follow();
        site.work(WORK_MS);
      }
      const now = [this.#ground.shared, ...this.#sites.map(({ own }) => own)].map(({ store }) => store.revision).join();
      if (now === last) return this.#judge();
      last = now;
    }
    this.broken = {
      rule: 'comes to rest',
      message: `the clusters still write after ${HEAL_TURNS} turns without faults`,
    };
    return true;
  }

  #judge(): true {
    const holders = this.#sites.filter(({ name }) => name !== this.#excluded);
    for (const [name, { winners }] of this.#histories) {
      const values = holders.map((site) => this.#valueIn(site, name));
      const wanted = winners.map(({ value, site }) => `${value} (${site || 'at first'})`).join(' or ');
      if (new Set(values).size > 1) this.broken ??= { rule: 'all clusters agree', message: this.#values() };
      else if (!winners.some(({ value }) => value === values[0]))
        this.broken ??= {
          rule: 'no change is lost',
          message: `${name} is ${values[0]} everywhere, and was set to ${wanted}`,
        };
    }
    const stuck = this.#sites.find((site) => propagatedCopyEditsOf(this.#shown(site) ?? {}).length > 0);
    if (stuck !== undefined)
      this.broken ??= { rule: 'all changes are reported', message: `the copy in ${stuck.name} keeps its notes` };
    return true;
  }

  #observe(): void {
    for (const site of this.#sites) {
      const shown = this.#shown(site);
      if (shown === undefined) continue;
      for (const [name, history] of this.#histories) {
        const value = this.#field(name).read(shown);
        if (!history.shown(site.name, value))
          this.broken ??= {
            rule: 'no change is taken back',
            message: `${name} is ${value} again in ${site.name}, which had shown its replacement`,
          };
      }
    }
  }

  situation(): SimStateSummary | undefined {
    if (this.#isHealed || this.#steps > STEPS_MAX) return undefined;
    const record = this.#record();
    const edits = Math.min(record?.edits?.length ?? 0, 3);
    const seen = new Map<string, number>();
    const traits = this.#sites.map((site) => {
      const shown = this.#shown(site);
      const values = this.#setup.fields.map((name) => this.#valueIn(site, name)).join();
      if (!seen.has(values)) seen.set(values, seen.size);
      const waits = site.held === undefined ? '' : site.held.transactions === undefined ? 'local' : 'shared';
      const notes = shown === undefined ? 'gone' : Math.min(propagatedCopyEditsOf(shown).length, 1);
      return `${seen.get(values)} ${notes} ${waits} ${Math.min(site.strays.length, 1)}`;
    });
    const isTaking = this.#ground.sites.get(this.#setup.home)!.held !== undefined;
    // With concurrent writes almost any outcome is valid, so states without them score higher.
    const isClear = [...this.#histories.values()].every(({ winners }) => winners.length === 1);
    return { name: `${edits} ${isClear} ${traits.join()}`, worth: (isTaking && edits > 0 ? 4 : 1) * (isClear ? 4 : 1) };
  }

  tell(step: FederationSimStep): string {
    const site = step.do === 'heal' ? undefined : this.#ground.sites.get(step.site);
    const waits = site?.held?.transactions === undefined ? 'its object' : 'the shared record';
    const texts: Record<FederationSimStep['do'], () => string> = {
      change: () => ('field' in step ? `${step.field} is set to ${step.value} in ${step.site}` : ''),
      work: () => `${site?.name} works${site?.held === undefined ? '' : `, and is about to write ${waits}`}`,
      'time-out': () => `${site?.name} gets no answer to its write`,
      arrive: () => `an unanswered write of ${site?.name} arrives`,
      'fail-over': () => `the leader of ${site?.name} dies`,
      cut: () => `${site?.name} is ${site?.isCut === true ? 'cut off' : 'heard again'}`,
      exclude: () => `the policy leaves out ${this.#excluded ?? 'no cluster'}`,
      heal: () => 'all faults end',
    };
    return `${texts[step.do]()} [${this.#values()}; ${this.#record()?.edits?.length ?? 0} edits]`;
  }

  close(): void {
    for (const site of this.#sites) site.stop();
    this.#host.close();
  }

  #values(): string {
    const valuesOf = (name: string): string => this.#sites.map((site) => this.#valueIn(site, name)).join(' ');
    return this.#setup.fields.map((name) => `${name}: ${valuesOf(name)}`).join('; ');
  }

  #field(name: string): EditableField {
    return this.#subject.fields[name]!;
  }

  #valueIn(site: FederationSimCluster, field: string): string {
    const shown = this.#shown(site);
    return shown === undefined ? '-' : this.#field(field).read(shown);
  }

  #shown({ own }: FederationSimCluster): PropagatedTestObject | undefined {
    const { group, resource } = this.#subject.resource;
    return readSimFederationRecord<PropagatedTestObject>(
      own.store,
      `/registry/${group || 'core'}/${resource}/${namespace}/${PROPAGATED_OBJECT_NAME}`,
    );
  }

  #record(): StoredPropagatedObject | undefined {
    return readSimFederationRecord<StoredPropagatedObject>(
      this.#ground.shared.store,
      FEDERATION_OBJECTS_PREFIX + propagatedObjectKeyOf(this.#subject.object),
    );
  }
}
