/** The cluster of one run as the experiment sees it: its objects, what was created and deleted, and the time of the last change. */
import type { FollowedCluster, Listener, Seen } from './pretended-nodes.ts';
import type { Api, Change, Stage, Time } from './stage.ts';

export const TIME = /\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?/g;

/** These change all the time, and no verdict rests on them. */
const UNJUDGED_KINDS = new Set(['Event', 'Lease']);
export const isJudgedResource = (resource: string): boolean => !/^(events|leases)(\.[a-z.]*k8s\.io)?$/.test(resource);

/** The cluster at the end of a step. Its objects are shared and never changed. */
export interface Snapshot {
  objects: readonly Seen[];
  /** Since the run began. */
  created: readonly Seen[];
  deleted: readonly Seen[];
}

export class ObservedCluster implements FollowedCluster<Seen> {
  readonly objects = new Map<string, Seen>();
  readonly listeners = new Set<Listener<Seen>>();
  readonly time: Time;
  readonly send: Api['send'];
  /** The newest revision that was seen. */
  revision = 0;
  /** A write that changes only times is no change. */
  changedAtMs: number;
  lastChanged: Seen | undefined;
  /** The longest time without a change that a change has ended, while pauses were measured. */
  longestPauseMs = 0;
  #measuresSinceMs = Infinity;
  readonly #texts = new Map<string, string>();
  #created: Seen[] = [];
  #deleted: Seen[] = [];

  constructor({ api, time }: Stage) {
    this.time = time;
    this.send = (...request) => api.send(...request);
    this.changedAtMs = time.nowMs();
  }

  see({ type, object: changed }: Change): void {
    const object = changed as Seen;
    this.revision = Math.max(this.revision, Number(object.metadata.resourceVersion ?? 0));
    if (UNJUDGED_KINDS.has(object.kind)) return;
    const { uid } = object.metadata;
    const isGone = type === 'DELETED';
    if (isGone) this.#deleted.push(object);
    else if (!this.objects.has(uid)) this.#created.push(object);
    if (isGone) this.objects.delete(uid);
    else this.objects.set(uid, object);
    const text = isGone ? '' : contentOf(object);
    if (this.#texts.get(uid) !== text) {
      this.#texts.set(uid, text);
      this.lastChanged = object;
      this.touch();
    }
    for (const listener of this.listeners) listener(object, isGone);
  }

  /** The cluster is not quiet now. */
  touch(): void {
    const nowMs = this.time.nowMs();
    this.longestPauseMs = Math.max(this.longestPauseMs, nowMs - Math.max(this.changedAtMs, this.#measuresSinceMs));
    this.changedAtMs = nowMs;
  }

  /** Pauses count only during this work, since the story's own waits are none of the controller's. */
  async measuringPauses(work: () => Promise<void>): Promise<void> {
    this.#measuresSinceMs = this.time.nowMs();
    await work();
    this.#measuresSinceMs = Infinity;
  }

  /** Creations and deletions count from now on. */
  beginCounting(): void {
    this.#created = [];
    this.#deleted = [];
  }

  snapshot(): Snapshot {
    return { objects: [...this.objects.values()], created: [...this.#created], deleted: [...this.#deleted] };
  }

  /** Waits until nothing has changed for `quietMs`, counted from now at the earliest. False: `limitMs` has passed first. */
  async quiet(quietMs: number, limitMs: number): Promise<boolean> {
    const sinceMs = this.time.nowMs();
    for (;;) {
      const leftMs = Math.max(sinceMs, this.changedAtMs) + quietMs - this.time.nowMs();
      if (leftMs <= 0) return true;
      if (this.time.nowMs() - sinceMs > limitMs) return false;
      await this.time.sleep(Math.ceil(leftMs));
    }
  }
}

function contentOf({ metadata, ...rest }: Seen): string {
  const { resourceVersion: _version, managedFields: _managers, generation: _generation, ...kept } = metadata;
  return JSON.stringify([kept, rest]).replace(TIME, '');
}
