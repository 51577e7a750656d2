/** The namespace restores that this node has planned. Each is planned, then runs, and then has ended or failed. */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { createPatientClient, createStallTimer } from './patience.ts';
import { countReadyPods, describeUnreadyPod, isAwaitedPod, measureReadiness } from './readiness.ts';
import type { PendingPlanResponse, PlannedRestoreResponse, RestoreProgress } from './restore-requests.ts';
import type { PreparedRestore } from './restore.ts';

const PLANS_MAX = 16;
const STEPS_MAX = 1000;
const WAITING_MAX = 10;
/** If no further Pod gets ready for this long, a restore reports the rest, since some never will. */
const READY_MS = 300_000;
const POLL_MS = 1000;
/** How long a request waits for its plan, if the client can ask again. */
const PENDING_AFTER_MS = 10_000;

type Planned = { backup: string; restore: PreparedRestore };
type Entry = ({ state: 'planned' } & Planned) | { state: 'planning' | 'running' | 'over'; progress: RestoreProgress };

export class PlannedRestores {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #entries = new Map<string, Entry>();

  constructor({ client, clock }: { client: Client; clock: Clock }) {
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * Makes a plan and keeps it. With `isPolled`, a slow plan goes on after the response, and `progressOf` has its result. So no
   * request's timeout ends it; each call to the place has its own.
   * @throws RESTORE_RUNNING, and those of `make`.
   */
  async plan(
    id: string,
    make: () => Promise<Planned>,
    isPolled: boolean,
  ): Promise<PlannedRestoreResponse | PendingPlanResponse> {
    if ([...this.#entries.values()].filter(({ state }) => state === 'planning').length >= PLANS_MAX)
      throw new KontikiError('RESTORE_RUNNING', `${PLANS_MAX} restores are being planned; wait for them`, 'never');
    this.#entries.set(id, { state: 'planning', progress: { steps: [] } });
    for (const [old, { state }] of this.#entries)
      if (this.#entries.size > PLANS_MAX && (state === 'planned' || state === 'over')) this.#entries.delete(old);
    const planning = make().then(
      ({ backup, restore }) => {
        this.#entries.set(id, { state: 'planned', backup, restore });
        return { id, backup, plan: restore.plan };
      },
      (error: unknown) => {
        this.#entries.set(id, { state: 'over', progress: { steps: [], error: errorMessageOf(error) } });
        throw error;
      },
    );
    if (!isPolled) return await planning;
    const pending = Promise.withResolvers<PendingPlanResponse>();
    const timer = this.#clock.after(PENDING_AFTER_MS, () => pending.resolve({ id, isPending: true }));
    return await Promise.race([planning, pending.promise]).finally(() => timer.cancel());
  }

  /** @throws RESTORE_UNKNOWN. */
  progressOf(id: string): RestoreProgress {
    const entry = this.#entryOf(id);
    if (entry.state !== 'planned') return entry.progress;
    return { steps: [], planned: { id, backup: entry.backup, plan: entry.restore.plan } };
  }

  /** Starts a plan, unless it has been started. @throws RESTORE_UNKNOWN. */
  run(id: string): RestoreProgress {
    const entry = this.#entryOf(id);
    if (entry.state !== 'planned') return entry.progress;
    const progress: RestoreProgress = { steps: [] };
    this.#entries.set(id, { state: 'running', progress });
    void this.#execute(entry.restore, progress)
      .catch((error: unknown) => (progress.error = errorMessageOf(error)))
      .finally(() => this.#entries.set(id, { state: 'over', progress }));
    return progress;
  }

  #entryOf(id: string): Entry {
    const entry = this.#entries.get(id);
    if (entry !== undefined) return entry;
    throw new KontikiError(
      'RESTORE_UNKNOWN',
      'this plan is no longer known: the node has restarted; repeat the command',
      'never',
    );
  }

  async #execute(restore: PreparedRestore, progress: RestoreProgress): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    const say = (step: string): void => void (progress.steps.length < STEPS_MAX && progress.steps.push(step));
    const client = createPatientClient(this.#client, { clock: this.#clock, say });
    const { items } = await client.list<Pod>(PODS, { namespace: restore.plan.to, isLean: true });
    const ended = new Set(items.filter(isPodTerminal).map(({ metadata }) => metadata.uid));
    let unready: string[] = [];
    const troubles = await restore.run(say, async () => {
      progress.steps.push('waits for the Pods');
      unready = await this.#untilReady(restore.plan.to, progress, ended);
    });
    progress.end = { troubles, unready, ms: Math.round(this.#clock.monotonicMs() - beganMs) };
  }

  async #untilReady(
    namespace: string,
    progress: RestoreProgress,
    ended: ReadonlySet<string | undefined>,
  ): Promise<string[]> {
    const clock = this.#clock;
    const client = createPatientClient(this.#client, { clock, say: (line) => (progress.waiting = [line]) });
    for (const stalledMs = createStallTimer(clock); ; await pause(clock, POLL_MS)) {
      const { unready, readyCount } = await measureReadiness(client, namespace, ended);
      const { items: pods } = await client.list<Pod>(PODS, { namespace, isLean: true });
      // A rollout advances without raising the number of ready Pods.
      if (unready.length === 0 || stalledMs(countReadyPods(pods) + readyCount) > READY_MS) return unready;
      const lines = pods.filter(isAwaitedPod).map((pod) => `Pod ${pod.metadata.name}: ${describeUnreadyPod(pod)}`);
      progress.waiting = (lines.length === 0 ? unready : lines).slice(0, WAITING_MAX);
    }
  }
}
