/**
 * The workload of a measurement on a simulated or real cluster: executes the steps of a scenario (`story`) in turn, and
 * times each.
 * Read next: pods-story.ts (the story of `pods`), running-checks.ts and checked-run.ts (the two ways to check one).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { ExperimentRun, MeasuredStorySpec, RunMeasures } from '#src/lab/measurement/experiment.ts';
import { isServingPod } from '#src/search/model-checker/guarantees.ts';
import { LANE_KINDS } from '#src/search/model-checker/objects.ts';
import { measuresOfSteps } from '#src/lab/measurement/measures.ts';
import { absentFor, type RunClock } from '#src/lab/measurement/phases.ts';
import type { ExperimentApi } from '#src/lab/simulated/experiment-api.ts';
import {
  awaitsDeletion,
  describeUnseenDeletion,
  type StepOf,
  type StoryStep,
  titleOfObject,
  titleOfStep,
  whatWaitLacks,
} from '#src/sim/story/steps.ts';
import { CONVERGING_KINDS, findUnconverged } from './convergence.ts';
import { ObservedCluster } from './observed.ts';
import type { NodesRun } from './on-nodes.ts';
import { StoryPlayer } from './player.ts';
import { StoryPodCounts } from './pod-counts.ts';
import type { ObservedObject } from './pretended-nodes.ts';
import { type RecordedChange, StoryRecorder } from './recorder.ts';
import { RunningChecks, type StoryJudgement } from './running-checks.ts';
import { memberTurnsOf } from '#src/lab/measurement/nearness.ts';
import type { Pod } from '#src/api/objects/pod.ts';

/** It includes the pulling of images. */
export const STORY_SETUP_MS = 300_000;
const POLL_MS = 500;
/** The time in which open watches bring what they still lack, and the most in which one member is back after the faults. */
const CATCH_UP_MS = 200;
const RETURN_MS = 30_000;

/** A user's story, or that of `pods`, which has the other members. */
export interface StoryPlan extends MeasuredStorySpec {
  /** The only kinds that it needs followed. */
  kinds?: readonly string[];
  setupLimit?: { ms: number; why: string };
  /** Once the window is over, the story goes from such a step to `nextRequired`. */
  isOptional?: (at: number) => boolean;
  nextRequired?: (at: number) => number;
  measure?: (progress: StoryProgress) => RunMeasures;
}

export interface StepTime {
  /** The index of the step that began the change. */
  at: number;
  ms: number;
  /** For each Pod that was created during it: the time from the step's beginning until it was ready. */
  podReadyMs: number[];
}

export interface StoryProgress {
  times: readonly StepTime[];
  /** The first step that has not finished; undefined if there is none. */
  nextStep: number | undefined;
}

export interface MeasuredStoryHooks {
  /** Only agents are lost, so real nodes need none. */
  loseAgent?: (name: string) => void;
  setLoad?: (step: StepOf<'load'>) => void;
}

/** Judges the story that is being timed. */
export type StoryWitness = Pick<NodesRun, 'takeStep' | 'rest' | 'playWith'>;

export class MeasuredStory {
  /** The newest state that any member has shown, so that no time depends on which member a fault hits. */
  readonly cluster: ObservedCluster;
  /** The first error of the story or of its watches: LAB_STORY for a mistake, LAB_WAIT or LAB_CLUSTER. */
  failure: Error | undefined;
  /** The `load` steps that were taken so far. */
  readonly loads: StoryStep[] = [];
  readonly #spec: StoryPlan;
  /** A story that keeps its nodes and faults has a witness instead. */
  readonly #checks: RunningChecks | undefined;
  readonly #hasFaults: boolean;
  readonly #recorders: StoryRecorder[];
  readonly #player: StoryPlayer;
  /** By uid: the newest revision that was seen, and that of the last write, which is Infinity for a deletion. */
  readonly #seen = new Map<string, number>();
  readonly #written = new Map<string, number>();
  readonly #times: StepTime[] = [];
  /** The change that is being timed, with the new Pods that are not ready yet. */
  #change: (Omit<StepTime, 'ms'> & { beganMs: number; unready: Set<string> }) | undefined;
  readonly #lostNodes = new Set<string | undefined>();
  readonly #pods = new StoryPodCounts(this.#lostNodes);
  #finished = 0;
  #hasBegun = false;
  #isWindowOver = false;
  #isStopped = false;
  /** The newest revision when it was stopped. */
  #lastRevision = 0;
  #isOver = false;
  readonly #stuckSteps = new Set<number>();

  constructor(
    api: ExperimentApi,
    { world, variant }: ExperimentRun,
    story: StoryPlan,
    { loseAgent, setLoad }: MeasuredStoryHooks = {},
  ) {
    const { members, load } = world;
    this.#spec = story;
    this.#hasFaults = world.faults.length > 0;
    this.#checks = story.checked
      ? undefined
      : new RunningChecks(story, { waive: world.pods.waive, without: variant.without });
    const team = { revisions: new Map<string, number>(), renewsWatches: this.#hasFaults };
    const time = { nowMs: () => api.nowMs(), sleep: (ms: number) => api.wait(ms) };
    this.#recorders = memberTurnsOf(world, load).map((member, at, turns) => {
      const see = (change: RecordedChange): void => void api.travelBack(member).then(() => this.#see(change));
      return new StoryRecorder(
        {
          call: (turn, ...request) => api.call(turns[(at + turn) % members]!, ...request),
          open: (_turn, path) => api.open(member, path),
        },
        time,
        this.fail,
        { ...team, see },
      );
    });
    this.cluster = new ObservedCluster({ time, api: { send: (...request) => this.#send(...request) } });
    this.#player = new StoryPlayer(this.cluster, {
      discovery: this.#recorders[0]!.discovery,
      follow: (...kind) => this.#follow(...kind),
      setLoad: setLoad ?? ((step) => void this.loads.push(step)),
      loseNode: (name) => {
        this.noteLostNode(name);
        loseAgent!(name);
      },
    });
  }

  readonly fail = (error: unknown): void => {
    if (!this.#isStopped) this.failure ??= error as Error;
    this.close();
  };

  async follow(): Promise<void> {
    const checked = this.#checks === undefined ? [] : LANE_KINDS;
    for (const kind of this.#spec.kinds ?? [...CONVERGING_KINDS, 'PersistentVolumeClaim', ...checked])
      await this.#follow(kind);
    await this.#player.followAwaitedDeletions(this.#spec.steps);
  }

  /** Applies `setup`, and waits until it has converged. @throws LAB_STORY, LAB_CLUSTER. */
  async setUp(): Promise<void> {
    await this.follow();
    await this.#player.createNamespacesOf(this.#spec);
    await this.#player.take({ do: 'apply', objects: this.#spec.setup }, 'setup');
    const { setupLimit } = this.#spec;
    if (await this.#until(() => this.#hasConverged(), setupLimit?.ms ?? STORY_SETUP_MS)) return;
    if (setupLimit !== undefined) throw new KontikiError('LAB_CLUSTER', setupLimit.why, 'later');
    const waiting = titleOfObject(findUnconverged([...this.cluster.objects.values()]) ?? {});
    throw new KontikiError(
      'LAB_CLUSTER',
      `${waiting} of 'setup' is not ready after ${STORY_SETUP_MS / 1000} s; check its images, and that its Pods fit`,
      'later',
    );
  }

  /** Never rejects: see `failure`. */
  async play(witness?: StoryWitness): Promise<void> {
    this.#hasBegun = true;
    this.#pods.begin();
    await (witness?.playWith(() => this.#takeSteps(witness)) ?? this.#takeSteps()).catch(this.fail);
    this.#isOver = true;
  }

  isSettled(): boolean {
    return this.#isOver || this.#isStopped;
  }

  endWindow(): void {
    this.#isWindowOver = true;
  }

  /** The index of the step that is being taken. */
  get step(): number | undefined {
    return this.#hasBegun && this.#finished < this.#spec.steps.length ? this.#finished : undefined;
  }

  /** A node that a fault has switched off is as one that a step has lost. */
  noteLostNode(name: string): void {
    this.#lostNodes.add(name);
    this.#pods.dropLostPods();
  }

  /** A step that is under way counts as unfinished. The watches go on, for `judge`. */
  stop(): void {
    if (!this.#isStopped) this.#lastRevision = this.cluster.revision;
    this.#isStopped = true;
  }

  close(): void {
    this.stop();
    for (const recorder of this.#recorders) recorder.stop();
  }

  /**
   * Call it after `stop`, when the faults are healed. Each kind has its own watch, and a state with the newest of one kind
   * and not of another is one that the store never had. So they first get time to catch up.
   */
  async judge(clock: Pick<RunClock, 'pass'>): Promise<StoryJudgement> {
    const isJudged = this.#checks !== undefined && this.failure === undefined;
    const renewals = isJudged && this.#hasFaults ? this.#recorders.map((recorder) => recorder.renewWatches()) : [];
    if (renewals.length > 0) await clock.pass(RETURN_MS, () => renewals.some((isOpen) => isOpen()));
    if (isJudged) await clock.pass(CATCH_UP_MS);
    this.close();
    return isJudged ? this.#checks.judge(this.#lastRevision) : {};
  }

  measures(): RunMeasures {
    const times = this.#times;
    if (this.#spec.measure !== undefined) return this.#spec.measure({ times, nextStep: this.step });
    const ofSteps = measuresOfSteps(this.#spec).map(({ name, at }) => ({
      name,
      at,
      time: times.find((one) => one.at === at),
    }));
    const lacking = ofSteps.flatMap(({ name, at, time }) =>
      time === undefined || this.#stuckSteps.has(at) ? name : [],
    );
    const unfinishedSteps = this.#spec.steps.length - this.#finished;
    const what = "a step was not complete, by its 'wait' or else by all workloads having their Pods";
    return {
      values: { unfinishedSteps, ...this.#pods.values() },
      samples: {
        ...Object.fromEntries(ofSteps.map(({ name, time }) => [name, time ? [time.ms] : []])),
        stepMs: times.map(({ ms }) => ms),
        podReadyMs: times.flatMap(({ podReadyMs }) => podReadyMs),
      },
      ...((unfinishedSteps > 0 || this.#stuckSteps.size > 0) && {
        absent: absentFor(['stepMs', 'podReadyMs', ...lacking].join(' '), what),
      }),
    };
  }

  async #takeSteps(witness?: StoryWitness): Promise<void> {
    const { steps } = this.#spec;
    const { time } = this.cluster;
    for (let at = 0; at < steps.length; at = this.#finished) {
      if (this.#isWindowOver && this.#spec.isOptional?.(at) === true) {
        this.#finished = this.#spec.nextRequired!(at);
        continue;
      }
      const step = steps[at]!;
      // The waits after a change say when it is complete, and take the place of convergence.
      const isLastPart = steps[at + 1]?.do !== 'wait';
      const isChange = step.do !== 'sleep' && step.do !== 'wait';
      const take = async (): Promise<void> => {
        if (step.do === 'sleep') return void (await this.#until(() => false, step.ms));
        // A load changes no object, so only a `wait` can say when its effect is complete.
        this.#change =
          step.do === 'load' && isLastPart
            ? undefined
            : { at, beganMs: time.nowMs(), podReadyMs: [], unready: new Set() };
        await this.#player.take(step, `step ${at + 1} (${titleOfStep(step)})`);
      };
      if (isChange) await this.#followKindsOf(step);
      await this.#noteStep(step);
      let endMs: number | undefined;
      if (step.do === 'wait') {
        const waited = this.#wait(step).then((isMet) => void (endMs = isMet ? time.nowMs() : undefined));
        // The witness has the patience of a story, after which a wait is a finding.
        if (witness !== undefined) waited.catch(this.fail);
        if ((await witness?.takeStep(step, at)) === false) return;
        await waited;
        if (endMs === undefined) return;
      } else if (witness === undefined) await take();
      else if (!(await witness.takeStep(step, at, take))) return;
      let isAtRest = false;
      // Most guarantees apply only at rest, so a story with checks has the patient user.
      const rested = isLastPart ? witness?.rest().then(() => void (isAtRest = true), this.fail) : undefined;
      if (isChange && isLastPart) {
        await this.#until(() => isAtRest || this.#hasConverged());
        if (!this.#hasConverged()) this.#stuckSteps.add(at);
      }
      if (this.#isStopped) return;
      this.#finished += 1;
      if (isLastPart && this.#change !== undefined) {
        const { beganMs, unready: _unready, ...change } = this.#change;
        this.#times.push({ ...change, ms: (endMs ?? time.nowMs()) - beganMs });
        this.#change = undefined;
      }
      await rested;
    }
  }

  async #noteStep(step: StoryStep): Promise<void> {
    if (this.#checks === undefined) return;
    const targets = 'target' in step && step.do !== 'wait' ? (await this.#player.selectorOf(step))() : [];
    this.#checks.noteStep(step, {
      targets,
      objects: [...this.cluster.objects.values()],
      revision: this.cluster.revision,
    });
  }

  async #wait(step: StepOf<'wait'>): Promise<boolean> {
    const select = await this.#player.selectorOf(step);
    const isCaughtUp = (): boolean =>
      this.#written.entries().every(([uid, revision]) => revision === Infinity || this.#hasSeen(uid, revision));
    const isMet = await this.#until(() => isCaughtUp() && whatWaitLacks(step, select()) === undefined, step.timeoutMs);
    // The run is not measured, since the step's time would be that of no deletion.
    if (isMet && awaitsDeletion(step) && !(await this.#player.hasSeenTargetOf(step)))
      throw new KontikiError('LAB_WAIT', describeUnseenDeletion(step, this.#spec.steps), 'never');
    return isMet;
  }

  /** Discovery is no part of a step's time. A kind that the step itself defines cannot be looked up before. */
  async #followKindsOf(step: StoryStep): Promise<void> {
    if ('target' in step) await this.#player.selectorOf(step);
    if (step.do === 'apply' && !step.objects.some(({ kind }) => kind === 'CustomResourceDefinition'))
      for (const { kind = '', apiVersion } of step.objects) await this.#follow(kind, apiVersion);
  }

  async #follow(kind: string, apiVersion?: string): Promise<void> {
    const [own, ...others] = this.#recorders.map((recorder) => recorder.follow(kind, apiVersion));
    // Another member may be down, and must not delay the step.
    for (const other of others) other.catch(this.fail);
    await own;
  }

  async #send(...request: Parameters<ObservedCluster['send']>): ReturnType<ObservedCluster['send']> {
    const answer = await this.#recorders[0]!.cluster.send(...request);
    const [method] = request;
    const {
      kind = '',
      metadata,
      details,
    } = (answer.body ?? {}) as Partial<ObservedObject> & { details?: { uid?: string } };
    const uid = metadata?.uid ?? details?.uid;
    if (
      method !== 'GET' &&
      answer.code < 300 &&
      uid !== undefined &&
      (this.#seen.has(uid) || CONVERGING_KINDS.includes(kind))
    )
      this.#written.set(uid, method === 'DELETE' ? Infinity : Number(metadata?.resourceVersion));
    return answer;
  }

  #see(change: RecordedChange): void {
    const object = change.object as ObservedObject;
    const { uid } = object.metadata;
    const revision = change.type === 'DELETED' ? Infinity : change.revision;
    if (this.#hasSeen(uid, revision)) return;
    const timed = this.#change;
    if (timed !== undefined && object.kind === 'Pod') {
      if (!this.#seen.has(uid)) timed.unready.add(uid);
      if (isServingPod(object as Pod) && timed.unready.delete(uid))
        timed.podReadyMs.push(this.cluster.time.nowMs() - timed.beganMs);
    }
    if (object.kind === 'Pod') this.#pods.see(object as Pod, change.type === 'DELETED');
    this.#seen.set(uid, revision);
    this.#checks?.see(change);
    this.cluster.see(change);
  }

  #hasSeen(uid: string, revision: number): boolean {
    return (this.#seen.get(uid) ?? 0) >= revision;
  }

  /** Until the watches have brought the step's own writes, all would still look converged. */
  #hasConverged(): boolean {
    // The Pods of a lost node look ready until the cluster has noticed the loss, and that wait is part of the step.
    const isAlive = (object: ObservedObject): boolean =>
      object.kind !== 'Pod' || !this.#lostNodes.has((object as Pod).spec?.nodeName);
    return (
      this.#written.entries().every((written) => this.#hasSeen(...written)) &&
      findUnconverged([...this.cluster.objects.values()].filter(isAlive)) === undefined
    );
  }

  /** Looks at each change. Returns false after the limit, or when the run is over. */
  async #until(isTrue: () => boolean, limitMs = Infinity): Promise<boolean> {
    const { time, listeners } = this.cluster;
    const { promise, resolve } = Promise.withResolvers<true>();
    const look = (): void => void (isTrue() && resolve(true));
    listeners.add(look);
    let isMet = isTrue();
    for (const endMs = time.nowMs() + limitMs; !isMet && !this.#isStopped && time.nowMs() < endMs;) {
      const woke = await Promise.race([promise, time.sleep(Math.min(POLL_MS, Math.ceil(endMs - time.nowMs())))]);
      // Rest comes without any change.
      isMet = woke === true || isTrue();
    }
    listeners.delete(look);
    return isMet;
  }
}
