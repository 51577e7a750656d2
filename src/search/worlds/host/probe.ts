/**
 * A test controller for the production controller runtime (the "host"). It keeps a number of Pods, and checks at each
 * call what a controller may assume of its host. So a broken promise is found at once, and not only in the rare order
 * in which it does harm.
 */
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX, type Informers } from '#actors/controllers/informers.ts';
import type { IntentContext } from '#actors/controllers/intent-context.ts';
import { buildPodDeletion } from '#actors/controllers/pod-writes.ts';
import { wakeOwnerOf } from '#actors/controllers/wakes.ts';
import { INTENT_RETRY_MIN_MS } from '#actors/machine.ts';
import type { ReconcilePlan, ReconcilePlanContext } from '#actors/plan.ts';
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, controllerReference, deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { PODS, REPLICA_SETS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { revisionOfObject, type SteppedApi } from './api.ts';
import type { SteppedClock } from './clock.ts';
import type { HostWorldSetup } from './setups.ts';

export const HOST_GUARANTEES = [
  'fence',
  'catchUp',
  'ownWrites',
  'createOnce',
  'oneAtATime',
  'intents',
  'answers',
  'backOff',
  'stops',
  'wakeUps',
  'converges',
  'errors',
] as const;
export type HostGuarantee = (typeof HOST_GUARANTEES)[number];

/** With the trait `waits`, the time at which the Pods count as available. It is past every other timer of a calm run. */
const AVAILABLE_AT_MS = 30_000;
const SLOW_PLAN_MS = 3;
export const PROBE_CALLS = 2;
export const PLANNED_MISTAKE = 'a mistake of the controller';

/** What the probes of all nodes share. */
export interface ProbeSurroundings {
  readonly setup: HostWorldSetup;
  readonly api: SteppedApi;
  readonly clock: SteppedClock;
  /** By the uid of an owner, the intents without a write that were performed for it. */
  readonly calls: Map<string, number>;
  throwsNext: boolean;
  report(rule: HostGuarantee, message: string): void;
  note(what: string): void;
}

/** What the probe knows of one owner in one term. */
interface Dealings {
  readonly term: number;
  /** The versions that the last plan was made from; undefined if another plan is owed anyway. */
  planned?: string | undefined;
  /** The intents of the last plan that may still begin. */
  intents: Intent[];
  isWriting: boolean;
  writtenRevision: number;
  failedAtMs?: number | undefined;
}

/** `confirm` does nothing. It follows each `write`, to show when the host goes on to the next intent. */
type Intent = { readonly of: Dealings } & (
  | { readonly kind: 'write'; readonly writes: Write[] }
  | { readonly kind: 'confirm' }
  | { readonly kind: 'call' }
);

interface Input {
  readonly owner: ReplicaSet;
  readonly pods: readonly Pod[];
}

export const probePodOf = (owner: ReplicaSet): KubeObject => ({
  metadata: {
    namespace: 'default',
    generateName: `${owner.metadata.name}-`,
    ownerReferences: [controllerReference({ ...owner, apiVersion: 'apps/v1', kind: 'ReplicaSet' })],
  },
});

const versionsOf = (objects: readonly KubeObject[]): string =>
  objects
    .map(revisionOfObject)
    .sort((a, b) => a - b)
    .join();

export class HostProbe {
  readonly controller: Controller;
  /** The term in which this node leads as far as it knows, and the store's revision at its election. */
  office: { term: number; revision: number } | undefined;
  readonly #around: ProbeSurroundings;
  readonly #dealings = new Map<string, Dealings>();

  constructor(around: ProbeSurroundings) {
    this.#around = around;
    this.controller = defineController<ReplicaSet, Input, ReconcilePlan<Intent>, Intent>({
      kind: 'ReplicaSet',
      apiVersion: 'apps/v1',
      component: 'probe',
      resource: REPLICA_SETS,
      wakes: [wakeOwnerOf(PODS)],
      life: { working: {}, settled: { isSettled: true } },
      observe: (owner, informers) => this.#observe(owner, informers),
      plan: (input, now) => this.#plan(input, now),
      perform: {
        write: (intent, act) => this.#write(intent, act),
        confirm: async (intent) => this.#begin(intent),
        call: async (intent, { object, requeue }) => {
          this.#begin(intent);
          const calls = (around.calls.get(object.metadata.uid!) ?? 0) + 1;
          around.calls.set(object.metadata.uid!, calls);
          if (calls > 1) return;
          intent.of.planned = undefined;
          requeue();
        },
      },
    });
  }

  hasPlanned(owner: ReplicaSet, pods: readonly KubeObject[]): boolean {
    return this.#dealingsWith(owner).planned === versionsOf([owner, ...pods]);
  }

  #dealingsWith({ metadata }: ReplicaSet): Dealings {
    const term = this.office?.term ?? 0;
    return this.#dealings.getOrInsertComputed(`${term} ${metadata.uid}`, () => ({
      term,
      intents: [],
      isWriting: false,
      writtenRevision: 0,
    }));
  }

  #observe(owner: ReplicaSet, informers: Informers): Input {
    const around = this.#around;
    const { name, uid = '' } = owner.metadata;
    const { isWriting, writtenRevision } = this.#dealingsWith(owner);
    const lacks = (resource: typeof PODS, revision: number): boolean => {
      const { unseen } = around.api.of(resource);
      // A cache that has listed again is ahead of the watches.
      const reached = Number(informers.whole(resource).resourceVersion());
      return unseen !== undefined && revisionOfObject(unseen.object) <= revision && reached < revision;
    };
    if (this.office === undefined) around.report('stops', `${name} is planned on a node that does not lead`);
    else if (lacks(PODS, this.office.revision) || lacks(REPLICA_SETS, this.office.revision))
      around.report('catchUp', `${name} is planned from a cache that lacks a write from before the election`);
    if (isWriting) around.report('oneAtATime', `${name} is planned while its last intent is under way`);
    if (lacks(PODS, writtenRevision))
      around.report('ownWrites', `${name} is planned from a cache that lacks its own write`);
    const pods = informers.pods.byIndex(BY_CONTROLLER_INDEX, uid);
    return { owner, pods: pods.filter(({ metadata }) => metadata.deletionTimestamp === undefined) };
  }

  #plan({ owner, pods }: Input, { nowMs, failure }: ReconcilePlanContext): ReconcilePlan<Intent> {
    const around = this.#around;
    const { traits } = around.setup;
    const { name, uid = '' } = owner.metadata;
    if (around.throwsNext) {
      around.throwsNext = false;
      throw new Error(PLANNED_MISTAKE);
    }
    if (traits.includes('slow')) around.clock.nowMs += SLOW_PLAN_MS;
    const of = this.#dealingsWith(owner);
    if (of.failedAtMs !== undefined && failure === undefined)
      around.report('backOff', `the plan of ${name} is not told that its intent has failed`);
    const wanted = owner.spec!.replicas!;
    const creation: Write = { verb: 'create', resource: PODS, namespace: 'default', object: probePodOf(owner) };
    const writes = [
      ...Array.from({ length: wanted - pods.length }, () => creation),
      ...pods.slice(wanted).map((pod) => buildPodDeletion(pod)),
    ];
    of.planned = versionsOf([owner, ...pods]);
    of.intents = [];
    // With nothing to repeat, the next success of any intent ends the failure.
    if (writes.length === 0) of.failedAtMs = undefined;
    if (writes.length > 0) of.intents.push({ kind: 'write', writes, of }, { kind: 'confirm', of });
    else if (traits.includes('calls') && (around.calls.get(uid) ?? 0) < PROBE_CALLS)
      of.intents.push({ kind: 'call', of });
    const waits = traits.includes('waits') && nowMs < AVAILABLE_AT_MS;
    const status = { replicas: pods.length, availableReplicas: waits ? 0 : pods.length };
    around.note(`${name} is planned with ${pods.length} of ${wanted} Pods`);
    return {
      state: of.intents.length > 0 ? 'working' : 'settled',
      intents: [...of.intents],
      status: deepEqual(status, owner.status) ? undefined : status,
      wakeAfterMs: waits ? AVAILABLE_AT_MS - nowMs : undefined,
    };
  }

  #begin(intent: Intent): void {
    const { of } = intent;
    if (of.term !== this.office?.term) this.#around.report('stops', `an intent of term ${of.term} begins after it`);
    if (of.isWriting || of.intents.shift() !== intent)
      this.#around.report('intents', 'an intent begins although the one before it has not succeeded');
  }

  async #write(intent: Intent & { kind: 'write' }, act: IntentContext<ReplicaSet>): Promise<void> {
    const around = this.#around;
    const { of, writes } = intent;
    const { name, uid } = act.object.metadata;
    this.#begin(intent);
    if (of.failedAtMs !== undefined && (act.failures === 0 || around.clock.nowMs < of.failedAtMs + INTENT_RETRY_MIN_MS))
      around.report('backOff', `${name} repeats a refused intent as if it had not failed`);
    of.isWriting = true;
    of.failedAtMs = undefined;
    try {
      const written = await act.write(writes);
      const creates = writes[0]?.verb === 'create';
      const own = new Set(written.filter((pod) => controllerOf(pod)?.uid === uid).map(revisionOfObject));
      if (creates && own.size !== writes.length)
        around.report('answers', `${name} is told of success, and gets ${own.size} of its ${writes.length} new Pods`);
      // A Pod that was terminating already looks the same after another deletion, so only its first one is awaited.
      const { changes } = around.api.of(PODS);
      const effectOf = (pod: KubeObject): KubeObject =>
        changes.find(({ object: { metadata } }) => metadata?.uid === pod.metadata?.uid && metadata?.deletionTimestamp)
          ?.object ?? pod;
      of.writtenRevision = Math.max(0, ...(creates ? written : written.map(effectOf)).map(revisionOfObject));
    } catch (error) {
      of.intents = [];
      if (isApiError(error, 'Forbidden')) of.failedAtMs = around.clock.nowMs;
      if (isApiError(error, 'NotFound')) around.report('answers', `${name} fails to delete a Pod that is gone`);
      throw error;
    } finally {
      of.isWriting = false;
    }
  }
}
