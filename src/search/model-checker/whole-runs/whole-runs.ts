/**
 * A bounded search over complete runs of a story. It plays the calm run (no faults, no stale caches, no early
 * steps), then every run with one deviation from it, then with two, and so on. Most checks apply only once the cluster
 * has settled, which a breadth-first search of a large graph hardly ever reaches, and every one of these runs does.
 * Read next: deviations.ts, play.ts; src/lab/exhaustive/levels.ts (how far to go).
 */
import { createPrng } from '#src/sim/random.ts';
import { type Deviation, isFaultStep } from './deviations.ts';
import { playDeviations, type PlayedModel, type RunPoint, type WholeRunFinding } from './play.ts';

/** Each waiting run keeps a state alive. This many take about 1 GB. */
const WAITING_RUNS_MAX = 1_000_000;

/** Gives the model for the next run, which is then played from its start. */
export type Player = () => Promise<PlayedModel>;

export interface WholeRunsOptions {
  /** For a model that cannot return to a state. */
  readonly restart?: Player | undefined;
  /** Called before each level, with its number of runs. Each player that it returns plays runs beside that of `restart`. */
  readonly furtherPlayers?: ((runCount: number) => Promise<Player[]>) | undefined;
  /** Gets each violation. By default the first one ends the search. */
  readonly goesOnAfter?: ((finding: WholeRunFinding) => boolean) | undefined;
  /** By default, runs without faults come first, so that a finding has no fault where a slow party is enough. */
  readonly playsFaultsFirst?: boolean | undefined;
}

interface WaitingRun {
  readonly from?: RunPoint;
  readonly deviations: readonly Deviation[];
}

/** The runs of one level that are played first, and the others. */
type Level = [WaitingRun[], WaitingRun[]];

export class WholeRuns {
  /** All runs with up to this many deviations were played; -1 before the calm run has ended. */
  level = -1;
  /** The number of those runs. */
  runCount = 0;
  /** The runs of the next level that were played. */
  furtherRunCount = 0;
  /** The runs in which a deviation was not possible again. They are not counted above. */
  missedCount = 0;
  /** True if the runs of a level do not fit into memory. */
  isFull = false;
  finding: WholeRunFinding | undefined;
  readonly #model: PlayedModel;
  readonly #options: WholeRunsOptions;
  /** Levels are played in order, so the run that came to a state first had the most deviations left. */
  readonly #seen = new Map<string, string[]>();
  readonly #prng = createPrng(1, 'whole runs');
  #waiting: Level = [[{ deviations: [] }], []];
  #later: Level | undefined = [[], []];
  #hasStoppedRun = false;

  constructor(model: PlayedModel, options: WholeRunsOptions = {}) {
    this.#model = model;
    this.#options = options;
  }

  get stateCount(): number {
    return this.#seen.size;
  }

  get waitingCount(): number {
    return sizeOf(this.#waiting);
  }

  /** Plays the next level, and returns true if all its runs have passed. `between` is awaited after each run. */
  async playLevel(isOver: () => boolean, between?: () => Promise<void> | undefined): Promise<boolean> {
    const { restart, furtherPlayers } = this.#options;
    const goesOn = (): boolean => !this.#hasStoppedRun && this.finding === undefined;
    // A run that was stopped has marked states whose future nobody has seen.
    if (this.isFull || !goesOn()) return false;
    const players = [restart, ...((await furtherPlayers?.(this.waitingCount)) ?? [])];
    const play = async (player: Player | undefined): Promise<void> => {
      while (this.waitingCount > 0 && goesOn() && !isOver()) {
        await this.#playRun(player, isOver).catch((error: unknown) => {
          this.#hasStoppedRun = true;
          throw error;
        });
        if (goesOn()) await between?.();
      }
    };
    // A run may add others to its own level, after the other players have found none left.
    while (this.waitingCount > 0 && goesOn() && !isOver())
      for (const ended of await Promise.allSettled(players.map(play)))
        if (ended.status === 'rejected') throw ended.reason;
    if (this.waitingCount > 0 || !goesOn()) return false;
    this.level += 1;
    this.runCount += this.furtherRunCount;
    this.furtherRunCount = 0;
    this.isFull = this.#later === undefined;
    [this.#waiting, this.#later] = [this.#later ?? [[], []], [[], []]];
    return true;
  }

  async #playRun(player: Player | undefined, isOver: () => boolean): Promise<void> {
    const { goesOnAfter } = this.#options;
    const { from, deviations } = this.#draw();
    const options = { from, isOver, offer: this.#offer, seen: player === undefined ? this.#seen : undefined };
    let end = await playDeviations((await player?.()) ?? this.#model, deviations, { ...options, goesOnAfter });
    // Endless work ends its own run, but the others can be played.
    if (end.is === 'broken' && deviations.length > 0 && goesOnAfter?.(end.finding) === true) end = { is: 'passed' };
    if (end.is === 'broken') this.finding ??= end.finding;
    if (end.is === 'stopped') this.#hasStoppedRun = true;
    if (end.is === 'passed') this.furtherRunCount += 1;
    if (end.is === 'missed') this.missedCount += 1;
  }

  /** In a random order, a level that time cuts short is a sample of the whole story, and not of its beginning. */
  #draw(): WaitingRun {
    const runs = this.#waiting[this.#waiting[0].length > 0 ? 0 : 1];
    const at = this.#prng.below(runs.length);
    const run = runs[at]!;
    runs[at] = runs.at(-1)!;
    runs.pop();
    return run;
  }

  readonly #offer = (deviation: Deviation, from: RunPoint): void => {
    const { restart, playsFaultsFirst = false } = this.#options;
    if (this.#later !== undefined && sizeOf(this.#later) >= WAITING_RUNS_MAX) this.#later = undefined;
    const all = [...from.taken.map((one) => one.deviation), deviation];
    const level = deviation.isFree === true ? this.#waiting : this.#later;
    level?.[all.some(({ step }) => isFaultStep(step)) === playsFaultsFirst ? 0 : 1].push(
      restart === undefined ? { from, deviations: [deviation] } : { deviations: all },
    );
  };
}

const sizeOf = ([first, second]: Level): number => first.length + second.length;
