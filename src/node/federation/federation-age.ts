/**
 * Reports how stale the state of other clusters is while the federation has no quorum. It sets a condition, which
 * `kontiki why` reads, on the binding of each object written in this cluster, and records an Event on the object.
 * Without a quorum nothing else would change, so the other clusters would appear healthy.
 */
import { isApiError } from '#src/api/api-error.ts';
import { type ConditionLike, findCondition, formatTime, type KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { FEDERATION_BINDING_CURRENT_CONDITION } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder, type EventRecorder, type EventRecorderSetup } from '#src/client/event-recorder.ts';
import type { Federation, FederationComponent } from '#src/federation/federation.ts';

const POLL_MS = 5_000;
/**
 * The age from which the state counts as stale. It is longer than an election in a federation that spans continents.
 */
const OLD_MS = 30_000;
/** The maximum number of bindings written in one pass; the rest follow in later passes. */
const WRITES_MAX = 100;
const BINDINGS = ['resourcebindings', 'clusterresourcebindings'].map((resource): ResourceRef => ({
  group: 'work.karmada.io',
  version: 'v1alpha2',
  resource,
}));

interface Binding extends KubeObject {
  spec: { resource: { apiVersion: string; kind: string; namespace?: string; name: string; uid?: string } };
  status?: { conditions?: ConditionLike[] };
}

export interface StalenessReportOptions extends Omit<EventRecorderSetup, 'component'> {
  client: Client;
  term: () => number | undefined;
}

export const reportFederationStaleness =
  (options: StalenessReportOptions): FederationComponent =>
  (federation) => {
    const age = new Age(options, federation);
    return () => age.stop();
  };

class Age {
  readonly #options: StalenessReportOptions;
  readonly #federation: Federation;
  readonly #recorder: EventRecorder;
  readonly #beganMs: number;
  readonly #loop: PeriodicLoop;
  /** Initially true, because an earlier leader may have left conditions on bindings. */
  #mayBeReported = true;

  constructor(options: StalenessReportOptions, federation: Federation) {
    this.#options = options;
    this.#federation = federation;
    this.#recorder = createEventRecorder({ ...options, component: 'federation' });
    this.#beganMs = options.clock.monotonicMs();
    this.#loop = createLoop({
      clock: options.clock,
      run: () => this.#reconcile(),
      pauseMs: POLL_MS,
      failed: (error) =>
        options.log.debug('failed to mark the status of other clusters as stale', { error: errorMessageOf(error) }),
      log: options.log,
      problem: {
        part: 'federation',
        effect: 'Objects do not show that reports of other clusters are stale.',
        needsLeader: true,
      },
    });
    this.#loop.start();
  }

  stop(): void {
    this.#loop.stop();
    this.#recorder.stop();
  }

  async #reconcile(): Promise<void> {
    const { clock } = this.#options;
    const ageMs = this.#federation.reader.ageMs() ?? clock.monotonicMs() - this.#beganMs;
    if (ageMs > OLD_MS) await this.#report(clock.wallMs() - ageMs);
    else if (this.#mayBeReported) this.#mayBeReported = await this.#report(undefined);
  }

  /**
   * Sets or clears the staleness condition. `sinceMs` is the time of the last known state, or undefined if the state is
   * current. Returns true if some bindings still have to be written.
   */
  async #report(sinceMs: number | undefined): Promise<boolean> {
    const term = this.#options.term();
    if (term === undefined) return true;
    const { client } = this.#options;
    let left = WRITES_MAX;
    for (const resource of BINDINGS) {
      const isServed = client
        .kinds()
        .some((kind) => kind.group === resource.group && kind.resource === resource.resource);
      if (!isServed) return true;
      for (const binding of (await client.list<Binding>(resource)).items) {
        const isReported =
          findCondition(binding.status?.conditions, FEDERATION_BINDING_CURRENT_CONDITION) !== undefined;
        if (isReported === (sinceMs !== undefined)) continue;
        if (left === 0) return true;
        left -= 1;
        await this.#write(resource, binding, { sinceMs, term });
      }
    }
    if (sinceMs !== undefined) this.#mayBeReported = true;
    return sinceMs !== undefined;
  }

  async #write(
    resource: ResourceRef,
    binding: Binding,
    { sinceMs, term }: { sinceMs: number | undefined; term: number },
  ): Promise<void> {
    const others = (binding.status?.conditions ?? []).filter(
      ({ type }) => type !== FEDERATION_BINDING_CURRENT_CONDITION,
    );
    const since = sinceMs === undefined ? '' : formatTime(sinceMs);
    const message = `no majority of the clusters has answered since ${since}: no new placements are made, and the status of other clusters dates from then`;
    const condition = {
      type: FEDERATION_BINDING_CURRENT_CONDITION,
      status: 'False',
      reason: 'NoMajority',
      message,
      lastTransitionTime: since,
    };
    const conditions = sinceMs === undefined ? others : [...others, condition];
    try {
      const changed = { ...binding, status: { ...binding.status, conditions } } as KubeObject;
      await this.#options.client.update(resource, changed, { subresource: 'status', term });
    } catch (error) {
      if (isApiError(error, 'Conflict') || isApiError(error, 'NotFound')) return; // After a conflict or deletion, the next pass reads the ResourceBinding again.
      throw error;
    }
    const { apiVersion, kind, ...metadata } = binding.spec.resource;
    this.#recorder.record(
      { apiVersion, kind, metadata },
      sinceMs === undefined
        ? { type: 'Normal', reason: 'StatusCurrent', message: 'a majority of the clusters answers again' }
        : { type: 'Warning', reason: 'StatusNotCurrent', message },
    );
  }
}
