/**
 * A crash-consistency test of an application. A crash state is what a power cut could leave on its disks. The test
 * records the disk writes of one run for each timing of the file system's commits, from the application's first start
 * on blank volumes, and restarts the Pod on each distinct crash state. On request it then injects targeted disk damage.
 * Owns: the order of the steps, and the control runs that come before any finding.
 * Read next: record.ts (the model), states.ts and damage.ts (the states), rounds.ts and recovery.ts (judge them),
 * verdict.ts.
 */
import type { JournalCommits } from '#src/base/crash-states.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { createPrng } from '#src/sim/random.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import { counted } from '../findings.ts';
import { RUN_END_CODES, runEndError } from '../run-control.ts';
import { APPLICATION_START_MS } from '../run.ts';
import type { SpareClusters } from './clusters.ts';
import { drawFlippedBits, findTornSectors } from './damage.ts';
import { runWithFailedRequest } from './failed-request.ts';
import { listDiskFiles } from './files.ts';
import { hasZeroTail, listUnsyncedChanges, suspectMistake } from './mistake-kinds.ts';
import type { CrashRecord } from './record.ts';
import { CrashRecorder, type RecordPlan } from './recording.ts';
import { RecoveryJudge } from './recovery.ts';
import { type CandidateState, type CrashRoundPlan, CrashRoundPlayer } from './rounds.ts';
import type { CrashStatesSpec, DiskDamageKind } from './spec.ts';
import {
  type CrashState,
  type CrashStateSearch,
  findCrashStates,
  sampleCrashStates,
  type StateSearchTools,
  writesOfState,
} from './states.ts';
import { waitForTargetPods } from './target.ts';
import { type CrashStatesRun, type CrashTestbed, type TestedState, createCrashStatesRun } from './testbed.ts';
import { countWritesToLastNovelty, type RecordStep } from './timeline.ts';
import { CrashStateWording, describeCut, describeOrder } from './wording.ts';

const FLIPPED_BITS_MAX = 40;
const FAILED_REQUESTS_MAX = 40;
const INSTRUMENT_PREFIX = 'Kontiki itself has failed: ';

export interface CrashStatesOptions {
  seed: number;
  signal: Pick<AbortSignal, 'aborted'>;
  /** Records, and counts the states without trying them. */
  isDryRun?: boolean;
  /** Ends the run at its first finding. */
  failsFast?: boolean;
  /** Tries only the states of this record, and the damage if it is the first. */
  only?: JournalCommits | undefined;
  spares?: SpareClusters | undefined;
  /** Is told what the run is doing, often. `isStep` marks the beginning of a step. */
  onProgress?: (line: string, isStep: boolean) => void;
}

export type CrashStatesExperiment = Pick<ApplicationExperiment, 'client' | 'expect' | 'accept' | 'variants'> & {
  crashStates: CrashStatesSpec;
};

/** Never rejects: whatever keeps the run from going on is in its `end`. */
export function playCrashStates(
  experiment: CrashStatesExperiment,
  testbed: CrashTestbed,
  options: CrashStatesOptions,
): Promise<CrashStatesRun> {
  const player = new CrashStatesPlayer(experiment, testbed, options);
  return player.run(() => player.playAll());
}

/** Judges a state that an earlier run has kept. With `hold`, it only starts the Pod on it, and awaits that function. */
export function playKeptState(
  experiment: CrashStatesExperiment,
  testbed: CrashTestbed,
  options: CrashStatesOptions & { kept: KeptCrashState; hold?: ((pods: string[]) => Promise<void>) | undefined },
): Promise<CrashStatesRun> {
  const player = new CrashStatesPlayer(experiment, testbed, options);
  return player.run(() => player.playKept(options.kept, options.hold));
}

export interface KeptCrashState extends TestedState {
  claims: string[];
  moment: string;
}

interface SearchedRecord {
  record: CrashRecord;
  commits: JournalCommits;
  steps: RecordStep[];
  /** The last number that was written to the recorded application. */
  lastNumber: number;
  states: CrashStateSearch['states'];
}

class CrashStatesPlayer {
  readonly #experiment: CrashStatesExperiment;
  readonly #testbed: CrashTestbed;
  readonly #options: CrashStatesOptions;
  readonly #judge: RecoveryJudge;
  readonly #recorder: CrashRecorder;
  readonly #tools: StateSearchTools;
  readonly #run = createCrashStatesRun();
  readonly #rounds: CrashRoundPlayer;

  constructor(experiment: CrashStatesExperiment, testbed: CrashTestbed, options: CrashStatesOptions) {
    this.#experiment = experiment;
    this.#testbed = testbed;
    this.#options = options;
    this.#judge = new RecoveryJudge(experiment, testbed, { ...options, onWait: (why) => this.#say(why, false) });
    this.#recorder = new CrashRecorder(experiment.client, testbed, this.#judge);
    const say = (line: string, isStep?: boolean): void => this.#say(line, isStep);
    this.#rounds = new CrashRoundPlayer(this.#run, {
      ...options,
      experiment,
      testbed,
      judge: this.#judge,
      say,
    });
    this.#tools = {
      store: testbed.store,
      skipsFirstStart: experiment.crashStates.skipsFirstStart,
      prng: createPrng(options.seed, 'lab/crash-states'),
      pause: async () => await (options.signal.aborted ? this.#judge.pause(0) : testbed.sleep(0)),
    };
  }

  async run(play: () => Promise<void>): Promise<CrashStatesRun> {
    try {
      await play();
    } catch (error) {
      const isOurs = isKontikiError(error, RUN_END_CODES.instrument);
      const prefix = isOurs ? INSTRUMENT_PREFIX : '';
      this.#run.end = {
        reason: prefix + errorMessageOf(error),
        isMistake: isKontikiError(error, RUN_END_CODES.experiment),
        isOurs,
      };
    }
    this.#rounds.close();
    // A part of Kontiki that has failed can explain a finding, a mistake, and even a pass on the real claims.
    const failure = this.#options.signal.aborted ? undefined : await this.#testbed.instrumentFailure();
    if (failure !== undefined) this.#run.end = { reason: INSTRUMENT_PREFIX + failure, isMistake: false, isOurs: true };
    return this.#run;
  }

  /**
   * No one record has all states. With late commits, ext4 puts a new file and its synced data into one transaction, so no
   * cut shows that file empty. With early commits, every change of a directory is durable at once, so no cut shows that the
   * application has left out a directory's sync. Only eager commits show the moment between a truncation and the next write,
   * and only reordered ones a later write without an earlier one. The real kernel makes each record, and no state is put
   * together from several, so each can happen on a real machine.
   */
  async playAll(): Promise<void> {
    const { records, areWritesGiven, statesMax, damage, namespace } = this.#experiment.crashStates;
    const { only } = this.#options;
    const firstCommits = records[0]!.commits;
    const claims = await this.#open();
    let first: SearchedRecord | undefined;
    let neededWrites = 0;
    for (const { commits, writes: planned } of records) {
      const isTried = only === undefined || only === commits;
      // An earlier record is still made if it tells how many writes the tried one needs.
      if (!isTried && planned <= records.find((one) => one.commits === only)!.writes) continue;
      const writes = areWritesGiven ? planned : Math.max(planned, neededWrites);
      const plan = {
        diskCount: claims.length,
        namespace,
        commits,
        writes,
        holdsFlushes: isTried && commits === firstCommits,
        syncsFirstStart: this.#tools.skipsFirstStart === true,
      };
      const { record, ...clients } = await this.#record(plan);
      const lastNumber = this.#judge.lastNumber;
      if (first === undefined) await this.#playControl(record, lastNumber);
      this.#say(`comparing the files of ${counted(record.cutCount, 'power cut')}`);
      // Nothing is reordered before the first write, so those states are the late record's over again.
      const skipsFirstStart =
        this.#tools.skipsFirstStart === true || (commits === 'reordered' && firstCommits === 'late');
      const { states, changes, ...coverage } = await findCrashStates(record, { ...this.#tools, skipsFirstStart });
      const steps = new CrashStateWording(claims).describeSteps(record, changes);
      neededWrites = Math.max(neededWrites, countWritesToLastNovelty(steps));
      const searched = { record, commits, steps, lastNumber, states };
      first ??= searched;
      if (!isTried) continue;
      const skippedCuts = skipsFirstStart ? record.firstStartCuts() : 0;
      const recorded = {
        commits,
        acknowledged: record.acknowledged.length,
        ...clients,
        cuts: record.cutCount,
        skippedCuts,
        ...coverage,
      };
      const chosen = sampleCrashStates([...states.values()], statesMax, this.#tools.prng);
      const timeline = { steps, states: [] };
      await this.#playStates(searched, chosen, { kind: 'crash', found: states.size, recorded, timeline });
    }
    if (only !== undefined && only !== firstCommits) return;
    // Damage is aimed at the states of the first record. On one that is bad already, it would get the blame.
    const isSound = this.#run.findings.every(({ cause }) => !(cause in this.#run.rounds[0]!.bad));
    if (isSound) for (const kind of damage) await this.#playDamage(first!, kind);
  }

  async #playDamage(searched: SearchedRecord, kind: DiskDamageKind): Promise<void> {
    const { statesMax } = this.#experiment.crashStates;
    const { record, states } = searched;
    if (kind === 'torn-sector') {
      const { states: torn, isWhole } = await findTornSectors(record, this.#tools, states);
      await this.#playStates(searched, sampleCrashStates(torn, statesMax, this.#tools.prng), {
        kind,
        found: isWhole ? torn.length : Infinity,
      });
    } else if (kind === 'flipped-bit') {
      const flips = drawFlippedBits(record, this.#tools, Math.min(statesMax, FLIPPED_BITS_MAX));
      await this.#playStates(searched, flips.states, { kind, found: flips.bitCount });
    } else {
      const cut = record.lastCut();
      const end = this.#candidateOf(searched, { cut, kept: cut.unflushed });
      const parts = { testbed: this.#testbed, judge: this.#judge, recorder: this.#recorder, rounds: this.#rounds };
      const plan = { kind, found: Infinity, chosen: Math.min(FAILED_REQUESTS_MAX, statesMax) };
      const clients = this.#experiment.client.count;
      await this.#rounds.play(plan, (after) => runWithFailedRequest(parts, { end, after, clients }));
    }
  }

  #playStates(
    searched: SearchedRecord,
    states: readonly CrashState[],
    plan: Omit<CrashRoundPlan, 'chosen'>,
  ): Promise<void> {
    const candidateAt = (at: number): Promise<CandidateState> =>
      Promise.resolve(this.#candidateOf(searched, states[at]!));
    return this.#rounds.play({ ...plan, chosen: states.length }, candidateAt);
  }

  async playKept(kept: KeptCrashState, hold: ((pods: string[]) => Promise<void>) | undefined): Promise<void> {
    const claims = await this.#open();
    if (claims.length !== kept.claims.length)
      throw runEndError(
        'experiment',
        `the state is of the claims ${kept.claims.join(', ')}, and the target has ${claims.join(', ')}`,
      );
    this.#judge.skipNumbersTo(Math.max(kept.unwritten.to, kept.acknowledged.at(-1) ?? 0) + 1000);
    if (hold !== undefined) {
      await this.#judge.start(kept);
      return await hold(this.#run.target!.pods);
    }
    // Without a start on empty claims to compare with, a slow recovery from damage must not pass as a refusal.
    this.#rounds.learnUsualStart({ tookMs: Infinity, exits: 0 });
    await this.#rounds.play({ kind: kept.kind, found: 1, chosen: 1 }, () =>
      Promise.resolve({ ...kept, explain: () => ({ details: [], order: [], looksLike: undefined }) }),
    );
  }

  /** Waits for the installed Pods, which shows what the target is, and takes over their claims. Returns those. */
  async #open(): Promise<string[]> {
    const { crashStates } = this.#experiment;
    this.#say(`waiting for the Pods of ${crashStates.target}`);
    await waitForTargetPods(this.#testbed, crashStates, { judge: this.#judge, onWait: (why) => this.#say(why, false) });
    this.#run.target = await this.#testbed.open();
    return this.#run.target.claims;
  }

  async #record(plan: RecordPlan): ReturnType<CrashRecorder['recordFirstStart']> {
    this.#say(`recording the first start and ${counted(plan.writes, 'write')}, with ${plan.commits} commits`);
    const { record, ...clients } = await this.#recorder.recordFirstStart(plan, (why) => this.#say(why, false));
    // A client that is wrong without any crash would make every finding worthless.
    const live = { kind: 'crash', acknowledged: record.acknowledged, unwritten: { from: 1, to: 0 } } as const;
    const recovery = await this.#judge.judge(live, { ms: 5000, exits: Infinity });
    if (recovery.type === 'good') return { record, ...clients };
    const advice = "'write' must fail unless it has stored $N, and 'read' must print every number";
    throw runEndError('experiment', `without any crash, the application ${recovery.reason}; ${advice}`);
  }

  /**
   * Starts the application on claims that have a file system and nothing else. If it fails there, or still has numbers,
   * then some of its state is outside the claims. Every other state would then mix two moments, and prove nothing.
   */
  async #playControl(record: CrashRecord, lastRecorded: number): Promise<void> {
    const images = record.base;
    await this.#judge.start({ images });
    const empty = { kind: 'crash' as const, acknowledged: [], unwritten: { from: 1, to: lastRecorded } };
    const recovery = await this.#judge.judge(empty, { ms: APPLICATION_START_MS, exits: Infinity });
    if (recovery.type !== 'good')
      throw runEndError(
        'nobody',
        `on empty claims, the application ${recovery.reason}; it keeps state outside the claims ${this.#run.target!.claims.join(', ')}`,
      );
    this.#rounds.learnUsualStart(recovery);
  }

  #candidateOf(searched: SearchedRecord, state: CrashState): CandidateState {
    const { record, lastNumber, steps, commits } = searched;
    const { cut, kept, damage } = state;
    const filesAt = ({ number, unflushed } = cut) =>
      listDiskFiles(this.#testbed.store, record.imagesAt(number, unflushed));
    const { store } = this.#testbed;
    const images = record.imagesAt(cut.number, writesOfState(state));
    const scene = {
      store,
      record,
      state,
      steps,
      commits,
      files: () => listDiskFiles(store, images),
      withAllBlocks: filesAt,
    };
    return {
      kind: damage?.kind ?? 'crash',
      images,
      cut: cut.number,
      hasZeroTail: damage === undefined && hasZeroTail(scene),
      diskBytes: record.diskBytes.map((bytes) => bytes ?? 0),
      acknowledged: record.acknowledged.slice(0, cut.acknowledgedCount),
      unwritten: { from: cut.attempted + 1, to: lastNumber },
      moment: describeCut(cut, record),
      explain: (wording, lost) => {
        const suspected = suspectMistake(scene, lost);
        const before = record.cuts().find((one) => one.cut.number === suspected?.ifGoodAtCut)?.cut;
        return {
          details: [
            ...wording.describeInFlight(state, [filesAt(), filesAt(record.lastCut())]),
            ...(damage === undefined ? wording.describeUnsynced(listUnsyncedChanges(scene)) : []),
          ],
          order: damage?.kind === 'flipped-bit' ? [] : describeOrder(steps, cut.number, commits),
          looksLike: suspected?.kind,
          ifGood: before && this.#candidateOf(searched, { cut: before, kept: [] }),
        };
      },
      ...(damage === undefined ? { withAllBlocks: filesAt } : { undamaged: () => record.imagesAt(cut.number, kept) }),
    };
  }

  #say(line: string, isStep = true): void {
    this.#options.onProgress?.(line, isStep);
  }
}
