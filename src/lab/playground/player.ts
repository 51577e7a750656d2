/**
 * Advances the playground's simulation in step with real time, and executes the page's commands one at a time.
 * Rewinding is a replay from the start.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { PlaygroundHost } from './machines.ts';
import type { PlayerCommand, PlayerFrame, PlayerSpeed, ScenarioProgress } from './messages.ts';
import { PlaygroundRun } from './playground.ts';
import { SCENARIOS, type ScenarioStep } from './scenarios.ts';
import { type PlaygroundAction, type PlaygroundScript, whyReplayDiffers } from './script.ts';

/** The most virtual time between two frames, so that commands are heard during a replay and on a slow machine. */
const SLICE_MS = { playing: 2000, replaying: 5000 };
const STEP_MS_MAX = 10_000;
/**
 * A message takes 5 ms, and an election timer a hundred times as long, so no single speed shows both. With these, a message
 * flies for about two seconds, and a timer runs for about five.
 */
const SLOW_MOTION = { withMessages: 0.0025, between: 0.1 };
/** Above this speed, a page gets no messages and timers. */
const TRAFFIC_SPEED_MAX = 0.1;
/** A step to the next message goes on for this long after it is sent, so that it is drawn clear of its sender. */
const DEPARTURE_MS = 2;

export class PlaygroundPlayer {
  readonly #host: PlaygroundHost;
  #run!: PlaygroundRun;
  #isPlaying = false;
  /** The script whose end a replay is heading for. */
  #goal: PlaygroundScript | undefined;
  #speed: PlayerSpeed = 1;
  /** The fraction of a millisecond that slow motion has still to play. */
  #owedMs = 0;
  #horizonMs = 0;
  #guide: ScenarioProgress | undefined;
  #problem: string | undefined;

  /** The first command must be `load`. */
  constructor(host: PlaygroundHost) {
    this.#host = host;
  }

  get mode(): PlayerFrame['mode'] {
    if (this.#goal !== undefined) return 'replaying';
    return this.#isPlaying && this.#run.ending === undefined ? 'playing' : 'paused';
  }

  async obey(command: PlayerCommand): Promise<void> {
    this.#problem = undefined;
    if (command.type !== 'speed') this.#goal = undefined;
    if (this.#isBeforeTimedStep && ['play', 'step', 'stepMessage'].includes(command.type))
      await this.#beginScenarioStep();
    switch (command.type) {
      case 'load':
        return await this.#load(command.script, command.scenario);
      case 'play':
      case 'pause':
        this.#isPlaying = command.type === 'play';
        return;
      case 'speed':
        this.#speed = command.speed;
        return;
      case 'step':
        this.#isPlaying = false;
        return await this.#stepUpTo(this.#run.nowMs + STEP_MS_MAX);
      case 'stepMessage':
        this.#isPlaying = false;
        return await this.#stepToMessage();
      case 'back': {
        const { nowMs, timeline } = await this.#run.scene();
        const agoMs = nowMs - (timeline.findLast(({ atMs }) => atMs + 1 < nowMs)?.atMs ?? -Infinity);
        // The time of an event is rounded down, so it has happened one millisecond later.
        return await this.#seek(Math.max(0, this.#run.nowMs - agoMs + 1));
      }
      case 'seek':
        return await this.#seek(command.toMs);
      case 'next':
        return await this.#beginScenarioStep();
      case 'act':
        // What follows from these two is over within milliseconds.
        if (command.action.type === 'drop' || command.action.type === 'timeout') this.#slowDown();
        else if (this.#guide !== undefined) this.#isPlaying = true;
        // A scenario's explanations do not hold for a run with other actions.
        this.#guide = undefined;
        return await this.#act(command.action);
    }
  }

  /** Advances the run by what is due after this much real time. */
  async pass(realMs: number): Promise<void> {
    if (this.#goal !== undefined) return await this.#replaySlice(this.#goal);
    if (this.mode !== 'playing') return;
    const pace = this.#pace;
    // A viewer who has chosen a high speed also hurries through the slow steps of a scenario.
    const hurry = this.#speed === 'slowMotion' ? 1 : Math.max(1, this.#speed);
    if (pace === 'slowMotion') return await this.#passInSlowMotion(realMs * hurry);
    const dueMs = Math.min(SLICE_MS.playing, this.#owedMs + realMs * pace);
    this.#owedMs = dueMs % 1;
    const toMs = this.#run.nowMs + Math.floor(dueMs);
    if (this.#step === undefined) await this.#run.advanceTo(toMs);
    else while (this.mode === 'playing' && this.#run.nowMs < toMs) await this.#stepUpTo(toMs);
  }

  async frame(): Promise<PlayerFrame> {
    const run = this.#run;
    this.#horizonMs = Math.max(this.#horizonMs, run.nowMs);
    return {
      scene: await run.scene(),
      traffic: this.#showsTraffic ? run.traffic(this.#owedMs) : undefined,
      script: run.script,
      horizonMs: this.#horizonMs,
      mode: this.mode,
      speed: this.#speed,
      guide: this.#guide,
      checkedEvents: run.sim.events,
      violation: run.sim.violations[0]?.message,
      ending: run.ending,
      problem: this.#problem ?? run.refusal,
    };
  }

  get #step(): ScenarioStep | undefined {
    return this.#guide?.isInStep ? SCENARIOS[this.#guide.scenario]?.steps[this.#guide.stepsDone] : undefined;
  }

  /** The user's speed, combined with that of the scenario's step. */
  get #pace(): PlayerSpeed {
    const ofStep = this.#step?.speed ?? 1;
    return this.#speed === 'slowMotion' || ofStep === 'slowMotion' ? 'slowMotion' : this.#speed * ofStep;
  }

  get #isSlow(): boolean {
    const pace = this.#pace;
    return pace === 'slowMotion' || pace <= TRAFFIC_SPEED_MAX;
  }

  get #showsTraffic(): boolean {
    return this.mode === 'paused' || (this.mode === 'playing' && this.#isSlow);
  }

  get #isBeforeTimedStep(): boolean {
    const guide = this.#guide;
    if (guide === undefined || guide.isInStep) return false;
    const { isTimed = false, steps = [] } = SCENARIOS[guide.scenario] ?? {};
    return isTimed && guide.stepsDone < steps.length;
  }

  #slowDown(): void {
    if (this.#speed !== 'slowMotion' && this.#speed > TRAFFIC_SPEED_MAX) this.#speed = 'slowMotion';
  }

  /** Decides the speed anew for each millisecond, so that no message is sent and delivered between two frames. */
  async #passInSlowMotion(realMs: number): Promise<void> {
    const run = this.#run;
    const endMs = run.nowMs + SLICE_MS.playing;
    for (let leftMs = realMs; this.mode === 'playing' && run.nowMs < endMs;) {
      const isFlying = run.traffic().flying.some(({ progress }) => progress < 1);
      const speed = isFlying ? SLOW_MOTION.withMessages : SLOW_MOTION.between;
      const neededMs = (1 - this.#owedMs) / speed;
      if (leftMs < neededMs) {
        this.#owedMs += leftMs * speed;
        return;
      }
      leftMs -= neededMs;
      this.#owedMs = 0;
      await this.#stepUpTo(run.nowMs + 1);
    }
  }

  /** Advances until a further message is on its way, or a scenario's step ends. */
  async #stepToMessage(): Promise<void> {
    const run = this.#run;
    const guide = this.#guide;
    const ids = () => run.traffic().flying.map(({ from, to, serial }) => `${from} ${to} ${serial}`);
    const known = new Set(ids());
    this.#owedMs = 0;
    let endMs = run.nowMs + STEP_MS_MAX;
    while (run.nowMs < endMs && run.ending === undefined && this.#guide === guide) {
      await this.#stepUpTo(run.nowMs + 1);
      if (ids().some((id) => !known.has(id))) endMs = Math.min(endMs, run.nowMs + DEPARTURE_MS);
    }
  }

  async #load(script: PlaygroundScript, scenario: string | undefined): Promise<void> {
    this.#run = await PlaygroundRun.start(script, this.#host);
    this.#guide = scenario === undefined ? undefined : { scenario, stepsDone: 0, isInStep: false };
    this.#isPlaying = scenario === undefined && script.endMs === 0 && script.actions.length === 0;
    this.#horizonMs = script.endMs;
    this.#owedMs = 0;
    // Most scenarios would take many minutes in slow motion.
    if (scenario !== undefined && this.#speed === 'slowMotion') this.#speed = 1;
    this.#goal = script;
  }

  async #seek(toMs: number): Promise<void> {
    this.#isPlaying = false;
    this.#guide = undefined;
    this.#owedMs = 0;
    this.#goal = { ...this.#run.script, endMs: toMs, digest: undefined };
    if (toMs < this.#run.nowMs) this.#run = await PlaygroundRun.start(this.#goal, this.#host);
  }

  async #replaySlice(goal: PlaygroundScript): Promise<void> {
    const run = this.#run;
    await run.advanceTo(Math.min(goal.endMs, run.nowMs + SLICE_MS.replaying));
    if (run.nowMs < goal.endMs && run.ending === undefined) return;
    this.#goal = undefined;
    const why = whyReplayDiffers(goal, run.script);
    this.#problem = why && `This is not the run of the link: ${why}.`;
  }

  /** Advances to the next change of any node's role, vote or log, but no further than `toMs`. */
  async #stepUpTo(toMs: number): Promise<void> {
    const run = this.#run;
    const { signature } = run;
    const guide = this.#guide;
    // The conditions of a slow step are about messages, which the signature does not cover.
    const isExact = this.#step?.speed === 'slowMotion';
    while (run.signature === signature && run.nowMs < toMs && run.ending === undefined && this.#guide === guide) {
      await run.advanceTo(run.nowMs + 1);
      if (isExact) await this.#endScenarioStepIfDone();
    }
    if (!isExact) await this.#endScenarioStepIfDone();
  }

  async #endScenarioStepIfDone(): Promise<void> {
    const run = this.#run;
    const step = this.#step;
    const guide = this.#guide;
    if (step === undefined || guide === undefined) return;
    if (run.sim.violations.length === 0 && !step.until(await run.scene(), run.traffic())) return;
    this.#guide = { ...guide, stepsDone: guide.stepsDone + 1, isInStep: false };
    this.#isPlaying = false;
  }

  async #beginScenarioStep(): Promise<void> {
    this.#isPlaying = true;
    if (this.#guide === undefined || this.#guide.isInStep) return;
    this.#guide = { ...this.#guide, isInStep: true };
    const step = this.#step;
    if (step === undefined) this.#guide = undefined;
    for (const action of step?.actions ?? []) await this.#act(action);
  }

  async #act(action: PlaygroundAction): Promise<void> {
    try {
      await this.#run.act(action);
      this.#horizonMs = this.#run.nowMs;
    } catch (error) {
      this.#problem = errorMessageOf(error);
    }
  }
}
