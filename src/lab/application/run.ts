/**
 * Runs one variant of an experiment on an application. Clients write the numbers 1, 2, 3 … all the time, and a load
 * generator (the "visitors") sends HTTP requests. After each fault the run waits until the application works as before,
 * and reads the numbers back. It only records: verdict.ts judges, and is asked during the run only whether to continue.
 * Read next: clients.ts, service/visitors.ts, overlapping-faults.ts, members.ts, levels.ts, convergence.ts, history.ts.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { findLostWrites, missingInRead } from './anomalies.ts';
import { ApplicationClients } from './clients.ts';
import { findUnansweredReader, judgeConvergence, lacksNewestWrites } from './convergence.ts';
import type { ApplicationExperiment } from './experiment.ts';
import type { ApplicationFaultEntry } from './fault-entries.ts';
import { isFindingOfVisitors, listOpenFindings, whyFaultIsUnmeasured } from './findings.ts';
import { type ClientRead, wasAcknowledgedBefore } from './history.ts';
import { ApplicationMembers } from './members.ts';
import { formatNumberRanges } from './number-ranges.ts';
import { OverlappingFaults } from './overlapping-faults.ts';
import { RUN_END_CODES, RUN_POLL_MS, RunControl, runEndError } from './run-control.ts';
import { estimateScheduleTime, type ScheduledFault } from './schedule.ts';
import type { ApplicationRun, ApplicationRunEnd, ApplicationTestbed, PlayedApplicationFault } from './testbed.ts';
import { type AttemptSeries, judgeClientLevel } from './levels.ts';
import { costOfFault } from './service/costs.ts';
import { whyPlayAgain } from './service/repeats.ts';
import { VISITOR_DEFAULTS } from './service/service.ts';
import { VisitorTraffic } from './service/traffic.ts';
import { UsualWorkloads } from './service/usual-workloads.ts';
import { ServiceVisitors } from './service/visitors.ts';
import { shiftRun } from './shift-run.ts';
import { StuckPods } from './stuck-pods.ts';

/** How long an application may take to start, which includes pulling its images. */
export const APPLICATION_START_MS = 300_000;
/** How long a number must stay missing. A replica may be behind, and a false finding is worse than none. */
const SETTLE_MS = 5000;
/** How long a restarted Pod must stay up before the next fault. The whole of `expect.uptime` is waited for only once. */
const UPTIME_BETWEEN_FAULTS_MS = { withCommands: 5000, withVisitors: 3000 };
const CONVERGENCE_POLL_MS = 50;
const FAULT_FREE_MS = 2000;
/** The reads that show how often `read` fails without a fault. A slow one gets fewer. */
const BASELINE_READS = { count: 30, ms: 3000 };
/** A share of successes needs enough requests, also for a fault that is over at once. */
const VISITED_MS_MIN = 5000;
/** How often a fault is played if Kontiki's own delays spoil its measurement, or if a single request would decide it. */
const PLAYS_MAX = 3;
/** Most of the default grace period. */
const SLOW_STOP_MS = 25_000;
/** How long the attempts that prove a recovery may take. */
const PROOF_MS = 600_000;
/** How long an application that has started may take for one more write, and for the last Pod that a fault names. */
const STEADY_MS = 30_000;
const INSTRUMENT_POLL_MS = 2000;
/** A timer that is this late means that this process did not run, and that its clients could not either. */
const STANDSTILL_MS = 20_000;
/** The logs of a failure begin this long before its fault. */
const LOGS_BEFORE_MS = 2000;

export interface ApplicationRunOptions {
  /** Gets the file's faults, or else the usual ones. It may be called several times, and the last result counts. */
  plan(faults: ApplicationFaultEntry[]): readonly ScheduledFault[];
  /** `targets` only tries the commands and the targets. `faults` leaves out the waits for what may go wrong after the last fault. */
  until?: 'targets' | 'faults' | undefined;
  signal: Pick<AbortSignal, 'aborted'>;
  /** Called when a fault has been judged. */
  onFault?: (run: ApplicationRun) => void;
  /** Called with what the run is waiting for, when that takes long. */
  onWait?: (line: string) => void;
}

/** Never rejects: whatever keeps the run from going on is in its `end`. */
export const playApplication = (
  experiment: ApplicationExperiment,
  testbed: ApplicationTestbed,
  options: ApplicationRunOptions,
): Promise<ApplicationRun> => new ApplicationPlayer(experiment, testbed, options).play();

class ApplicationPlayer {
  readonly #experiment: ApplicationExperiment;
  readonly #testbed: ApplicationTestbed;
  readonly #options: ApplicationRunOptions;
  readonly #control: RunControl;
  readonly #clients: ApplicationClients;
  #members: ApplicationMembers;
  /** Set if the file has no faults. */
  readonly #usual: UsualWorkloads | undefined;
  readonly #faults: PlayedApplicationFault[] = [];
  readonly #applied = { recovery: 0, convergence: 0, check: 0 };
  readonly #visitors: ServiceVisitors | undefined;
  /** Absent if there are commands too, since a fault may be meant for those. */
  readonly #traffic: VisitorTraffic | undefined;
  /** From then until the first fault, the clients show their usual level. */
  #baselineFromMs = 0;

  constructor(experiment: ApplicationExperiment, testbed: ApplicationTestbed, options: ApplicationRunOptions) {
    this.#experiment = experiment;
    this.#testbed = testbed;
    this.#options = options;
    this.#control = new RunControl(testbed, options.onWait ?? (() => undefined));
    this.#members = new ApplicationMembers(experiment.faults, testbed);
    this.#clients = new ApplicationClients(experiment, testbed, this.#control);
    this.#visitors = experiment.visitors && new ServiceVisitors(experiment.visitors, testbed, this.#control);
    const rate = (): number => this.#visitors?.spec.rate ?? VISITOR_DEFAULTS.rate;
    this.#usual = experiment.faults.length === 0 ? new UsualWorkloads(testbed, this.#control, rate) : undefined;
    const { visitors, client } = experiment;
    const hasCommands = client.count > 0 || (client.probe ?? client.check) !== undefined;
    this.#traffic = visitors && !hasCommands ? new VisitorTraffic(testbed, this.#control, rate) : undefined;
  }

  async play(): Promise<ApplicationRun> {
    const beganMs = this.#testbed.nowMs();
    for (const watch of [this.#watchInstrument(), this.#watchOwnProcess()])
      watch.catch((error: unknown) => this.#control.stop(error as Error));
    const error = await this.#control.unlessStopped(this.#playAll()).then(
      () => undefined,
      (thrown: unknown) => thrown,
    );
    this.#control.stop(runEndError('nobody', 'the run is over'));
    const run = { ...this.#soFar(), ...(error !== undefined && { end: this.#endOf(error) }) };
    await this.#visitors?.stop();
    // The last question comes after all that was recorded, so no failure of Kontiki can lie between it and the verdict.
    // Its answer is preferred, because a dead node also breaks the clients' shells, and is the better explanation.
    const instrumentFailure =
      (await this.#testbed.instrumentFailure()) ??
      (isKontikiError(error, RUN_END_CODES.instrument) ? errorMessageOf(error) : undefined);
    const isBad = run.end !== undefined || listOpenFindings(this.#experiment, run).length > 0;
    const needsLogs = isBad && instrumentFailure === undefined;
    const logsSinceMs = needsLogs ? (run.faults.at(-1)?.fromMs ?? -Infinity) - LOGS_BEFORE_MS : undefined;
    const zeroMs = run.writes.find(({ isOk }) => isOk)?.atMs ?? run.visits?.[0]?.atMs ?? beganMs;
    return shiftRun({ ...run, instrumentFailure, notes: await this.#testbed.notes(logsSinceMs) }, zeroMs);
  }

  #endOf(error: unknown): ApplicationRunEnd {
    const reason = errorMessageOf(error);
    if (isKontikiError(error, RUN_END_CODES.experiment)) return { outcome: 'mistake', reason };
    if (isKontikiError(error, RUN_END_CODES.replica)) return { outcome: 'failed', reason, isReplicaBehind: true };
    return { outcome: isKontikiError(error, RUN_END_CODES.application) ? 'failed' : 'not-judged', reason };
  }

  /** Its times are those of the testbed's clock. */
  #soFar(): ApplicationRun {
    const rate = this.#visitors?.spec.rate;
    const faults = this.#faults.map((fault) => ({ ...fault, overlapping: [...fault.overlapping] }));
    return {
      ...this.#clients.snapshot(),
      visits: [...(this.#visitors?.visits ?? [])],
      stalls: this.#testbed.stalls(),
      faults,
      applied: { ...this.#applied },
      ...(this.#usual && { untested: this.#usual.untested }),
      ...(rate !== this.#experiment.visitors?.rate && { loweredRate: rate }),
      notes: [],
      durationMs: this.#testbed.nowMs(),
    };
  }

  async #watchInstrument(): Promise<never> {
    for (; ; await this.#control.sleep(INSTRUMENT_POLL_MS)) {
      const failure = await this.#testbed.instrumentFailure();
      if (failure !== undefined) throw runEndError('instrument', failure);
    }
  }

  async #watchOwnProcess(): Promise<never> {
    while (!this.#options.signal.aborted) {
      const beforeMs = this.#testbed.nowMs();
      await this.#control.sleep(RUN_POLL_MS);
      const tookMs = this.#testbed.nowMs() - beforeMs;
      if (tookMs > STANDSTILL_MS)
        throw runEndError('instrument', `the process of 'lab run' stood still for ${Math.round(tookMs / 1000)} s`);
    }
    throw runEndError('nobody', 'the run was interrupted');
  }

  async #playAll(): Promise<void> {
    const { until } = this.#options;
    await this.#playWithoutFaults();
    const schedule = this.#options.plan(this.#entries());
    if (until === 'targets') return;
    for (const [at, fault] of schedule.entries()) {
      await this.#playUntilMeasured(fault);
      if (until === undefined && !this.#hasFindings()) this.#explainSlowStop(schedule.slice(at + 1));
    }
    if (until === 'faults' || this.#hasFindings()) return;
    const calmMs = this.#testbed.nowMs();
    // An application may drop writes a moment after it works again, as when an old primary learns of its successor.
    await this.#control.sleep(SETTLE_MS);
    await this.#requireUptime();
    await this.#audit();
    await this.#requireConvergence();
    await this.#requireLevelOfAll(calmMs);
    if (!this.#hasFindings()) await this.#members.requireNoneGone();
  }

  /** The first estimate takes every stop to be quick. */
  #explainSlowStop(rest: readonly ScheduledFault[]): void {
    const { entry, fromMs, toMs } = this.#faults.at(-1)!;
    if (
      this.#visitors === undefined ||
      entry.request.kind !== 'delete' ||
      toMs - fromMs < SLOW_STOP_MS ||
      rest.length === 0
    )
      return;
    const took = `the Pod took ${Math.round((toMs - fromMs) / 1000)} s to stop, as when its program ignores SIGTERM`;
    this.#control.show(`${took}; if all do, ${estimateScheduleTime(rest, toMs - fromMs)}`);
  }

  async #playUntilMeasured(fault: ScheduledFault): Promise<void> {
    const goal = this.#experiment.visitors?.goal;
    const firstPlay = this.#faults.length;
    let repeat: string | undefined;
    for (let at = firstPlay; at < firstPlay + PLAYS_MAX && !this.#hasFindings(); at += 1) {
      if (repeat !== undefined) this.#control.show(`${repeat}, so this fault is played again`);
      await this.#inject(fault);
      if (at > firstPlay) this.#faults[at]!.firstPlay = firstPlay;
      await this.#requireRecovery();
      const run = this.#soFar();
      if (!this.#control.isOver) this.#options.onFault?.(run);
      if (whyFaultIsUnmeasured(this.#experiment, run, at) !== undefined) continue;
      // Then all plays are made. To stop at the first that passes would favour a pass.
      repeat ??= goal && whyPlayAgain(goal, run, at, PLAYS_MAX);
      if (repeat === undefined) return;
    }
  }

  async #requireRecovery(): Promise<void> {
    const endedMs = this.#testbed.nowMs();
    const wait = { what: 'the recovery', failure: 'the application did not recover', blame: 'application' } as const;
    this.#applied.recovery += 1;
    await this.#control.until({ ...wait, limitMs: this.#experiment.expect.recoveryMs }, () =>
      this.#whyNotWorking(endedMs),
    );
    const visitors = this.#visitors;
    if (visitors !== undefined) {
      const fault = this.#faults.at(-1)!;
      // The good requests that prove the recovery are not the fault's: they would thin out its failures.
      const workingMs = Math.max(this.#testbed.nowMs(), fault.inForceMs! + VISITED_MS_MIN);
      await visitors.catchUp();
      await this.#requireLevel(endedMs, () => Promise.resolve(visitors.series(this.#members.targetPodsMax)));
      fault.recoveredMs = workingMs;
      // A blackout or a failed request is better evidence than the counters, which miss a Pod that few requests need.
      const { failed } = costOfFault(visitors.spec.goal, this.#soFar(), this.#faults.length - 1);
      if (this.#usual?.areShownNeeded === true || failed > 0) fault.hadNoTraffic = undefined;
    }
    await this.#audit();
    await this.#check();
    await this.#requireUptime(UPTIME_BETWEEN_FAULTS_MS[this.#traffic ? 'withVisitors' : 'withCommands']);
    await this.#requireConvergence();
    await this.#requireLevelOfAll(endedMs);
  }

  async #requireLevelOfAll(sinceMs: number): Promise<void> {
    if (this.#hasFindings()) return;
    await this.#visitors?.catchUp();
    await this.#requireLevel(sinceMs, async () => {
      if (this.#readsOnlyInAudits()) await this.#clients.read(0);
      return [...this.#clients.series(), ...(this.#visitors?.series(this.#members.targetPodsMax) ?? [])];
    });
  }

  /**
   * Waits until every kind of client is served as before the first fault. `expect.recovery` limits the last bad attempt. The
   * good ones that prove the recovery may come later, or a slow client could never show one.
   */
  async #requireLevel(sinceMs: number, look: () => Promise<AttemptSeries[][]>): Promise<void> {
    const { recoveryMs } = this.#experiment.expect;
    const baseline = { fromMs: this.#baselineFromMs, toMs: this.#faults[0]!.fromMs };
    const wait = {
      what: 'the answers to be as good as before',
      failure: 'the clients did not show a recovery',
      blame: 'nobody',
    } as const;
    const pollMs = this.#readsOnlyInAudits() ? CONVERGENCE_POLL_MS : RUN_POLL_MS;
    await this.#control.until({ ...wait, limitMs: recoveryMs, graceMs: PROOF_MS, pollMs }, async () => {
      const pods = this.#members.podCount;
      const levels = (await look()).map((peers) => judgeClientLevel(peers, { baseline, sinceMs, pods }));
      for (const level of levels)
        if (level.state === 'below' && level.atMs > this.#control.deadlineMs(sinceMs, recoveryMs))
          throw runEndError(
            'application',
            `the application did not recover within ${recoveryMs / 1000} s: ${level.why}`,
          );
      return levels.find((level) => level.state !== 'back')?.why;
    });
  }

  #readsOnlyInAudits(): boolean {
    return this.#experiment.client.count > 0 && this.#clients.readers === 0;
  }

  /** What one fault has cost the visitors leaves nothing behind, so the run goes on to the others. */
  #hasFindings(): boolean {
    return listOpenFindings(this.#experiment, this.#soFar()).some((one) => !isFindingOfVisitors(this.#experiment, one));
  }

  async #inject(fault: ScheduledFault): Promise<void> {
    const played = this.#faults.length;
    try {
      const { request } = fault.entry;
      const idlePods = request.aim === 'pods' ? await this.#traffic?.listIdlePods(request) : undefined;
      await new OverlappingFaults(this.#testbed, this.#control, this.#faults, idlePods).play(fault);
    } catch (error) {
      // A fault is refused if its Pod does not run, which may be a late result of the fault before it.
      if (played > 0 && this.#faults.length === played && !this.#control.isOver) await this.#requireUptime();
      throw error;
    }
  }

  async #requireUptime(atMostMs = Infinity): Promise<void> {
    if (this.#hasFindings()) return;
    const { uptimeMs, recoveryMs } = this.#experiment.expect;
    const limits = { uptimeMs: Math.min(uptimeMs, atMostMs), afterRelapseMs: uptimeMs, recoveryMs };
    await this.#members.requireUptime(this.#control, limits);
  }

  /** An audit shows that one replica has the numbers. The others may lag, but must get them within the time of a recovery. */
  async #requireConvergence(): Promise<void> {
    const { client, expect } = this.#experiment;
    if (client.count === 0 || client.model === 'register' || this.#hasFindings()) return;
    const { history, readers } = this.#clients;
    const sinceMs = this.#testbed.nowMs();
    this.#applied.convergence += 1;
    for (let auditedMs = sinceMs; ; await this.#control.sleep(CONVERGENCE_POLL_MS)) {
      await this.#readUntilAnswered();
      const { hasConverged, behind, completeMs } = judgeConvergence(history, {
        sinceMs,
        readers,
        pods: this.#members.podCount,
      });
      const deadlineMs = this.#control.deadlineMs(sinceMs, expect.recoveryMs);
      const unanswered = hasConverged ? findUnansweredReader(history, sinceMs) : undefined;
      if (hasConverged && unanswered === undefined) return;
      if (unanswered !== undefined && unanswered.atMs >= deadlineMs)
        throw runEndError(
          'replica',
          `a replica did not catch up within ${expect.recoveryMs / 1000} s: the reads of client ${unanswered.client} fail: ${unanswered.summary}`,
        );
      if (behind === undefined) continue;
      const why = `a read${behind.read.client === 0 ? '' : ` of client ${behind.read.client}`} lacks ${formatNumberRanges(behind.numbers)}`;
      if (behind.read.atMs >= deadlineMs && completeMs >= auditedMs)
        throw runEndError(
          'replica',
          `a replica did not catch up within ${expect.recoveryMs / 1000} s: ${why}, which other reads have`,
        );
      if (this.#testbed.nowMs() - auditedMs < SETTLE_MS) continue;
      if (auditedMs === sinceMs)
        this.#control.show(`waiting up to ${expect.recoveryMs / 1000} s for a replica: ${why}`);
      // The numbers may have been lost since the last audit, and stale reads count only after one.
      auditedMs = this.#testbed.nowMs();
      await this.#audit();
      if (this.#hasFindings()) return;
    }
  }

  #entries(): ApplicationFaultEntry[] {
    return this.#usual?.faults() ?? this.#experiment.faults;
  }

  async #findWorkloads(): Promise<string | undefined> {
    if (this.#usual === undefined) return undefined;
    const whyNone = await this.#usual.find();
    this.#members = new ApplicationMembers(this.#usual.faults(), this.#testbed);
    return whyNone;
  }

  async #measureVisitors(visitors: ServiceVisitors): Promise<void> {
    const { until } = this.#options;
    const showEstimate = (lead: string): void => {
      if (until === undefined)
        this.#control.show(`${lead}; ${estimateScheduleTime(this.#options.plan(this.#entries()))}`);
    };
    showEstimate('the application works');
    if (this.#traffic !== undefined && until !== 'targets') {
      await visitors.stop();
      await this.#traffic.measureIdle(
        this.#entries().flatMap(({ request }) => (request.aim === 'pods' ? request : [])),
      );
      visitors.start();
      this.#traffic.watch().catch((error: unknown) => this.#control.stop(error as Error));
    }
    for (;;) {
      const overload = await this.#measureAtThisRate(visitors).catch((error: unknown) => {
        if (!isKontikiError(error, RUN_END_CODES.load) || visitors.spec.lowerRates.length === 0) throw error;
        return errorMessageOf(error);
      });
      if (overload === undefined) return;
      this.#control.show(overload);
      await visitors.slowDown();
      await this.#awaitStart();
      showEstimate(`going on with ${visitors.spec.rate} requests a second`);
    }
  }

  async #measureAtThisRate(visitors: ServiceVisitors): Promise<void> {
    await visitors.measureBaseline();
    if (this.#usual === undefined || this.#options.until === 'targets') return;
    await this.#awaitStart();
    // A client's commands may need what the visitors do not.
    if (this.#traffic === undefined) return;
    await this.#usual.keepThoseNeededBy(visitors);
    if (!this.#usual.areShownNeeded) await this.#awaitRestart();
    await visitors.measureBaseline();
  }

  async #awaitRestart(): Promise<void> {
    const sinceMs = this.#testbed.nowMs();
    const wait = { what: 'the recovery', failure: 'the application did not recover from a freeze' };
    await this.#control.until({ ...wait, blame: 'application', limitMs: this.#experiment.expect.recoveryMs }, () =>
      this.#whyNotWorking(sinceMs),
    );
  }

  async #awaitStart(): Promise<void> {
    const stuck = new StuckPods(this.#testbed);
    const start = { what: 'the application', failure: 'the application did not start', blame: 'nobody' } as const;
    await this.#control.until({ ...start, limitMs: APPLICATION_START_MS }, async () => {
      await this.#findWorkloads();
      const { namespaces } = this.#members;
      if (this.#experiment.client.count > 0) await this.#clients.mistakes.judgeStart(namespaces);
      const why = await this.#whyNotWorking(-Infinity);
      if (why === undefined) return undefined;
      const { arePodsReady, trouble } = await stuck.look(namespaces);
      this.#visitors?.judgeStart({ arePodsReady });
      return trouble ?? why;
    });
  }

  /** A client that is wrong without any fault would make every finding worthless. */
  async #playWithoutFaults(): Promise<void> {
    const control = this.#control;
    const steady = { blame: 'experiment', limitMs: STEADY_MS } as const;
    const found = { ...steady, what: 'the workloads', failure: 'the application got no workload', limitMs: SETTLE_MS };
    await control.until(found, () => this.#findWorkloads());
    this.#clients.startWriting();
    this.#visitors?.start();
    await this.#awaitStart();
    await control.until({ ...steady, what: 'the targets', failure: 'a fault has no target' }, () =>
      this.#members.whyNoTarget(),
    );
    await this.#awaitStart();
    this.#baselineFromMs = this.#testbed.nowMs();
    await (this.#visitors ? this.#measureVisitors(this.#visitors) : control.sleep(FAULT_FREE_MS));
    // A write that succeeds only once, because it ignores $N, would later look like an application that does not recover.
    const calmMs = this.#testbed.nowMs();
    const again = { ...steady, what: 'one more write', failure: 'without any fault, the client did not succeed again' };
    await control.until(again, () => Promise.resolve(this.#clients.whyNotServed(calmMs)));
    if (this.#experiment.client.model === 'register') await this.#requireRegisterChanges(calmMs);
    else await this.#requireCompleteRead();
    const readsEndMs = this.#readsOnlyInAudits() ? this.#testbed.nowMs() + BASELINE_READS.ms : -Infinity;
    for (let reads = 0; reads < BASELINE_READS.count && this.#testbed.nowMs() < readsEndMs; reads += 1)
      await this.#clients.read(0);
    await this.#check();
    await this.#members.noteBeforeFaults();
    this.#clients.startReading();
  }

  async #requireCompleteRead(): Promise<void> {
    const { history } = this.#clients;
    await this.#audit();
    const [first, ...others] = findLostWrites(history).get(0) ?? [];
    if (first === undefined) return;
    const lacks = `without any fault, 'read' lacks the acknowledged number ${first}${others.length === 0 ? '' : ` and ${others.length} more`}`;
    const { sinceMs } = history.audits.at(-1)!;
    if (history.reads.some((read) => read.isOk && !missingInRead(history, read, sinceMs).includes(first)))
      throw runEndError('nobody', `${lacks}; another read had it, so the servers that answer have different data`);
    const advice = `'write' must fail unless it has stored $N, and 'read' must print every number`;
    throw runEndError('experiment', `${lacks} (its write: ${history.writes[first - 1]?.summary}); ${advice}`);
  }

  async #requireRegisterChanges(sinceMs: number): Promise<void> {
    const failure = "without any fault, 'read' did not print the number of a recent write";
    await this.#control.until({ what: "'read'", failure, blame: 'experiment', limitMs: SETTLE_MS }, async () => {
      const { isOk, value = 0, summary } = await this.#clients.read(0);
      const isRecent = isOk && value > 0 && !wasAcknowledgedBefore(this.#clients.history.writes[value - 1], sinceMs);
      return isRecent ? undefined : summary;
    });
  }

  /** The application works if all Pods that the faults name are ready, and each kind of client has had a success after `sinceMs`. */
  async #whyNotWorking(sinceMs: number): Promise<string | undefined> {
    const reasons = [
      this.#clients.whyNotServed(sinceMs),
      this.#visitors?.whyNotServed(sinceMs),
      await this.#members.whyNotReady(),
    ];
    return reasons.filter((reason) => reason !== undefined).join('; ') || undefined;
  }

  /** Reads until one read lacks nothing but what is known to be lost, or until a replica has had its time to catch up. */
  async #audit(): Promise<void> {
    if (this.#experiment.client.count === 0) return;
    const { history } = this.#clients;
    const sinceMs = this.#testbed.nowMs();
    let read = await this.#readUntilAnswered();
    if (this.#experiment.client.model === 'register') return;
    const known = new Set([...findLostWrites(history).values()].flat());
    const countNew = (one: ClientRead): number =>
      missingInRead(history, one, sinceMs).filter((n) => !known.has(n)).length;
    let best = read;
    // A replica that lacks the newest writes too, or gains old ones, is catching up, and has the time of a recovery for that.
    const latestMs = sinceMs + (this.#faults.length > 0 ? this.#experiment.expect.recoveryMs : 0);
    for (let settledMs = this.#testbed.nowMs() + SETTLE_MS; countNew(best) > 0 && read.atMs < settledMs;) {
      await this.#control.sleep(4 * RUN_POLL_MS);
      read = await this.#readUntilAnswered();
      if (countNew(read) < countNew(best) || lacksNewestWrites(history, read, sinceMs))
        settledMs = Math.max(settledMs, Math.min(latestMs, this.#testbed.nowMs() + SETTLE_MS));
      // A replica without the newest writes shows a state that will pass. It may have old numbers that its primary has lost.
      const [isCurrent, wasCurrent] = [read, best].map((one) => !lacksNewestWrites(history, one, sinceMs));
      if (countNew(read) === 0 || (isCurrent === wasCurrent ? countNew(read) <= countNew(best) : isCurrent))
        best = read;
    }
    history.audits.push({ faults: this.#faults.length, sinceMs, read: history.reads.lastIndexOf(best) });
  }

  async #readUntilAnswered(): Promise<ClientRead> {
    const hasFaults = this.#faults.length > 0;
    const limitMs = hasFaults ? this.#experiment.expect.recoveryMs : SETTLE_MS;
    let read!: ClientRead;
    await this.#control.until({ ...this.#waitFor('read'), limitMs }, async () => {
      read = await this.#clients.read(0);
      return read.isOk ? undefined : read.summary;
    });
    return read;
  }

  async #check(): Promise<void> {
    if (this.#experiment.client.check === undefined) return;
    this.#applied.check += 1;
    await this.#control.until({ ...this.#waitFor('check'), limitMs: SETTLE_MS }, async () => {
      const { isOk, summary } = await this.#clients.check();
      return isOk ? undefined : summary;
    });
  }

  #waitFor(command: 'read' | 'check') {
    const blame = this.#faults.length > 0 ? 'application' : 'experiment';
    return { what: `'${command}'`, failure: `'${command}' did not succeed`, blame } as const;
  }
}
