/**
 * Collects the timed steps of one run on simulated or real nodes, and turns them into metrics and waterfalls: latency
 * breakdowns of a Pod's start or a rollout.
 */
import type { Deployment } from '#src/api/objects/workloads.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { RecordedCall, RecordedStep } from '#src/base/recorded-steps.ts';
import { StepRecorder } from '#src/node/step-recorder.ts';
import type { ExperimentRunOutcome, LabVariant } from '#src/lab/measurement/experiment.ts';
import type { ExperimentApi } from './experiment-api.ts';
import { CausalRecords } from '#src/lab/waterfall/causes.ts';
import { createWaitDivider } from '#src/lab/waterfall/waits.ts';
import { STORED_WAITS, waitedMs, type Waterfall, waterfallMs } from '#src/lab/waterfall/waterfall.ts';

/** The records of a run take about 300 bytes each. */
export const RECORDED_STEPS_MAX = 500_000;

export type WaterfallMeasures = Pick<ExperimentRunOutcome, 'values' | 'samples' | 'waterfalls'>;

export class WaterfallMeter {
  readonly #steps: RecordedStep[] = [];
  /** The user's writes that changed the template. */
  readonly #rollouts: RecordedCall[] = [];
  readonly #nowMs: () => number;
  #beganMs = 0;
  #hasBegun = false;
  #isFull = false;

  /** `nowMs` is the clock of the nodes' recorders. */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  record(step: RecordedStep): void {
    if (this.#steps.length < RECORDED_STEPS_MAX) this.#steps.push(step);
    else this.#isFull = true;
  }

  /** Returns the recorder for a simulated node. */
  recorderOf(node: string, clock: Clock): StepRecorder {
    return new StepRecorder({ node, clock, nowMs: this.#nowMs, record: (step) => this.record(step) });
  }

  /** Starts the measured period. Pods that were created before it are not followed. */
  begin(): void {
    this.#beganMs = this.#nowMs();
    this.#hasBegun = true;
  }

  /** Returns an API for the client that changes the Deployment, whose writes begin the waterfalls. */
  api(api: ExperimentApi): ExperimentApi {
    const now = (): RecordedCall['began'] => ({ atMs: this.#nowMs(), order: 0, busyMs: 0 });
    /** A write that is sent again has kept its user waiting since the first attempt. */
    let firstAttempt: RecordedCall['began'] | undefined;
    return {
      ...api,
      call: async (...request) => {
        const [, method, , body] = request;
        if (method !== 'PATCH' || !this.#hasBegun) return await api.call(...request);
        const began = (firstAttempt ??= now());
        const answer = await api.call(...request);
        if (answer.status !== 200) return answer;
        firstAttempt = undefined;
        const revision = Number((answer.body as Deployment).metadata.resourceVersion);
        const subject = { type: 'write', caller: 'user', operation: 'patch', resource: 'deployments' } as const;
        const write = { ...subject, node: 'clients', began, ended: now(), revision };
        this.record(write);
        if ((body as Deployment).spec?.template !== undefined) this.#rollouts.push(write);
        return answer;
      },
    };
  }

  /** @throws LAB_WATERFALL if the run has more records than can be kept. */
  measures({ settings }: Pick<LabVariant, 'settings'>): WaterfallMeasures {
    if (this.#isFull) {
      const message = `a run with 'pods.waterfall' has more than ${RECORDED_STEPS_MAX} steps; use fewer Pods, rollouts or starts`;
      throw new KontikiError('LAB_WATERFALL', message, 'never');
    }
    const records = new CausalRecords(this.#steps, Number(settings['cacheLagMs'] ?? 0));
    const divide = createWaitDivider(records);
    const follow = (to: Waterfall['to'], chain: readonly RecordedCall[] | undefined): Waterfall[] => {
      const waits = chain && divide(chain);
      return waits === undefined ? [] : [{ to, waits }];
    };
    const created = records.commits.filter(
      ({ resource, operation, began }) => resource === 'pods' && operation === 'create' && began.atMs >= this.#beganMs,
    );
    const pods = created.flatMap(({ podUid = '' }) => follow('traffic', records.chainToTraffic(podUid)));
    const finished = this.#rollouts.flatMap((write) => {
      const end = records.commits.find(
        ({ resource, operation, isReady, revision }) =>
          resource === 'deployments' && operation === 'status' && isReady === true && revision! > write.revision!,
      );
      return end === undefined ? [] : [{ write, end }];
    });
    const rollouts = finished.flatMap(({ write, end }) => {
      const chain = records.chainTo(end);
      return follow('rollout', chain?.[0] === write ? chain : undefined);
    });
    const commitsOf = ({ waits }: Waterfall): number => waits.filter(({ kind }) => kind === 'commit').length;
    return {
      values: { missingWaterfalls: created.length - pods.length + finished.length - rollouts.length },
      samples: {
        firstTrafficMs: pods.map(waterfallMs),
        storedMs: pods.map((one) => waitedMs(one, STORED_WAITS)),
        storedShare: pods.map((one) => (100 * waitedMs(one, STORED_WAITS)) / waterfallMs(one)),
        trafficCommits: pods.map(commitsOf),
        ...(this.#rollouts.length > 0 && { rolloutCommits: rollouts.map(commitsOf) }),
      },
      waterfalls: [pods, rollouts].flatMap(medianOf),
    };
  }
}

/** Returns the waterfall of median length, since means of steps that differ from Pod to Pod would show no real way. */
function medianOf(all: readonly Waterfall[]): Waterfall[] {
  const sorted = all.toSorted((a, b) => waterfallMs(a) - waterfallMs(b));
  const middle = Math.floor((sorted.length - 1) / 2);
  return sorted.length === 0 ? [] : [sorted[middle]!];
}
