/**
 * Runs a story (a scripted scenario of API writes and allowed faults) once on complete nodes, simulated or real. The
 * seed chooses the moments of steps and faults, counted in changes of the store and not in time, so that they fall into
 * the controllers' work on a cluster of any speed.
 * Read next: history.ts (the checks), simulated-nodes.ts and real-nodes.ts (the two clusters).
 */
import { AUTOSCALER_SYNC_PERIOD_MS } from '#actors/autoscaler/autoscalers.ts';
import { isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { TestbedClock } from '#src/lab/controllers/stage.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { DEFAULT_STABILIZATION_SECONDS } from '#src/search/model-checker/autoscaler-guarantees.ts';
import { type StoryChecks, WAITS } from '#src/search/model-checker/checks.ts';
import { isServingPod } from '#src/search/model-checker/guarantees.ts';
import { LANE_RESOURCES } from '#src/search/model-checker/objects.ts';
import {
  ACTOR_FAULT_NAMES,
  type ActorFaultCounts,
  type ActorStory,
  describeUserStep,
  storyNodeName,
} from '#src/search/model-checker/story.ts';
import type { StoryAnswer, StoryTally } from '#src/search/model-checker/tally.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { FaultInjector } from '#src/sim/fault-injector.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import { type StepOf, type StoryStep, titleOfObject, titleOfStep } from '#src/sim/story/steps.ts';
import { listDisturbed, orderHistory, type StoryMark, StoryWalk, tellHistory } from './history.ts';
import type { ObservedCluster } from './observed.ts';
import { StoryPlayer } from './player.ts';
import { type StoryApi, StoryRecorder } from './recorder.ts';
import { refusePodsForServers } from './worker-nodes.ts';

const POLL_MS = 5;
const QUIET_MS = 2000;
/** What is still wrong after so much silence stays wrong, unless the objects name a longer time. A back-off begins at 10 s. */
const PATIENCE_MS = 45_000;
/** An autoscaler that flaps is right for one period at a time, and a new Pod's usage counts only in the second. */
const AUTOSCALER_QUIET_MS = 2 * AUTOSCALER_SYNC_PERIOD_MS + QUIET_MS;
const BUSY_MS_MAX = 300_000;
/** A rollout of two Pods makes about twice as many changes. */
const CHANGES_BEFORE_MAX = 20;
/** A node renews its Lease every 10 s, and the times in objects are rounded down. */
const HEARTBEAT_AGE_MS_MAX = 15_000;

export interface StoryNodes {
  readonly api: StoryApi;
  readonly time: TestbedClock;
  readonly faults: FaultTarget;
  /** Makes the nodes ready for Pods. `failed` gets the errors of work in the background. */
  prepare(cluster: ObservedCluster, failed: (error: unknown) => void): Promise<StoryMachines>;
}

export interface StoryMachines {
  readonly models: readonly string[];
  loseNode(name: string): void;
  crashContainer(pod: Pod): void;
  /** Only simulated containers can be given a load. */
  setLoad?(step: StepOf<'load'>): void;
  /** A cluster with a container that will end after its sleep is not at rest. */
  hasSleepingContainer?(): boolean;
}

export interface StoryRunSetup {
  readonly story: ActorStory;
  readonly seed: number;
  readonly checks: StoryChecks;
  readonly tally: StoryTally;
}

/** Returns the first finding of each cause. @throws LAB_STORY and LAB_INVARIANT for a mistake, LAB_CLUSTER for an accident. */
export async function playStoryOnNodes(nodes: StoryNodes, setup: StoryRunSetup): Promise<LabFinding[]> {
  const failure = Promise.withResolvers<never>();
  const { started, stop } = startStoryOnNodes(nodes, setup, failure.reject);
  try {
    return await Promise.race([failure.promise, started.then((run) => run.play())]);
  } finally {
    stop();
  }
}

/** Prepares the nodes, and follows all that the checks read. `failed` gets the errors of work in the background. */
export function startStoryOnNodes(
  nodes: StoryNodes,
  setup: StoryRunSetup,
  failed: (error: unknown) => void,
): { started: Promise<NodesRun>; stop: () => void } {
  refusePodsForServers(setup.story);
  const recorder = new StoryRecorder(nodes.api, nodes.time, failed);
  const injector = new FaultInjector(nodes.faults);
  const start = async (): Promise<NodesRun> => {
    for (const [kind, { group, version }] of Object.entries(LANE_RESOURCES))
      await recorder.follow(kind, group === '' ? version : `${group}/${version}`);
    const machines = await nodes.prepare(recorder.cluster, failed);
    for (const name of machines.models) setup.tally.models.add(name);
    return new NodesRun(setup, { recorder, machines, injector });
  };
  const stop = (): void => {
    injector.heal();
    recorder.stop();
  };
  return { started: start(), stop };
}

const replicasOf = (object: KubeObject): number => (object as { spec?: { replicas?: number } }).spec?.replicas ?? 0;

/** It plays the story itself, or is the witness of a measurement that takes and times the steps (checked-run.ts). */
export class NodesRun {
  readonly #recorder: StoryRecorder;
  readonly machines: StoryMachines;
  readonly #setup: StoryRunSetup;
  readonly #injector: FaultInjector;
  readonly #player: StoryPlayer;
  readonly #marks: StoryMark[] = [];
  #wait: StoryAnswer | undefined;
  #stepsBegun = 0;
  /** The replicas of the workload that the last step has changed. */
  #changingPods = 0;

  constructor(
    setup: StoryRunSetup,
    { recorder, machines, injector }: { recorder: StoryRecorder; machines: StoryMachines; injector: FaultInjector },
  ) {
    this.#injector = injector;
    this.#recorder = recorder;
    this.machines = machines;
    this.#setup = setup;
    this.#player = new StoryPlayer(recorder.cluster, {
      discovery: recorder.discovery,
      follow: (kind, apiVersion) => recorder.follow(kind, apiVersion),
      patienceMs: () => this.#patienceMs(),
      loseNode: (name) => machines.loseNode(name),
      setLoad: (step) => machines.setLoad!(step),
    });
  }

  async play(): Promise<LabFinding[]> {
    await this.setUp();
    await this.playWith(() => this.#takeSteps(createPrng(this.#setup.seed, 'story/steps')));
    return this.judge();
  }

  async setUp(): Promise<void> {
    const { story } = this.#setup;
    await this.#player.followAwaitedDeletions(story.steps);
    await this.#player.createNamespacesOf(story);
    await this.#player.take({ do: 'apply', objects: story.setup }, 'setup');
    await this.rest();
  }

  /** Injects the faults while the steps are taken, and waits for rest. */
  async playWith(takeSteps: () => Promise<void>): Promise<void> {
    const steps = takeSteps().then(() => void (this.#stepsBegun = Infinity));
    await Promise.all([steps, this.#injectFaults(createPrng(this.#setup.seed, 'story/faults'))]);
    await this.rest();
  }

  async #takeSteps(prng: Prng): Promise<void> {
    const { story, seed } = this.#setup;
    for (const [at, step] of story.steps.entries()) {
      // Seed 1 is the patient user, so that every guarantee gets a run in which it can apply.
      if (at > 0 && step.do !== 'wait')
        await (seed === 1 || prng.chance(0.25) ? this.rest() : this.#afterChanges(prng));
      if (!(await this.takeStep(step, at))) break;
    }
  }

  /** `take` replaces the taking of a step that changes something. Returns false if the story cannot go on. */
  async takeStep(step: StoryStep, at: number, take?: () => Promise<void>): Promise<boolean> {
    const place = `step ${at + 1} (${titleOfStep(step)})`;
    this.#stepsBegun += 1;
    await this.#takeStep(step, take ?? (() => this.#player.take(step, place)));
    return this.#wait?.answer.is !== 'broken';
  }

  async #takeStep(step: StoryStep, take: () => Promise<void>): Promise<void> {
    const mark = { what: 'step', text: `the user ${describeUserStep(step)}` } as const;
    if (step.do === 'wait') {
      await this.#player.selectorOf(step);
      const answer = await this.#await(take);
      if (await this.#player.hasSeenTargetOf(step)) this.#setup.tally.unseenDeletions.delete(step);
      return answer === HOLDS ? this.#mark(mark) : undefined;
    }
    const select = 'target' in step ? await this.#player.selectorOf(step) : undefined;
    // A controller may still have to create the object.
    if (select !== undefined) await this.#until(() => select().length > 0, this.#patienceMs());
    const objects = [...this.#recorder.cluster.objects.values()];
    const disturbs = (select?.() ?? []).flatMap((target) => listDisturbed(step, target, objects));
    this.#changingPods = Math.max(0, ...(select?.() ?? []).map(replicasOf), step.do === 'scale' ? step.replicas : 0);
    this.#mark({ ...mark, disturbs, ...(step.do === 'lose' && this.#lossOf(step.target.split('/')[1]!)) });
    await (step.do === 'drain' ? this.#await(take) : take());
  }

  async #await(take: () => Promise<void>): Promise<CheckAnswer> {
    const answer = await take().then(
      () => HOLDS,
      (error: unknown) => (isKontikiError(error, 'LAB_WAIT') ? broken(error.message) : Promise.reject(error as Error)),
    );
    this.#wait = { rule: WAITS, answer };
    return answer;
  }

  async #injectFaults(prng: Prng): Promise<void> {
    const { faults, steps } = this.#setup.story;
    const planned = ACTOR_FAULT_NAMES.flatMap((name) =>
      Array.from({ length: faults[name] }, () => ({ name, afterStep: prng.below(Math.max(1, steps.length)) })),
    );
    for (const { name, afterStep } of planned.sort((a, b) => a.afterStep - b.afterStep)) {
      while (this.#stepsBegun <= afterStep) await this.#recorder.cluster.time.sleep(POLL_MS);
      await this.#afterChanges(prng);
      await this.#inject(name, prng);
    }
  }

  /** A fault without a victim leaves no mark. If that is so in all runs, the story is not judged. */
  async #inject(what: keyof ActorFaultCounts, prng: Prng): Promise<void> {
    const { story } = this.#setup;
    const { cluster } = this.#recorder;
    const pick = <T>(all: readonly T[]): T | undefined => all[prng.below(Math.max(1, all.length))];
    const isLost = (node: string | undefined): boolean =>
      this.#marks.some(({ lost }) => lost !== undefined && lost.node === node);
    if (what === 'leaderChanges') {
      const { revision } = cluster;
      const fault = this.#injector.inject({ kind: 'kill', victims: ['leader'], lastsMs: 1000, awaitsSuccessor: true });
      await this.#until(() => fault.isOver, BUSY_MS_MAX);
      if (!fault.isOver) throw new KontikiError('LAB_CLUSTER', 'the killed leader has got no successor', 'later');
      if (fault.effect === 'acted') this.#marks.push({ revision, what, text: 'the leader is killed' });
    } else if (what === 'lostNodes') {
      const kept = Array.from({ length: story.nodes }, (_, at) => storyNodeName(at)).filter(
        (name) => !isLost(name) && !story.steps.some((step) => step.do === 'lose' && step.target === `Node/${name}`),
      );
      if (kept.length < 2) return;
      const node = pick(kept)!;
      this.#mark({ what, text: `Node/${node} is lost`, ...this.#lossOf(node) });
      this.machines.loseNode(node);
    } else {
      const victims = (): Pod[] =>
        ([...cluster.objects.values()].filter(({ kind }) => kind === 'Pod') as Pod[]).filter(
          (pod) => isServingPod(pod) && !isLost(pod.spec?.nodeName),
        );
      await this.#until(() => victims().length > 0, PATIENCE_MS);
      const pod = pick(victims());
      if (pod === undefined) return;
      const { namespace, name, uid } = pod.metadata;
      this.#mark({
        what,
        text: `${titleOfObject(pod)} ${what === 'crashes' ? 'crashes' : 'is lost'}`,
        disturbs: what === 'crashes' ? [] : [pod],
      });
      if (what === 'crashes') this.machines.crashContainer(pod);
      else await cluster.send('DELETE', `/api/v1/namespaces/${namespace}/pods/${name}`, { preconditions: { uid } });
    }
  }

  #lossOf(node: string): Pick<StoryMark, 'lost'> {
    return { lost: { node, silentSinceMs: this.#recorder.cluster.time.nowMs() - HEARTBEAT_AGE_MS_MAX } };
  }

  #mark(mark: Omit<StoryMark, 'revision'>): void {
    this.#marks.push({ revision: this.#recorder.cluster.revision, ...mark });
    this.#recorder.cluster.touch();
  }

  async #afterChanges(prng: Prng): Promise<void> {
    const { changes, cluster } = this.#recorder;
    const pairs = this.#setup.story.spansRollouts ? Math.max(1, this.#changingPods / 2) : 1;
    const wanted = changes.length + prng.below(Math.ceil(CHANGES_BEFORE_MAX * pairs));
    const isQuiet = (): boolean => pairs > 1 && cluster.time.nowMs() > cluster.changedAtMs + QUIET_MS;
    await this.#until(() => changes.length >= wanted || isQuiet(), pairs > 1 ? BUSY_MS_MAX : QUIET_MS);
  }

  async #until(isTrue: () => boolean, limitMs: number): Promise<void> {
    const { time } = this.#recorder.cluster;
    for (const endMs = time.nowMs() + limitMs; !isTrue() && time.nowMs() < endMs;) await time.sleep(POLL_MS);
  }

  /** Waits until nothing changes, and either every check holds or no timer is left that could mend it. */
  async rest(): Promise<void> {
    const { story, checks } = this.#setup;
    const { cluster } = this.#recorder;
    let beganMs = cluster.time.nowMs();
    const hasLoad = story.steps.some((step) => step.do === 'load');
    const isAsleep = (): boolean => this.machines.hasSleepingContainer?.() === true;
    while (cluster.time.nowMs() < beganMs + BUSY_MS_MAX + 2 * this.#patienceMs()) {
      if (isAsleep()) {
        // Only measurements have such containers, and the end of their run bounds this wait.
        await cluster.time.sleep(QUIET_MS);
        beganMs = cluster.time.nowMs();
        if (!isAsleep()) await cluster.time.sleep(QUIET_MS);
        continue;
      }
      if (!(await cluster.quiet(QUIET_MS, QUIET_MS)) || isAsleep()) continue;
      const { changedAtMs } = cluster;
      if (this.#hasUnnoticedLoss() && cluster.time.nowMs() < changedAtMs + this.#patienceMs()) continue;
      if (hasLoad && cluster.time.nowMs() < changedAtMs + AUTOSCALER_QUIET_MS) continue;
      const walk = new StoryWalk(story);
      for (const entry of this.#history()) walk.pass(entry);
      const restedMs = cluster.time.nowMs() - QUIET_MS;
      walk.facts = { ...walk.facts, restedMs };
      const holds = walk
        .ask(checks, { isQuiet: true })
        .every(({ rule, answer }) => answer.is !== 'broken' || story.waive.includes(rule));
      if (!holds && cluster.time.nowMs() < changedAtMs + this.#patienceMs()) continue;
      if ((await this.#recorder.isCaughtUp()) && cluster.changedAtMs === changedAtMs)
        return this.#mark({ what: 'rest', text: 'all is at rest', restedMs });
    }
    throw new KontikiError(
      'LAB_CLUSTER',
      `the cluster does not come to rest: ${titleOfObject({ ...cluster.lastChanged })} keeps changing`,
      'later',
    );
  }

  /** A lost node without Pods breaks no built-in check, but an invariant may be about what follows from its loss. */
  #hasUnnoticedLoss(): boolean {
    return ([...this.#recorder.cluster.objects.values()] as Node[]).some(
      ({ kind, metadata, status }) =>
        kind === 'Node' &&
        isConditionTrue(status?.conditions, 'Ready') &&
        this.#marks.some(({ lost }) => lost !== undefined && lost.node === metadata.name),
    );
  }

  #patienceMs(): number {
    const timers = ['minReady', 'initialDelay', 'period', 'stabilizationWindow'];
    if (this.#setup.story.pods === 'real') timers.push('terminationGracePeriod');
    if (this.#setup.story.neverReady.length > 0) timers.push('progressDeadline');
    if (this.#marks.some(({ lost }) => lost !== undefined)) timers.push('toleration');
    const objects = [...this.#recorder.cluster.objects.values()].filter(({ kind }) => kind in LANE_RESOURCES);
    const seconds = listFieldValues(objects, ...timers.map((name) => `${name}Seconds`)).map(Number);
    const scalingSeconds = objects.some(({ kind }) => kind === 'HorizontalPodAutoscaler')
      ? DEFAULT_STABILIZATION_SECONDS
      : 0;
    const failures = this.#marks.filter(({ what }) => what === 'crashes' || what === 'lostPods').length;
    return PATIENCE_MS + Math.min(2 ** failures, 36) * 10_000 + 1000 * Math.max(scalingSeconds, ...seconds);
  }

  #history() {
    return orderHistory(this.#setup.story, this.#recorder.changes, this.#marks);
  }

  judge(): LabFinding[] {
    const { story, checks, tally } = this.#setup;
    const history = this.#history();
    const walk = new StoryWalk(story);
    const findings = new Map<string, LabFinding>();
    for (const [at, entry] of history.entries()) {
      walk.pass(entry);
      const isLast = at === history.length - 1;
      const isQuiet = 'what' in entry && entry.what === 'rest';
      // No wait undoes a crash, so `rest` does not ask for them.
      const answers = [...walk.ask(checks, { isQuiet }), ...(isQuiet ? walk.listUnprovokedCrashes() : [])];
      answers.push(...walk.askOfServices(checks, { isQuiet }), ...(isLast && this.#wait ? [this.#wait] : []));
      const judgement = tally.judge(walk.explain(answers, { isQuiet }));
      tally.count(judgement, walk.facts);
      for (const { rule, cause = rule, message } of judgement.violations)
        if (!findings.has(cause))
          findings.set(cause, {
            cause,
            message: `${rule}: ${message}`,
            lines: tellHistory(story, history.slice(0, at + 1)),
          });
    }
    return [...findings.values()];
  }
}
