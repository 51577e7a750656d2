/**
 * A simulation of restoring an application under adverse conditions (`--world backups/restores`): quotas and admission
 * policies appear, machines die, and the backup destination and the Pods are slow. A restore is judged by what the real
 * controllers and admission then do with the application.
 * Read next: cluster.ts (what is real), machines.ts (what is a model), objects.ts.
 */
import { isConditionTrue, type KubeObject } from '#src/api/object.ts';
import { NAMESPACES, NODES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import type { PlannedRestoreResponse, RestoreProgress } from '#src/backups/restore/restore-requests.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { pause } from '#src/base/loop.ts';
import { enumValidator } from '#src/base/validators.ts';
import { found } from '#src/client/client.ts';
import { recordWithSameValue } from '#src/search/case-fields.ts';
import { assertGuarantee, createModelBasedWorld, modelBasedCaseSchema } from '#src/search/modelled.ts';
import type { ModelBasedTestSetup, ModelBasedTestStep, ModelTestedComponent } from '#src/search/modelled.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import { createPrng } from '#src/sim/random.ts';
import { SIM_RESTORE_PLACE, SimRestoreCluster } from './cluster.ts';
import { SHOP, SHOP_OBJECTS, SHOP_PODS, SHOP_RULES } from './objects.ts';

const WEIGHTS = {
  backup: 6,
  restore: 8,
  undo: 4,
  'pod-security': 1,
  'lift-rules': 2,
  'copy-behind': 2,
  'machine-dies': 2,
  'machine-dies-in-restore': 1,
  'slow-place': 1,
  'slow-pods': 1,
  'failed-growth': 1,
  'delete-namespace': 1,
  ...(recordWithSameValue(Object.keys(SHOP_RULES), 1) as Record<keyof typeof SHOP_RULES, number>),
};
type Kind = keyof typeof WEIGHTS;
type Sizes = { kind: 'restores' };

const RULES = {
  runs: 'The application runs again',
  ends: 'A restore ends',
  reason: 'A refusal has a reason',
  data: 'Exact restore',
};
const MARKS = {
  restored: 'restore-done',
  undone: 'restore-undone',
  rule: 'restore-refused-by-rule',
  machine: 'restore-names-machine',
};
/** The command gives up a request after this long. */
const REQUEST_MS_MAX = 300_000;
const STEP_MS_MAX = 4 * 3_600_000;
/** Twice this is beyond five minutes. */
const SLOW_MS = 160_000;
const SETTLE_MS = 10_000;
const NOTICED_MS = 90_000;
const DOOMED = 'c';

export const RESTORES_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, { kind: enumValidator(['restores']) });

export const createRestoresSimWorld = (
  createHost: () => SimHost & { close(): void },
): SearchableSimWorld<ModelBasedTestSetup<Sizes>, ModelBasedTestStep<Kind>> =>
  createModelBasedWorld<Kind, Sizes>({
    name: 'backups',
    marks: Object.values(MARKS),
    weights: WEIGHTS,
    stepsPerWalk: 10,
    drawSizes: () => ({ kind: 'restores' }),
    describe: () => 'restores of a StatefulSet and a Deployment on 3 machines',
    open: ({ seed }, mark) => new RestoreDay(seed, createHost(), mark),
  });

/** What a restore or an undo should bring back. */
interface ShopState {
  data: string;
  readyPods: number;
}

class RestoreDay extends SynchronousSimRunner implements ModelTestedComponent<Kind> {
  readonly world = createSimWorld();
  readonly close: () => void;
  readonly #clock = this.world.clock();
  readonly #cluster: SimRestoreCluster;
  readonly #mark: (name: string) => void;
  /** The newest backup that has the namespace. `isGood` holds until the next harsh rule. */
  #backup: (ShopState & { isGood: boolean }) | undefined;
  /** The state before the last restore, until that is undone. */
  #undoable: ShopState | undefined;
  /** Stays set, since a backup or a saved state can bring a lifted rule back. */
  #hasMetHarshRule = false;
  #hasLostCopies = false;
  #writes = 0;

  constructor(seed: number, host: SimHost & { close(): void }, mark: (name: string) => void) {
    super(host);
    this.close = () => host.close();
    this.#mark = mark;
    this.#cluster = new SimRestoreCluster(this.#clock, createPrng(seed));
  }

  protected check(): void {
    // Each restore is judged when it has ended.
  }

  async perform(kind: Kind | 'heal'): Promise<string> {
    let isOver = false;
    const step = this.#step(kind);
    void Promise.allSettled([step]).then(() => (isOver = true));
    await this.until(() => isOver || this.violations.length > 0, STEP_MS_MAX);
    assertGuarantee(this.violations.length === 0, 'No crash', () => this.violations[0]!.message);
    assertGuarantee(isOver, RULES.ends, `${kind} has not ended after ${STEP_MS_MAX / 3_600_000} hours`);
    return await step;
  }

  async #step(kind: Kind | 'heal'): Promise<string> {
    // From here on the simulation runs the step, and not the caller's event loop.
    await pause(this.#clock, 1);
    if (this.#backup === undefined) {
      await createMissingObjects(this.#cluster.client, defaultNamespaceObjects());
      await this.#cluster.machines.start();
      await this.#create(SHOP_OBJECTS);
      await pause(this.#clock, 2 * SETTLE_MS);
      assertGuarantee(this.#state().readyPods === SHOP_PODS.db + SHOP_PODS.web, RULES.runs, 'it has never run');
      await this.#backUp();
    }
    for (const volume of this.#claimedVolumes()) volume.content = this.#writes += 1;
    const outcome = await this.#act(kind);
    await pause(this.#clock, SETTLE_MS);
    return `${typeof outcome === 'string' ? outcome : 'done'} | ${this.#state().readyPods} Pods are ready`;
  }

  async #act(kind: Kind | 'heal'): Promise<unknown> {
    const { client, machines } = this.#cluster;
    if (kind === 'backup') return await this.#backUp();
    if (kind === 'restore' || kind === 'heal') return await this.#restore();
    if (!(await this.#exists())) return 'no namespace';
    if (isRule(kind)) {
      if (SHOP_RULES[kind].isHarsh) this.#noteHarshRule();
      return await this.#create(SHOP_RULES[kind].objects);
    }
    switch (kind) {
      case 'undo':
        return this.#undoable === undefined ? 'nothing to undo' : await this.#restore({ isUndo: true });
      case 'pod-security':
        this.#noteHarshRule();
        return await this.#enforce('restricted');
      case 'lift-rules':
        for (const one of Object.values(SHOP_RULES).flatMap(({ objects }) => objects))
          await found(client.delete(this.#kindOf(one), one.metadata!.name!, this.#kindOf(one).namespaced ? SHOP : {}));
        return await this.#enforce('privileged');
      case 'copy-behind':
        for (const volume of machines.alive.includes(DOOMED) ? this.#claimedVolumes() : [])
          volume.wholeCopies = [DOOMED];
        return undefined;
      case 'machine-dies':
        this.#killMachine();
        return await pause(this.#clock, NOTICED_MS + SHOP_PODS.db * machines.startMs);
      case 'machine-dies-in-restore':
        return await this.#restore({ afterPlan: () => this.#killMachine() });
      case 'slow-place':
        return (this.#cluster.listingMs = SLOW_MS);
      case 'slow-pods':
        return (machines.startMs = SLOW_MS);
      case 'failed-growth': {
        const body = { spec: { resources: { requests: { storage: '500Gi' } } } };
        return await client.patch(VOLUME_CLAIMS, 'data-db-0', { type: 'merge', body }, SHOP);
      }
      case 'delete-namespace':
        if (!machines.alive.includes(DOOMED)) await found(client.delete(NODES, DOOMED));
        await client.delete(NAMESPACES, SHOP.namespace);
        while (await this.#exists()) await pause(this.#clock, SETTLE_MS);
        return (this.#undoable = undefined);
    }
  }

  async #backUp(): Promise<string> {
    const state = this.#state();
    const obstacles = await this.#cluster.backUp();
    for (const obstacle of obstacles) this.#checkReason(obstacle);
    if (await this.#exists()) this.#backup = { ...state, isGood: obstacles.length === 0 };
    return obstacles.join('; ') || 'good';
  }

  /** Restores as an administrator would, who deletes a Node only when the restore says so. */
  async #restore({ isUndo = false, afterPlan }: { isUndo?: boolean; afterPlan?: () => void } = {}): Promise<string> {
    const { restores } = this.#cluster;
    const isInPlace = await this.#exists();
    const before = this.#state();
    const wanted = (isUndo ? this.#undoable : this.#backup)!;
    let planned = await this.#plan(isUndo);
    if (typeof planned === 'string') this.#checkReason(planned);
    if (typeof planned === 'string' && (await this.#followAdvice(planned))) planned = await this.#plan(isUndo);
    if (typeof planned === 'string') return this.#checkReason(planned);
    afterPlan?.();
    let progress = (await restores.planOrRun({ run: planned.id })) as RestoreProgress;
    while ((progress.end ?? progress.error) === undefined) {
      await pause(this.#clock, SETTLE_MS);
      progress = (await restores.look({ id: planned.id })) as RestoreProgress;
      if (this.#hasLostCopies) await this.#followAdvice(progress.steps.join());
    }
    const { end, error = '' } = progress;
    assertGuarantee(end?.troubles.length === 0, RULES.ends, () => end?.troubles.join() ?? error);
    const { data, readyPods } = this.#state();
    assertGuarantee(data === wanted.data, RULES.data, `the claims have ${data}, not ${wanted.data}`);
    const isPromised = !this.#hasMetHarshRule || (!isUndo && this.#backup!.isGood);
    const isOnLostCopies = isUndo && this.#hasLostCopies;
    const fewest = Math.max(before.readyPods, isPromised && !isOnLostCopies ? wanted.readyPods : 0);
    assertGuarantee(readyPods >= fewest, RULES.runs, `${readyPods} of ${fewest} Pods are ready: ${end.unready.join()}`);
    this.#undoable = isInPlace && !isUndo ? before : undefined;
    this.#mark(isUndo ? MARKS.undone : MARKS.restored);
    return 'restored';
  }

  /** Returns the plan, or why there is none. */
  async #plan(isUndo: boolean): Promise<PlannedRestoreResponse | string> {
    const { restores } = this.#cluster;
    const beganMs = this.world.nowMs();
    try {
      const request = { ...SHOP, isPolled: true, ...(isUndo ? { undo: true } : { place: SIM_RESTORE_PLACE }) };
      const first = (await restores.planOrRun(request)) as PlannedRestoreResponse | { id: string };
      assertGuarantee(this.world.nowMs() - beganMs < REQUEST_MS_MAX, RULES.ends, 'the request for a plan times out');
      if ('plan' in first) return first;
      for (; ; await pause(this.#clock, SETTLE_MS)) {
        const { planned, error } = (await restores.look(first)) as RestoreProgress;
        const result = planned ?? error;
        if (result !== undefined) return result;
      }
    } catch (error) {
      if (!isKontikiError(error)) throw error;
      return errorMessageOf(error);
    }
  }

  #checkReason(refusal: string): string {
    const isOfRule = this.#hasMetHarshRule && refusal.includes(FIXED_TEXTS.restoreWorkloadPods);
    const isOfMachine =
      this.#hasLostCopies &&
      (refusal.includes(FIXED_TEXTS.restoreSilentMachine) || refusal.includes(FIXED_TEXTS.restoreNoCopy));
    assertGuarantee(isOfRule || isOfMachine, RULES.reason, refusal);
    this.#mark(isOfRule ? MARKS.rule : MARKS.machine);
    return `refused: ${refusal}`;
  }

  async #followAdvice(said: string): Promise<boolean> {
    const [, node] = /kubectl delete node (\w+)/.exec(said) ?? [];
    if (node !== undefined) await found(this.#cluster.client.delete(NODES, node));
    return node !== undefined;
  }

  #killMachine(): void {
    const { alive, volumes } = this.#cluster.machines;
    if (alive.at(-1) === DOOMED) alive.pop();
    this.#hasLostCopies = volumes.values().some(({ wholeCopies }) => wholeCopies.every((node) => node === DOOMED));
  }

  #noteHarshRule(): void {
    this.#hasMetHarshRule = true;
    this.#backup!.isGood = false;
  }

  async #enforce(level: string): Promise<void> {
    const body = { metadata: { labels: { 'pod-security.kubernetes.io/enforce': level } } };
    await this.#cluster.client.patch(NAMESPACES, SHOP.namespace, { type: 'merge', body });
  }

  async #create(objects: readonly KubeObject[]): Promise<void> {
    const { client } = this.#cluster;
    for (const one of objects) {
      const kind = this.#kindOf(one);
      const at = kind.namespaced ? SHOP : {};
      if ((await found(client.get(kind, one.metadata!.name!, at))) === undefined) await client.create(kind, one, at);
    }
  }

  #kindOf({ apiVersion, kind }: KubeObject) {
    return this.#cluster.client.kinds().find((one) => one.apiVersion === apiVersion && one.kind === kind)!;
  }

  async #exists(): Promise<boolean> {
    return (await found(this.#cluster.client.get(NAMESPACES, SHOP.namespace))) !== undefined;
  }

  #claimedVolumes() {
    const { claims, volumes } = this.#cluster.machines;
    const names = Array.from({ length: SHOP_PODS.db }, (_, ordinal) => `data-db-${ordinal}`);
    return names.flatMap((name) => volumes.get(claims.get(SHOP.namespace, name)?.spec?.volumeName ?? '') ?? []);
  }

  #state(): ShopState {
    const ready = this.#cluster.machines.pods
      .list()
      .filter(({ status }) => isConditionTrue(status?.conditions, 'Ready'));
    return {
      data: this.#claimedVolumes()
        .map(({ content }) => content)
        .join(),
      readyPods: ready.length,
    };
  }
}

const isRule = (kind: string): kind is keyof typeof SHOP_RULES => kind in SHOP_RULES;
