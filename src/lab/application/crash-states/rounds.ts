/**
 * A round of a crash-consistency test tries all chosen disk states of one kind, such as power cuts or torn sectors. It
 * confirms and describes the first failing state of each cause, and counts the others.
 */
import type { JournalCommits } from '#src/base/crash-states.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { type ApplicationExperiment, causeInVariant } from '../experiment.ts';
import { counted } from '../findings.ts';
import { CrashClusters, type SpareClusters } from './clusters.ts';
import type { CrashStatesSpec } from './spec.ts';
import { type DiskFiles, listDiskFiles } from './files.ts';
import type { DiskImage } from './record.ts';
import type { Recovery, RecoveryJudge, RecoveryLimits } from './recovery.ts';
import type {
  CrashFinding,
  CrashRound,
  CrashRoundKind,
  CrashStatesRun,
  CrashTestbed,
  TestedState,
  CrashStateCheck,
} from './testbed.ts';
import { type TriedCrashState, withoutNumbers } from './timeline.ts';
import { chooseLogLines, CrashStateWording } from './wording.ts';
import { runEndError } from '../run-control.ts';

/** A refusal of damage is no finding. It is waited for this long, or this many times as long as the slowest recovery. */
const REFUSAL = { ms: 2000, times: 3 };
/** The first exit is followed by a restart at once, and the second by one after 10 s. */
const EXITS = { crash: 3, damage: 2 };
/** The wait of a second play, after the first has waited in vain for all of `expect.recovery`. */
const CONFIRMATION = { ms: 10_000, times: 10 };
/** Without `expect.uptime`: how long a state is watched after its answer, and how many before and after the first write. */
const WATCH = { ms: 3000, statesMax: 8 };

/** A state with the functions that describe it, which are called only if it is bad. */
export interface CandidateState extends TestedState {
  moment: string;
  cut?: number;
  /** `lost` has the acknowledged numbers that the application lacks. `looksLike` holds only if it recovers from `ifGood`. */
  explain(
    wording: CrashStateWording,
    lost: readonly number[],
  ): Pick<CrashFinding, 'details' | 'order' | 'looksLike'> & { ifGood?: CandidateState | undefined };
  /** The files if all blocks in flight had reached the disk. */
  withAllBlocks?: () => DiskFiles;
  /** The good state that is closest to a damaged one. */
  undamaged?: () => DiskImage[];
}

export type CrashRoundPlan = Pick<CrashRound, 'kind' | 'found' | 'chosen' | 'recorded' | 'timeline'>;

interface CrashRoundParts {
  experiment: Pick<ApplicationExperiment, 'expect' | 'accept' | 'variants'> & { crashStates: CrashStatesSpec };
  spares?: SpareClusters | undefined;
  testbed: CrashTestbed;
  judge: RecoveryJudge;
  isDryRun?: boolean;
  failsFast?: boolean;
  only?: JournalCommits | undefined;
  say: (line: string, isStep?: boolean) => void;
}

type BadPlay = Exclude<Recovery, { type: 'good' }> & { cause: string };
type StateResult = Omit<TriedCrashState, 'cut'> & { isRefused?: boolean; unclearAnswer?: string | undefined };

/** A state while it is played. */
interface StatePlay {
  candidate: CandidateState;
  applied: Set<CrashStateCheck>;
  uptimeMs: number;
  /** Returns the closest earlier state that is known to be good. */
  lastGood: () => Promise<DiskImage[] | undefined>;
}

export class CrashRoundPlayer {
  readonly #run: CrashStatesRun;
  readonly #parts: CrashRoundParts;
  readonly #clusters: CrashClusters;
  readonly #watchedShapes = { starting: new Set<string>(), working: new Set<string>() };
  #usualExits = 0;
  #slowestGoodMs = 0;

  /** Adds its rounds and its findings to `run`. */
  constructor(run: CrashStatesRun, parts: CrashRoundParts) {
    this.#run = run;
    this.#parts = parts;
    this.#clusters = new CrashClusters(run, { ...parts, spec: parts.experiment.crashStates });
  }

  close(): void {
    this.#clusters.close();
  }

  /** Even a good start can have exits, as of a container that needs another. They are not held against a recovery. */
  learnUsualStart({ tookMs, exits }: { tookMs: number; exits: number }): void {
    this.#usualExits = exits;
    this.#slowestGoodMs = tookMs;
  }

  /** `candidateAt` returns undefined if there are fewer states than were chosen. */
  async play(plan: CrashRoundPlan, candidateAt: (at: number) => Promise<CandidateState | undefined>): Promise<void> {
    const { testbed, say, isDryRun, experiment, only } = this.#parts;
    const round: CrashRound = { ...plan, tried: 0, refused: 0, bad: {}, tookMs: 0 };
    const beganMs = testbed.nowMs();
    this.#run.rounds.push(round);
    if (isDryRun) return;
    say(`${round.kind}: trying ${round.kind === 'failed-sync' ? 'each request' : counted(round.chosen, 'state')}`);
    const isGood: boolean[] = [];
    const uptimesMs: number[] = [];
    const playAt = async (at: number, spare?: RecoveryJudge): Promise<StateResult['outcome'] | undefined> => {
      const candidate = await candidateAt(at);
      if (candidate === undefined) return void (round.found = round.chosen = at);
      const lastGood = async () => {
        const good = isGood.lastIndexOf(true, at);
        return good === -1 ? undefined : (await candidateAt(good))?.images;
      };
      const play = {
        candidate,
        applied: new Set<CrashStateCheck>(),
        lastGood,
        uptimeMs: (uptimesMs[at] ??= this.#uptimeMsOf(candidate)),
      };
      const result = await (spare === undefined ? this.#playState(play) : this.#playBriefly(play, spare));
      if (result === undefined) return undefined;
      isGood[at] = result.outcome === 'good';
      this.#count(round, play, result);
      round.tookMs = testbed.nowMs() - beganMs;
      say(`${round.kind}: ${round.tried} of ${round.chosen} states tried`, false);
      if (this.#parts.failsFast && spare === undefined && result.outcome === 'bad')
        throw runEndError('nobody', '--fail-fast stops at the first finding');
      return result.outcome;
    };
    // A refusal of damage passes, so a cluster in which the application cannot work would pass all of it.
    if (round.timeline === undefined) for (let at = 0; at < round.chosen; at += 1) await playAt(at);
    else {
      const recordsLeft = only === undefined ? experiment.crashStates.records.length - this.#run.rounds.length : 0;
      await this.#clusters.share({ count: round.chosen, expectedLater: recordsLeft * round.chosen }, playAt);
      round.timeline.states.sort((a, b) => a.cut - b.cut);
    }
  }

  /**
   * An application can answer first, and die when it loads the rest. A wait on every state would take most of the run, so
   * only the first state with each set of files, and of empty files, gets one.
   */
  #uptimeMsOf({ kind, images, acknowledged, hasZeroTail }: CandidateState): number {
    const { expect } = this.#parts.experiment;
    if (kind !== 'crash') return 0;
    if (expect.isUptimeGiven) return expect.uptimeMs;
    const watched = this.#watchedShapes[acknowledged.length === 0 ? 'starting' : 'working'];
    if (watched.size === WATCH.statesMax) return 0;
    const files = listDiskFiles(this.#parts.testbed.store, images).flatMap((ofDisk) => [...ofDisk]);
    const names = new Set(files.map(([path, { bytes }]) => `${withoutNumbers(path)}/${bytes === 0}`));
    const shape = [hasZeroTail, ...[...names].sort()].join();
    if (watched.has(shape)) return 0;
    watched.add(shape);
    return WATCH.ms;
  }

  #count(
    round: CrashRound,
    { candidate, applied }: StatePlay,
    { isRefused, unclearAnswer, ...result }: StateResult,
  ): void {
    round.tried += 1;
    if (unclearAnswer !== undefined) round.unclearAnswer ??= unclearAnswer;
    if (isRefused) round.refused += 1;
    if (result.cause !== undefined) round.bad[result.cause] = (round.bad[result.cause] ?? 0) + 1;
    if (candidate.cut !== undefined) round.timeline?.states.push({ cut: candidate.cut, ...result });
    for (const check of applied) this.#run.applied[check] = (this.#run.applied[check] ?? 0) + 1;
  }

  /**
   * Plays a crash state with little patience. That settles a good state, and one more of a cause that has failed the run
   * already. Otherwise it returns undefined. So haste changes no verdict, and hundreds of bad states do not take hours.
   */
  async #playBriefly(play: StatePlay, judge: RecoveryJudge): Promise<StateResult | undefined> {
    const limits = {
      ms: this.#waitMsOf(REFUSAL),
      exits: this.#usualExits + EXITS.damage,
      settleMs: this.#slowestGoodMs,
    };
    const bad = await this.#playOnce(play, judge, limits);
    if (bad === undefined) return { outcome: 'good' };
    return this.#isFound(bad) ? { outcome: 'bad', cause: bad.cause } : undefined;
  }

  /** A new cause counts when its state was bad in two of three plays, since a busy machine can make one recovery late. */
  async #playState(play: StatePlay): Promise<StateResult> {
    const { judge, experiment, say } = this.#parts;
    const { kind, moment } = play.candidate;
    const brief = kind === 'crash' && this.#run.findings.length > 0 ? await this.#playBriefly(play, judge) : undefined;
    if (brief !== undefined) return brief;
    const limits = this.limitsOf(kind);
    const isAllowed = ({ type }: BadPlay): boolean => kind !== 'crash' && type === 'refused';
    const isAccepted = ({ cause }: BadPlay): boolean => matchesAnyWildcard(experiment.accept, cause);
    const first = await this.#playOnce(play, judge, limits);
    if (first === undefined) return { outcome: 'good' };
    if (first.type === 'refused' && isAllowed(first))
      return { outcome: 'good', isRefused: true, unclearAnswer: first.unclearAnswer };
    const { cause, reason } = first;
    if (this.#isFound(first)) return { outcome: 'bad', cause };
    if (isAccepted(first)) {
      this.#run.accepted.push({ cause, moment, reason });
      return { outcome: 'accepted', cause };
    }
    say(`after ${moment}, the application ${reason}; playing that again`);
    const logs = await this.#parts.testbed.firstLogLines();
    const isLate = first.type === 'refused' && first.isLate === true;
    for (let plays = 2; plays <= 3; plays += 1) {
      const again = await this.#playOnce(
        play,
        judge,
        isLate ? { ...limits, ms: this.#waitMsOf(CONFIRMATION) } : limits,
      );
      if (again === undefined || isAllowed(again) || isAccepted(again)) continue;
      await this.#noteFinding(play, first, logs);
      return { outcome: 'bad', cause };
    }
    this.#run.unconfirmed.push({ moment, reason, isLate });
    return { outcome: 'unconfirmed' };
  }

  /** Returns undefined if the application has recovered. */
  async #playOnce(
    { candidate, applied, uptimeMs }: StatePlay,
    judge: RecoveryJudge,
    limits: RecoveryLimits,
  ): Promise<BadPlay | undefined> {
    await judge.start(candidate);
    let recovery = await judge.judge(candidate, { ...limits, uptimeMs }, applied);
    if (recovery.type === 'good' && recovery.wasWrongBeforeWrite) {
      await judge.start(candidate);
      recovery = (await judge.judgeWithoutWrite(candidate, limits)) ?? recovery;
    }
    if (recovery.type !== 'good') return { ...recovery, cause: this.#causeOf(candidate, recovery.symptom) };
    this.#slowestGoodMs = Math.max(this.#slowestGoodMs, recovery.tookMs);
    return undefined;
  }

  #isFound({ cause }: BadPlay): boolean {
    return this.#run.findings.some((one) => one.cause === cause);
  }

  /**
   * Many programs are unsafe only until their first write, or need a tool of theirs to cut zeros off a log. Accepting that
   * must not accept the same failure in other states.
   */
  #causeOf({ kind, acknowledged, hasZeroTail }: TestedState, symptom: string): string {
    const left = hasZeroTail ? ' that left zeros at the end of a file' : '';
    const which = acknowledged.length === 0 ? ' before the first acknowledged write' : left;
    return causeInVariant(this.#parts.experiment, `${symptom} after ${kind === 'crash' ? 'a cut' : kind}${which}`);
  }

  async #noteFinding({ candidate, lastGood }: StatePlay, bad: BadPlay, logs: readonly string[]): Promise<void> {
    const { store } = this.#parts.testbed;
    const { kind, images, diskBytes, acknowledged, unwritten, hasZeroTail, moment } = candidate;
    const { cause, reason, complaints } = bad;
    const wording = new CrashStateWording(this.#run.target!.claims);
    const files = listDiskFiles(store, images);
    const good = candidate.undamaged?.() ?? (await lastGood());
    const differences = (from: DiskFiles | undefined, to: DiskFiles | undefined): string[] =>
      from === undefined || to === undefined ? [] : wording.describeDifferences(store, { from, to });
    const { ifGood, ...explanation } = candidate.explain(wording, bad.type === 'wrong' ? bad.lost : []);
    const isProven = ifGood === undefined || (await this.#recoversFrom(ifGood));
    this.#run.findings.push({
      state: { kind, images, diskBytes, acknowledged, unwritten, hasZeroTail },
      cause,
      reason,
      moment,
      ...explanation,
      ...(!isProven && { looksLike: undefined }),
      differences: differences(good && listDiskFiles(store, good), files),
      unstored: differences(files, candidate.withAllBlocks?.()),
      logs: [...chooseLogLines(logs), ...complaints.filter((one) => !reason.includes(one))],
    });
  }

  /** If the run ends meanwhile, that must not lose the finding. The next state meets the same end. */
  async #recoversFrom(candidate: CandidateState): Promise<boolean> {
    const play = {
      candidate,
      applied: new Set<CrashStateCheck>(),
      uptimeMs: 0,
      lastGood: () => Promise.resolve(undefined),
    };
    return (await this.#playBriefly(play, this.#parts.judge).catch(() => undefined))?.outcome === 'good';
  }

  limitsOf(kind: CrashRoundKind): RecoveryLimits {
    if (kind === 'crash')
      return { ms: this.#parts.experiment.expect.recoveryMs, exits: this.#usualExits + EXITS.crash };
    return { ms: this.#waitMsOf(REFUSAL), exits: this.#usualExits + EXITS.damage };
  }

  #waitMsOf({ ms, times }: { ms: number; times: number }): number {
    return Math.min(this.#parts.experiment.expect.recoveryMs, Math.max(ms, times * this.#slowestGoodMs));
  }
}
