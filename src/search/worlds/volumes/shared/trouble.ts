/**
 * The timeline of a run's faults, as the checkers need it: which guarantees of docs/reference/shared-volumes.md hold at a given time,
 * and for which node.
 */

/** The time after a fault within which links reopen and leases are renewed. */
const AFTER_MS = 12_000;
/** The time needed for a takeover with its grace period, and for the leases of a lost node to expire. */
const RECOVERY_MS = 25_000;
/**
 * The time until a lost node has no more effect. Its locks are kept for 30 s after its link has closed, which may
 * itself take 30 s.
 */
const SETTLE_MS = 65_000;
/** The settle time for a node that returns. It is shorter because the node's link is replaced immediately. */
const SETTLE_BACK_MS = 35_000;

export interface FaultEpisode {
  readonly fromMs: number;
  untilMs: number;
  /** The nodes that may lose their link to the file server, or whose messages may not reach it. */
  readonly silenced: readonly string[];
  /** The nodes that need not make progress during the fault. */
  readonly blocked: readonly string[];
  /** The nodes that the fault itself keeps away from others. */
  readonly cutOff?: readonly string[];
  /** True if the node is absent, so that the other nodes recover without it. */
  readonly isAbsence: boolean;
}

export class FaultTimeline {
  readonly #episodes: FaultEpisode[] = [];
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Records the start of a fault, and returns a function that records its end. */
  begin(about: Omit<FaultEpisode, 'fromMs' | 'untilMs'>): () => void {
    const episode = { ...about, fromMs: this.#nowMs(), untilMs: Infinity };
    this.#episodes.push(episode);
    return () => (episode.untilMs = Math.min(episode.untilMs, this.#nowMs()));
  }

  /** The number of faults so far. */
  get count(): number {
    return this.#episodes.length;
  }

  /** Returns true if this node's messages may have failed to reach the file server at some time since `sinceMs`. */
  wasSilenced(node: string, sinceMs: number): boolean {
    return this.#episodes.some(({ silenced, untilMs }) => untilMs + AFTER_MS > sinceMs && silenced.includes(node));
  }

  /** Returns true if one fault has cut this node off since `sinceMs`, and it may not have reconnected yet. */
  isCutOffSince(node: string, sinceMs: number): boolean {
    return this.#episodes.some(
      ({ cutOff, fromMs, untilMs }) =>
        cutOff?.includes(node) === true && fromMs <= sinceMs && untilMs + AFTER_MS > this.#nowMs(),
    );
  }

  /** Returns the time from which every call of this node's programs must return promptly. */
  recoveredMs(node: string): number {
    const endOf = ({ blocked, fromMs, untilMs }: FaultEpisode): number =>
      blocked.includes(node) || untilMs !== Infinity ? untilMs : fromMs;
    return Math.max(0, ...this.#episodes.map((episode) => endOf(episode) + RECOVERY_MS));
  }

  /** The time from which no fault has any remaining effect. */
  get settledMs(): number {
    const endOf = ({ isAbsence, fromMs, untilMs }: FaultEpisode): number =>
      isAbsence && untilMs === Infinity ? fromMs + SETTLE_MS : untilMs + SETTLE_BACK_MS;
    return Math.max(0, ...this.#episodes.map(endOf));
  }
}
