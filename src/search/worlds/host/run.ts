/**
 * One run of the simulation of the controller runtime: the possible steps, their effects, and the guarantees that
 * concern the store.
 */
import { QUEUE_KEY_INTERVAL_MS_MAX } from '#actors/controllers/work-queue.ts';
import type { HostSafeguards } from '#actors/safeguards.ts';
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { PODS, REPLICA_SETS } from '#src/api/resources.ts';
import type { GuaranteeViolation, SimSearchRun, SimStateSummary } from '#src/search/world.ts';
import type { Prng } from '#src/sim/random.ts';
import { SteppedApi } from './api.ts';
import { SteppedClock } from './clock.ts';
import { HostNode } from './node.ts';
import { type HostGuarantee, PROBE_CALLS, probePodOf, type ProbeSurroundings } from './probe.ts';
import {
  HOST_EVENTS,
  HOST_PROCESSES,
  type HostAction,
  type HostEvent,
  type HostStep,
  type HostWorldSetup,
} from './setups.ts';

export interface HostWorldOptions {
  /** Resolves when every promise that can settle has settled. */
  readonly settle: () => Promise<void>;
  readonly safeguards: HostSafeguards;
}

/** For each owner, the steps after the last event within which a run must end. A calm run takes about ten. */
const STEPS_MAX = 300;
const TURNS_MAX = 1000;
/** The timers that may fire while a message waits. An actor that waits for its cache sets ever new ones. */
const OVERTAKING_TIMERS_MAX = 6;

export class HostRun implements SimSearchRun<HostStep>, ProbeSurroundings {
  broken: GuaranteeViolation | undefined;
  throwsNext = false;
  readonly setup: HostWorldSetup;
  readonly api: SteppedApi;
  readonly clock = new SteppedClock();
  readonly calls = new Map<string, number>();
  readonly #settle: () => Promise<void>;
  /** The leader is first. */
  readonly #nodes: HostNode[];
  #notes: string[] = [];
  #eventCount = 0;
  #sinceEvent = { steps: 0, overtakingTimers: 0 };
  #mostReplicas: number;
  /**
   * Set while no event can tell an owner of its own write: it has deleted a Pod that was released, or a new list comes after its
   * new Pod has left it. Only the host's recheck then ends its wait.
   */
  #hasWriteWithoutEvent = false;

  static async begin(setup: HostWorldSetup, options: HostWorldOptions): Promise<HostRun> {
    const run = new HostRun(setup, options);
    await options.settle();
    run.#nodes[0]!.elect();
    await run.#finishTurns();
    return run;
  }

  private constructor(setup: HostWorldSetup, { settle, safeguards }: HostWorldOptions) {
    this.setup = setup;
    this.#settle = settle;
    this.#mostReplicas = Math.max(setup.pods, setup.replicas);
    this.api = new SteppedApi({ deletesGracefully: setup.traits.includes('graceful') });
    for (let number = 1; number <= setup.owners; number += 1) {
      const owner = this.#createOwner(`owner${number}`);
      for (let count = 0; count < setup.pods; count += 1) this.api.commit(PODS, 'ADDED', probePodOf(owner));
    }
    for (const resource of [PODS, REPLICA_SETS]) this.api.of(resource).release();
    const seeds = setup.events.includes('elect') ? [1, 2] : [1];
    this.#nodes = seeds.map((seed) => new HostNode(this, { seed, safeguards }));
  }

  report(rule: HostGuarantee, message: string): void {
    this.broken ??= { rule, message };
  }

  note(what: string): void {
    this.#notes.push(what);
  }

  /** The next event of the setup, if it can happen now. */
  get event(): HostEvent | undefined {
    const event = this.setup.events[this.#eventCount];
    return event !== undefined && this.can(event) ? event : undefined;
  }

  can(step: HostAction): boolean {
    return this.#effectOf(step) !== undefined;
  }

  *walk(prng: Prng): Iterable<HostStep> {
    // With equal weights no process would lag for long.
    const weighted = HOST_PROCESSES.flatMap((one) => Array<HostAction>(prng.below(3) === 0 ? 1 : 20).fill(one));
    for (;;) {
      const { event } = this;
      const possible = HOST_PROCESSES.filter((one) => this.can(one));
      const steps = weighted.filter((one) => possible.some((other) => other === one));
      if (event !== undefined && (steps.length === 0 || prng.below(5) === 0)) yield { do: event };
      else if (steps.length > 0) yield { do: steps[prng.below(steps.length)]! };
      else return;
    }
  }

  async take({ do: step }: HostStep): Promise<boolean> {
    const effect = this.#effectOf(step);
    if (effect === undefined) return false;
    this.#notes = [];
    this.#sinceEvent.steps += 1;
    if (step in HOST_EVENTS) {
      this.note(HOST_EVENTS[step as HostEvent]);
      this.#eventCount += 1;
      this.#sinceEvent = { steps: 0, overtakingTimers: 0 };
    }
    effect();
    await this.#finishTurns();
    if (this.#sinceEvent.steps > STEPS_MAX * this.setup.owners)
      this.report('converges', `the host is still at work after ${this.#sinceEvent.steps} steps without a fault`);
    if (!this.#hasMessages() && (this.clock.waitMs ?? Infinity) > QUEUE_KEY_INTERVAL_MS_MAX) this.#judgeIdle();
    return true;
  }

  situation(): SimStateSummary {
    const possible = HOST_PROCESSES.filter((one) => this.can(one));
    return { name: `${this.#eventCount} ${possible.join()} ${this.api.of(PODS).objects.size} ${this.api.log.length}` };
  }

  tell(): string {
    return this.#notes.join('; ');
  }

  async #finishTurns(): Promise<void> {
    for (let turns = 0; turns < TURNS_MAX; turns += 1) {
      await this.#settle();
      if (!this.clock.turn()) return;
    }
    this.report('converges', `the host is still busy after ${TURNS_MAX} turns of the event loop`);
  }

  #hasMessages(): boolean {
    return HOST_PROCESSES.some((one) => one !== 'time' && this.can(one));
  }

  /** Returns undefined if the step is not possible now. */
  #effectOf(step: HostAction): (() => void) | undefined {
    const { api, clock } = this;
    const [request] = api.log;
    switch (step) {
      case 'depose':
        if (this.#nodes[1]?.probe.office === undefined) return undefined;
        return () => {
          this.note('the former leader learns of the election');
          this.#nodes[1]!.depose();
        };
      case 'apply':
      case 'refuse':
        return request && (() => this.#apply(step === 'refuse'));
      case 'answer':
        if (api.answers.length === 0) return undefined;
        return () => {
          this.note('the answer arrives');
          api.answers.shift()!();
        };
      case 'seeOwner':
      case 'seePod': {
        const collection = api.of(step === 'seePod' ? PODS : REPLICA_SETS);
        const { unseen } = collection;
        if (unseen === undefined) return undefined;
        return () => {
          this.note(`the cache sees that ${unseen.object.metadata?.name} is ${unseen.type.toLowerCase()}`);
          collection.release(1);
        };
      }
      case 'time': {
        const overtaking = this.#sinceEvent.overtakingTimers + (this.#hasMessages() ? 1 : 0);
        if (clock.waitMs === undefined || overtaking > OVERTAKING_TIMERS_MAX) return undefined;
        return () => {
          this.#sinceEvent.overtakingTimers = overtaking;
          this.note(`a timer fires after ${clock.waitMs} ms`);
          clock.fireNextTimer();
        };
      }
      case 'drop':
        return request && (() => api.log.shift()!.answer.reject(new Error('no answer')));
      case 'timeOut':
        return request && (() => api.log.at(-1)!.answer.reject(new Error('no answer')));
      case 'elect':
        return this.#nodes[1] && (() => this.#nodes.reverse()[0]!.elect());
      case 'reelect':
        return () => this.#nodes[0]!.elect();
      case 'expire':
        return () => {
          this.#hasWriteWithoutEvent ||= api.of(PODS).unseenCreations.some((pod) => !pod || !controllerOf(pod));
          for (const resource of [PODS, REPLICA_SETS]) api.of(resource).expire();
        };
      case 'failRead':
        return request && (() => void (api.failsNextRead = true));
      case 'throw':
        return () => void (this.throwsNext = true);
      default:
        return this.#effectOfEdit(step);
    }
  }

  #effectOfEdit(step: HostEvent): (() => void) | undefined {
    const { api } = this;
    const owner = api.of(REPLICA_SETS).objects.get('owner1') as ReplicaSet | undefined;
    if (owner === undefined) return undefined;
    const pod = this.#podsByOwner().get(owner.metadata.uid)?.at(-1);
    if (step === 'removePod') return pod && (() => api.commit(PODS, 'DELETED', pod));
    if (step === 'releasePod')
      return pod && (() => api.commit(PODS, 'MODIFIED', { metadata: { ...pod.metadata, ownerReferences: [] } }));
    if (step === 'deleteOwner' || step === 'replaceOwner')
      return () => {
        api.commit(REPLICA_SETS, 'DELETED', owner);
        if (step === 'replaceOwner') this.#createOwner('owner1');
      };
    const replicas = owner.spec!.replicas! + (step === 'grow' ? 1 : -1);
    if (replicas < 0) return undefined;
    return () => {
      this.#mostReplicas = Math.max(this.#mostReplicas, replicas);
      api.commit(REPLICA_SETS, 'MODIFIED', { ...owner, spec: { ...owner.spec, replicas } } as KubeObject);
    };
  }

  #createOwner(name: string): ReplicaSet {
    const spec = { replicas: this.setup.replicas, selector: { matchLabels: { app: name } } };
    const owner = { metadata: { namespace: 'default', name }, spec, status: { replicas: 0, availableReplicas: 0 } };
    return this.api.commit(REPLICA_SETS, 'ADDED', owner) as ReplicaSet;
  }

  #podsByOwner(): Map<string | undefined, KubeObject[]> {
    const pods = this.api.of(PODS).objects.values();
    return Map.groupBy(
      pods.filter(({ metadata }) => metadata?.deletionTimestamp === undefined),
      (pod) => controllerOf(pod)?.uid,
    );
  }

  #apply(refusesFirst: boolean): void {
    const { senderTerm, writes } = this.api.log[0]!;
    const results = this.api.apply({ refusesFirst });
    const told = results.map(
      (one, at) => `${writes[at]!.verb} ${one.ok ? one.object.metadata?.name : `fails (${one.error.message})`}`,
    );
    this.note(`a request of term ${senderTerm} arrives: ${told.join(', ')}`);
    this.#hasWriteWithoutEvent ||= results.some(
      (one, at) => one.ok && writes[at]!.verb === 'delete' && one.object.metadata?.ownerReferences?.length === 0,
    );
    if (senderTerm !== this.api.term && results.some(({ ok }) => ok))
      this.report('fence', `a write of term ${senderTerm} is applied in term ${this.api.term}`);
    for (const [uid, { length }] of this.#podsByOwner())
      if (uid !== undefined && length > this.#mostReplicas)
        this.report('createOnce', `an owner has ${length} Pods, and never wanted more than ${this.#mostReplicas}`);
  }

  /** A long timer may still wake an actor, but that would hide a lost wake-up. */
  #judgeIdle(): void {
    const { probe, controllers } = this.#nodes[0]!;
    const podsByOwner = this.#podsByOwner();
    const hasEnded = this.clock.waitMs === undefined;
    const owners = [...this.api.of(REPLICA_SETS).objects.values()] as ReplicaSet[];
    const unplanned = owners.find((owner) => !probe.hasPlanned(owner, podsByOwner.get(owner.metadata.uid) ?? []));
    // The excuse ends with the wait, so that later wake-ups of this run are checked again.
    if (unplanned === undefined) this.#hasWriteWithoutEvent = false;
    else if (hasEnded || !this.#hasWriteWithoutEvent)
      this.report(
        'wakeUps',
        `${unplanned.metadata.name} has not been planned since its last change, and the queue is idle`,
      );
    if (!hasEnded) return;
    for (const owner of owners) {
      const { metadata, spec, status } = owner;
      const pods = podsByOwner.get(metadata.uid) ?? [];
      if (pods.length !== spec?.replicas || status?.availableReplicas !== pods.length)
        this.report(
          'converges',
          `${metadata.name} wants ${spec?.replicas} Pods, has ${pods.length} and reports ${status?.availableReplicas}, and nothing more happens`,
        );
      if (this.setup.traits.includes('calls') && (this.calls.get(metadata.uid!) ?? 0) < PROBE_CALLS)
        this.report('converges', `${metadata.name} is not planned again after an intent without a write`);
    }
    // Listing an actor makes a plan for it.
    if (this.broken === undefined && !this.throwsNext && controllers.listActors().length > 0)
      this.report('converges', 'the host keeps an actor that has nothing to do');
  }
}
