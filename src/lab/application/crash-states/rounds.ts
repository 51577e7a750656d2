/** Plays the states of one kind until one is bad in a way that the file does not accept, confirms that, and describes it. */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { type ApplicationExperiment, causeInVariant } from '../experiment.ts';
import { counted } from '../findings.ts';
import { type DiskFiles, listDiskFiles } from './files.ts';
import type { DiskImage } from './record.ts';
import type { Recovery, RecoveryJudge, RecoveryLimits } from './recovery.ts';
import type {
  CrashRound,
  CrashRoundKind,
  CrashStatesRun,
  CrashTestbed,
  TestedState,
  CrashStateCheck,
} from './testbed.ts';
import { CrashStateWording } from './wording.ts';

/** A refusal of damage is no finding. It is waited for this long, or this many times as long as the slowest recovery. */
const REFUSAL = { ms: 2000, times: 3 };
/** The first exit is followed by a restart at once, and the second by one after 10 s. */
const EXITS = { crash: 3, damage: 2 };
const LOG_LINES = 12;

/** A state with the functions that describe it, which are called only if it is bad. */
export interface CandidateState extends TestedState {
  moment: string;
  details(wording: CrashStateWording): string[];
  /** The files if all blocks in flight had reached the disk. */
  withAllBlocks?: () => DiskFiles;
  /** The good state that is closest to a damaged one. */
  undamaged?: () => DiskImage[];
}

export type CrashRoundPlan = Pick<CrashRound, 'kind' | 'found' | 'chosen' | 'recorded'>;

interface CrashRoundParts {
  experiment: Pick<ApplicationExperiment, 'expect' | 'accept' | 'variants'>;
  testbed: CrashTestbed;
  judge: RecoveryJudge;
  isDryRun?: boolean;
  say: (line: string, isStep?: boolean) => void;
}

export class CrashRoundPlayer {
  /** The state with whose files those of a bad state are compared. */
  lastGood: DiskImage[] | undefined;
  readonly #run: CrashStatesRun;
  readonly #parts: CrashRoundParts;
  #usualExits = 0;
  #slowestGoodMs = 0;

  /** Adds its rounds and its finding to `run`. */
  constructor(run: CrashStatesRun, parts: CrashRoundParts) {
    this.#run = run;
    this.#parts = parts;
  }

  /** Even a good start can have exits, as of a container that needs another. They are not held against a recovery. */
  learnUsualStart({ tookMs, exits }: { tookMs: number; exits: number }): void {
    this.#usualExits = exits;
    this.#slowestGoodMs = tookMs;
  }

  /** Plays states until one is bad. `candidateAt` returns undefined if there are fewer than were chosen. */
  async play(plan: CrashRoundPlan, candidateAt: (at: number) => Promise<CandidateState | undefined>): Promise<void> {
    const round: CrashRound = { ...plan, tried: 0, refused: 0, tookMs: 0 };
    const beganMs = this.#parts.testbed.nowMs();
    this.#run.rounds.push(round);
    if (this.#parts.isDryRun) return;
    this.#parts.say(
      `${round.kind}: trying ${round.kind === 'failed-sync' ? 'each request' : counted(round.chosen, 'state')}`,
    );
    while (round.tried < round.chosen && this.#run.finding === undefined) {
      const candidate = await candidateAt(round.tried);
      if (candidate === undefined) {
        round.found = round.chosen = round.tried;
        return;
      }
      const applied = new Set<CrashStateCheck>();
      if ((await this.#playState(candidate, applied)) === 'refused') round.refused += 1;
      for (const check of applied) this.#run.applied[check] = (this.#run.applied[check] ?? 0) + 1;
      round.tried += 1;
      round.tookMs = this.#parts.testbed.nowMs() - beganMs;
      this.#parts.say(`${round.kind}: ${round.tried} of ${round.chosen} states tried`, false);
    }
  }

  /** A bad state counts when it was bad in two of three plays, since a busy machine can make one recovery late. */
  async #playState(candidate: CandidateState, applied: Set<CrashStateCheck>): Promise<Recovery['type']> {
    const { kind, images, moment } = candidate;
    const bad: (Exclude<Recovery, { type: 'good' }> & { cause: string })[] = [];
    for (let plays = 1; ; plays += 1) {
      const beganMs = this.#parts.testbed.nowMs();
      await this.#parts.judge.start(candidate);
      const recovery = await this.#parts.judge.judge(candidate, this.limitsOf(kind), applied);
      if (recovery.type === 'good') this.#slowestGoodMs = Math.max(this.#slowestGoodMs, recovery.tookMs);
      else if (kind === 'crash' || recovery.type === 'wrong') {
        const cause = this.#causeOf(candidate, recovery.symptom);
        if (!matchesAnyWildcard(this.#parts.experiment.accept, cause)) bad.push({ ...recovery, cause });
        else if (plays === 1) this.#run.accepted.push({ cause, moment, reason: recovery.reason });
      }
      const [first] = bad;
      if (first === undefined) {
        if (recovery.type === 'good') this.lastGood = images;
        return recovery.type;
      }
      if (bad.length === 2) {
        await this.#noteFinding(candidate, bad[1]!, beganMs);
        return 'wrong';
      }
      if (plays === 3) {
        this.#run.unconfirmed.push({
          moment,
          reason: first.reason,
          isLate: first.type === 'refused' && first.isLate === true,
        });
        return recovery.type;
      }
      if (plays === 1) this.#parts.say(`after ${moment}, the application ${first.reason}; playing that again`);
    }
  }

  /** Many programs are unsafe only until their first write, and accepting that must not accept the same failure later. */
  #causeOf({ kind, acknowledged }: TestedState, symptom: string): string {
    const when = acknowledged.length === 0 ? ' before the first acknowledged write' : '';
    return causeInVariant(this.#parts.experiment, `${symptom} after ${kind === 'crash' ? 'a cut' : kind}${when}`);
  }

  async #noteFinding(
    candidate: CandidateState,
    { reason, cause }: { reason: string; cause: string },
    sinceMs: number,
  ): Promise<void> {
    const { store } = this.#parts.testbed;
    const { kind, images, diskBytes, acknowledged, unwritten, moment } = candidate;
    const wording = new CrashStateWording(this.#run.target!.claims);
    const files = listDiskFiles(store, images);
    const good = candidate.undamaged?.() ?? this.lastGood;
    const differences = (from: DiskFiles | undefined, to: DiskFiles | undefined): string[] =>
      from === undefined || to === undefined ? [] : wording.describeDifferences(store, { from, to });
    const notes = (await this.#parts.testbed.notes(sinceMs)).filter(({ lane }) => lane === 'logs');
    const logs = new Set(notes.sort((a, b) => a.atMs - b.atMs).map(({ label }) => label));
    this.#run.finding = {
      state: { kind, images, diskBytes, acknowledged, unwritten },
      cause,
      reason,
      moment,
      details: candidate.details(wording),
      differences: differences(good && listDiskFiles(store, good), files),
      unstored: differences(files, candidate.withAllBlocks?.()),
      logs: [...logs].slice(-LOG_LINES),
    };
  }

  limitsOf(kind: CrashRoundKind): RecoveryLimits {
    const ms = this.#parts.experiment.expect.recoveryMs;
    const exits = this.#usualExits;
    if (kind === 'crash') return { ms, exits: exits + EXITS.crash };
    return { ms: Math.min(ms, Math.max(REFUSAL.ms, REFUSAL.times * this.#slowestGoodMs)), exits: exits + EXITS.damage };
  }
}
