/**
 * Connects the production controllers to a state of the model checker. They get the real `Informers` and a real
 * `ControllerContext`, behind which each read of a cache or the clock is recorded for memoization (answers.ts), and
 * each write waits until the search answers it.
 */
import type { ActorHost, ActorKind } from '#actors/controllers/actor-host.ts';
import { type ControllerContext, DEFAULT_CONTROLLER_CONFIG } from '#actors/controllers/context.ts';
import type { Controller } from '#actors/controllers/define-controller.ts';
import { createInformers } from '#actors/controllers/informers.ts';
import { daemonSetController } from '#actors/daemonset/daemon-sets.ts';
import { deploymentController } from '#actors/deployment/deployments.ts';
import { jobController } from '#actors/job/jobs.ts';
import { defineNodeController, type NodeHealth } from '#actors/node/nodes.ts';
import { persistentVolumeController } from '#actors/persistent-volume/persistent-volumes.ts';
import type { ActorIntent } from '#actors/plan.ts';
import { replicaSetController } from '#actors/replicaset/replica-sets.ts';
import { serviceController } from '#actors/service/services.ts';
import { statefulSetController } from '#actors/statefulset/stateful-sets.ts';
import { volumeClaimController } from '#actors/volume-claim/volume-claims.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { labelMapMatcher } from '#src/api/selectors.ts';
import { assert } from '#src/base/errors.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import type { ChangeHandler, IndexFunction } from '#src/client/object-copy.ts';
import type { NamedObject } from '#src/server/registry/reads/raw.ts';
import { toScaleSubresource } from '#src/server/registry/writes/scale.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import type { Questioning, StateQuestion } from './answers.ts';
import { StoryAutoscalers } from './autoscalers.ts';
import { budgetController } from './budgets.ts';
import { createStoryCronJobController, withBoundedSchedules } from './cron-jobs.ts';
import { withMachineVerdict } from './nodes.ts';
import { keyOfNodeTaint, STORY_EPOCH_MS } from './history.ts';
import {
  LANE_KINDS,
  LANE_RESOURCES,
  type LaneKind,
  laneOfResource,
  type ObjectPool,
  type ObjectSlot,
  type ObjectTable,
  type ObjectVersion,
  remembered,
} from './objects.ts';
import { type CacheReader, ReadFootprints } from './reduction/footprints.ts';
import { NOT_FOUND, standingClock } from './store.ts';
import type { ActorStory } from './story.ts';

const graceMs = (): number => DEFAULT_CONTROLLER_CONFIG.nodeMonitorGraceMs;

interface ControllerParts {
  readonly context: ControllerContext;
  readonly health: NodeHealth;
  readonly ask: Questioning['ask'];
  readonly autoscalers: StoryAutoscalers;
}

const CONTROLLERS: Partial<Record<LaneKind, (parts: ControllerParts) => Controller>> = {
  Node: ({ context, health }) => defineNodeController(context, health, { graceMs, leaseGraceMs: graceMs }),
  Deployment: () => deploymentController,
  ReplicaSet: () => replicaSetController,
  StatefulSet: () => statefulSetController,
  // Unless the story binds claims (volumes.ts), it finds no volume, and only protects and releases them.
  PersistentVolumeClaim: () => volumeClaimController,
  PersistentVolume: () => persistentVolumeController,
  Job: () => jobController,
  Service: () => serviceController,
  DaemonSet: () => daemonSetController,
  PodDisruptionBudget: () => budgetController,
  CronJob: ({ ask }) => createStoryCronJobController(ask),
  HorizontalPodAutoscaler: ({ autoscalers }) => autoscalers.controller,
};

/** The run of production code that is under way. */
export interface ControllerRun {
  readonly questioning: Questioning;
  readonly reader: CacheReader;
  /** For the code of an intent: where its requests go. */
  readonly write?: ControllerContext['write'];
}

export interface StoryControllersSetup {
  readonly story: ActorStory;
  /** The kinds that occur in the story. Only their controllers run. */
  readonly kinds: ReadonlySet<LaneKind>;
  readonly machines: ControllerContext['machines'];
  /** Changes what a controller observes or is woken by, to plant a bug. */
  readonly plant?: ((kind: ActorKind<ActorIntent>) => ActorKind<ActorIntent> & { ignores?: LaneKind }) | undefined;
  /** Changes the objects that the controllers read, to plant a bug. */
  readonly misread?: ((object: KubeObject) => KubeObject) | undefined;
}

const askTime: StateQuestion<number> = ({ history }) => history.facts.nowMs;

export class StoryControllers {
  /** The controller of each lane that has one. */
  readonly kinds: (ActorKind<ActorIntent> | undefined)[];
  readonly footprints = new ReadFootprints();
  readonly autoscalers: StoryAutoscalers;
  readonly #pool: ObjectPool;
  readonly #handlers = LANE_KINDS.map((): ChangeHandler<KubeObject>[] => []);
  readonly #selections = new Map<string, StateQuestion<ObjectTable>>();
  readonly #read: (version: ObjectVersion) => KubeObject;
  #run: ControllerRun | undefined;
  #woken = new Set<ObjectSlot>();
  #changing: string | undefined;

  constructor(pool: ObjectPool, { story, kinds, machines, plant, misread }: StoryControllersSetup) {
    this.#read = ({ object }) => withMachineVerdict(misread?.(object) ?? object);
    this.#pool = pool;
    const ask: Questioning['ask'] = (question) => this.#ask(question);
    const autoscalers = new StoryAutoscalers(story, pool, ask);
    this.autoscalers = autoscalers;
    const clock = standingClock(
      () => (this.#run === undefined ? STORY_EPOCH_MS : this.#ask(askTime)),
      () => Promise.resolve(),
    );
    const view = (resource: ResourceRef, options?: { indices?: Record<string, IndexFunction<KubeObject>> }) =>
      this.#informer(laneOfResource(resource), options?.indices ?? {});
    const ports = {
      clock,
      log: createSimLog({ monotonicMs: () => 0 }),
      random: createSimRandom(createPrng(0)),
      client: { ...storeReader(pool, ask), list: autoscalers.listMetrics } as unknown as ControllerContext['client'],
    };
    const context: ControllerContext = {
      ...ports,
      config: DEFAULT_CONTROLLER_CONFIG,
      machines,
      informers: createInformers({ ...ports, cache: { whole: view, metadata: view } as unknown as ServerCache }, [
        ...Object.values(LANE_RESOURCES),
        ...volumeClaimController.reads,
      ]),
      write: (term, write) => this.#run!.write!(term, write),
      recorder: () => ({ record: () => undefined }) as unknown as ReturnType<ControllerContext['recorder']>,
    };
    this.kinds = LANE_KINDS.map((name, lane) => {
      let hosted: (ActorKind<ActorIntent> & { ignores?: LaneKind }) | undefined;
      const changed = (key: string): void => {
        if (hosted?.ignores !== this.#changing) this.#woken.add(pool.slotOfKey(lane, key));
      };
      const controller = kinds.has(name)
        ? CONTROLLERS[name]?.({ context, health: this.#nodeHealth(), ask, autoscalers })
        : undefined;
      controller?.host(context, ({ kind }) => {
        const own = kind as unknown as ActorKind<ActorIntent>;
        hosted = plant?.(own) ?? own;
        return { changed, ended: () => undefined } as unknown as ActorHost;
      });
      if (hosted !== undefined && name === 'CronJob') return withBoundedSchedules(hosted, story, ask);
      return hosted !== undefined && name === 'HorizontalPodAutoscaler'
        ? autoscalers.withoutRepeatedSyncs(hosted)
        : hosted;
    });
  }

  /** Directs the reads and writes of the controllers to this run, until the next one begins. */
  begin(run: ControllerRun): void {
    this.#run = run;
  }

  /** Tells the controllers of a change that has reached their cache, and returns the actors that they wake. */
  notify(slot: ObjectSlot, from: ObjectVersion | undefined, to: ObjectVersion | undefined): ObjectSlot[] {
    const type = to === undefined ? 'DELETED' : from === undefined ? 'ADDED' : 'MODIFIED';
    this.#woken = new Set();
    this.#changing = slot.kind;
    for (const handler of this.#handlers[slot.lane]!) handler(type, (to ?? from)!.object, from?.object);
    return [...this.#woken];
  }

  #ask<Answer>(question: StateQuestion<Answer>): Answer {
    assert(this.#run !== undefined, 'controllers read only during a step');
    return this.#run.questioning.ask(question);
  }

  /** Returns the informer of a lane. That of a kind without a lane is always empty. */
  #informer(lane: number, indices: Record<string, IndexFunction<KubeObject>>): Informer<KubeObject> {
    const read = (name: string, found: readonly ObjectVersion[], matches: (version: ObjectVersion) => boolean) =>
      this.footprints.read(found.map(this.#read), { reader: this.#run!.reader, lane, name, matches });
    const select = (name: string, matches: (object: KubeObject) => boolean): KubeObject[] => {
      if (lane < 0) return [];
      const question = remembered(this.#selections, `${lane} ${name}`, () => {
        const selected = new Map<ObjectTable, ObjectTable>();
        return ({ lanes }) => {
          const { cache } = lanes[lane]!;
          const known = selected.get(cache);
          if (known !== undefined) return known;
          return remembered(selected, cache, () =>
            this.#pool.table(cache.versions.filter((one) => matches(one.object))),
          );
        };
      });
      return read(name, this.#ask(question).versions, ({ object }) => matches(object));
    };
    const informer: Partial<Informer<KubeObject>> = {
      get: (namespace, name) => {
        if (lane < 0) return undefined;
        const slot = this.#pool.slot(lane, namespace, name);
        const version = this.#ask(({ lanes }) => lanes[lane]!.cache.get(slot));
        return read(`slot ${slot.id}`, version ? [version] : [], (one) => one.slot === slot)[0];
      },
      list: () => select('all', () => true),
      byIndex: (index, key) => select(`${index} ${key}`, (object) => indices[index]!(object).includes(key)),
      withLabels: (namespace, labels) =>
        select(
          JSON.stringify([namespace, labels]),
          ({ metadata }) => metadata?.namespace === namespace && labelMapMatcher(labels).matches(metadata.labels),
        ),
      isSynced: () => true,
      onChange: (handler) => {
        this.#handlers[lane]?.push(handler);
        return () => undefined;
      },
    };
    return informer as Informer<KubeObject>;
  }

  /**
   * The model of the leader's measurements of nodes. A live node is heard all the time, a lost one never again, and a new
   * leader measures from its election. At least one node lives, and the zone's rate limit is never reached.
   */
  #nodeHealth(): NodeHealth {
    const ignore = (): undefined => undefined;
    const sinceMs = (atMs: number, { nowMs, electedMs }: { nowMs: number; electedMs: number }): number =>
      nowMs - Math.max(atMs, electedMs);
    return {
      get unwell() {
        return new Set<string>();
      },
      // A live node's next heartbeat always comes in time, so its grace period never ends. With a silence of 0, that timer
      // would fire and start again forever. It cannot be dropped afterwards, since an actor has only one timer for the
      // earliest of its delays, and that of a toleration would be lost with it.
      silentMs: (name) =>
        this.#ask(({ history: { facts } }) =>
          name in facts.lostNodes ? sinceMs(facts.lostNodes[name]!, facts) : -Infinity,
        ),
      isUnheard: (name) =>
        this.#ask(({ history: { facts } }) => (facts.lostNodes[name] ?? Infinity) <= facts.electedMs),
      taintedMs: ({ metadata: { name = '' } }, taint) =>
        this.#ask(({ history: { facts } }) => {
          // The controller dates its own taints. A user's taint has no date, or one that the leader does not go by.
          const ownMs = Date.parse(taint.timeAdded ?? '') || STORY_EPOCH_MS;
          return sinceMs(facts.taintedAtMs[keyOfNodeTaint(name, taint)] ?? ownMs, facts);
        }),
      evictionSlotOf: () => ({ isAloneSilent: false, waitMs: 0 }),
      reset: ignore,
      forget: ignore,
      heardFrom: ignore,
      forgetRemovedTaints: ignore,
      recovered: ignore,
      changed: ignore,
    };
  }
}

/** The reads that go past the caches: an autoscaler's of its target, and a volume's of its claim. They do not lag or fail. */
function storeReader(pool: ObjectPool, ask: Questioning['ask']) {
  const get = (resource: ResourceRef, name: string, { namespace }: { namespace?: string }): Promise<NamedObject> => {
    const slot = pool.slotOf(pool.kinds.ofResource(resource)!, namespace, name);
    const found = ask((draft) => draft.stored(slot));
    return found === undefined ? Promise.reject(NOT_FOUND) : Promise.resolve(found.object as NamedObject);
  };
  return {
    get,
    kinds: () => pool.kinds.all,
    getScale: (...request: Parameters<typeof get>) => get(...request).then((one) => toScaleSubresource(one)),
  };
}
