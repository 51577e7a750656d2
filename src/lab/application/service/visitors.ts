/**
 * The HTTP load ("visitors") of one run against a service: starts the generator, measures the fault-free baseline, and
 * keeps the result of each request.
 */
import { assert } from '#src/base/errors.ts';
import type { Visit } from '../history.ts';
import type { AttemptSeries } from '../levels.ts';
import { type RunControl, runEndError } from '../run-control.ts';
import type { ApplicationTestbed } from '../testbed.ts';
import { costOfVisits, disturbanceTestOf } from './costs.ts';
import type { VisitorsSpec } from './service.ts';

const VISITS_MAX = 1_000_000;
const BASELINE_MS = 5000;
/** How long a service that answers may take to reach its goal, as while it fills caches or compiles. */
const WARM_UP_MS = 30_000;
/** How long the requests must be as good as before, for a recovery. */
const STEADY_SECONDS = 3;
/** The rest that an overloaded service gets, to work off the requests that their visitors have given up. */
const DRAIN_MS = 10_000;
const SLOW_MS_MIN = 250;
/** How long the generator may stay silent beyond the timeout of a request. */
const SILENCE_MS = 60_000;
/** How long Pods that are ready may refuse every request. One without a readiness probe may still be loading, or wait for its database. */
const REFUSAL_MS = 90_000;

export class ServiceVisitors {
  /** In the order in which they were due. Those before the baseline are dropped once it is measured. */
  readonly visits: Visit[] = [];
  spec: VisitorsSpec;
  readonly #testbed: ApplicationTestbed;
  readonly #control: RunControl;
  #readySinceMs: number | undefined;
  #running: { stop: AbortController; ended: Promise<void> } | undefined;

  constructor(spec: VisitorsSpec, testbed: ApplicationTestbed, control: RunControl) {
    this.spec = spec;
    this.#testbed = testbed;
    this.#control = control;
  }

  start(): void {
    const take = (visit: Visit): void => {
      if (this.#control.isOver || this.visits.push(visit) < VISITS_MAX) return;
      this.#control.stop(runEndError('nobody', `a run takes at most ${VISITS_MAX} requests; lower visitors.rate`));
    };
    const stop = new AbortController();
    const ended = this.#testbed.visit(this.spec, take, stop.signal).catch((error: unknown) => {
      if (!stop.signal.aborted) this.#control.stop(error as Error);
    });
    this.#running = { stop, ended };
  }

  async stop(): Promise<void> {
    this.#running?.stop.abort();
    await this.#running?.ended;
  }

  /** Goes on at the next of the spec's lower rates, after a rest. */
  async slowDown(): Promise<void> {
    const [rate, ...lowerRates] = this.spec.lowerRates;
    assert(rate !== undefined, 'there is a lower rate');
    await this.stop();
    await this.#control.sleep(DRAIN_MS);
    this.spec = { ...this.spec, rate, lowerRates };
    this.visits.length = 0;
    this.#readySinceMs = undefined;
    this.start();
  }

  /** False if a delay of Kontiki's may have spoilt it. */
  isSound(visit: Visit): boolean {
    return !disturbanceTestOf(this.spec.goal, this.#testbed.stalls())(visit);
  }

  whyNotServed(sinceMs: number): string | undefined {
    if ((this.visits.findLast(({ isOk }) => isOk)?.atMs ?? -Infinity) > sinceMs) return undefined;
    const last = this.visits.at(-1);
    return `${this.spec.url} ${last?.isOk === false ? `gives ${last.summary}` : 'has not answered yet'}`;
  }

  /** Throws if no request succeeds although the Pods are ready. It is called during the wait for the start. */
  judgeStart({ arePodsReady }: { arePodsReady: boolean }): void {
    const why = this.whyNotServed(-Infinity);
    const last = this.visits.at(-1);
    if (why === undefined || last === undefined || !arePodsReady) return (this.#readySinceMs = undefined);
    const isAnswered = last.status !== undefined && last.status < 500;
    if (last.atMs - (this.#readySinceMs ??= last.atMs) < REFUSAL_MS) return;
    const advice = isAnswered
      ? "check the URL's path, or set visitors.headers or visitors.status"
      : "check the Service's selector and targetPort and any NetworkPolicy, or give a slow starter a readiness probe";
    throw runEndError('experiment', `${why}, although the Pods have been ready for ${REFUSAL_MS / 1000} s; ${advice}`);
  }

  /** Waits for a stretch in which the service meets its goal. Otherwise no fault could be blamed for a miss. */
  async measureBaseline(): Promise<void> {
    await this.catchUp();
    await this.#control.sleep(BASELINE_MS);
    await this.catchUp();
    const failure = 'without any fault, the service did not reach its goal';
    await this.#control.until({ what: 'the baseline', failure, blame: 'load', limitMs: WARM_UP_MS }, () => {
      const recent = this.visits.slice(-Math.ceil((this.spec.rate * BASELINE_MS) / 1000));
      const { misses, isJudged } = costOfVisits(this.spec.goal, recent, this.#testbed.stalls());
      const why = isJudged ? misses[0]?.text : 'this machine is too busy to send the requests on time';
      if (why === undefined) this.visits.splice(0, this.visits.length - recent.length);
      return Promise.resolve(why && `at ${this.spec.rate} requests a second, ${why}`);
    });
  }

  /** Waits until every request that was due by now has ended, and has been reported. */
  async catchUp(): Promise<void> {
    const nowMs = this.#testbed.nowMs();
    const wait = { what: 'the visitors', failure: 'the load generator did not report', blame: 'instrument' } as const;
    await this.#control.until({ ...wait, limitMs: this.spec.timeoutMs + SILENCE_MS }, () =>
      Promise.resolve((this.visits.at(-1)?.atMs ?? -Infinity) >= nowMs ? undefined : 'requests are under way'),
    );
  }

  /** A kept connection stays with its Pod, and a new one is balanced anew. So each kind must recover. */
  series(pods: number): AttemptSeries[][] {
    const isDisturbed = disturbanceTestOf(this.spec.goal, this.#testbed.stalls());
    const kinds = Map.groupBy(this.visits, ({ connection }) => connection);
    return [...kinds].map(([connection, own]) => [
      {
        noun: `requests on ${connection} connections`,
        attempts: own.filter((one) => !isDisturbed(one)),
        slowMsMin: SLOW_MS_MIN,
        pods,
        stretchMin: Math.ceil((STEADY_SECONDS * this.spec.rate) / kinds.size),
      },
    ]);
  }
}
