/**
 * Distributes crash states (disk contents that a power cut could leave) for testing among several clusters, since one
 * Pod's start uses about one core.
 *
 * The first cluster has recorded the disk writes. A spare one has other Pod names, addresses and generated Secrets, on
 * which a state may depend. So a spare can show that a state is good, but each new finding comes from the first
 * cluster: a spare hands back what it cannot settle. Its own failure costs only time.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { RecoveryJudge } from './recovery.ts';
import type { CrashStatesSpec } from './spec.ts';
import { waitForTargetPods } from './target.ts';
import type { CrashStatesRun, CrashTestbed } from './testbed.ts';
import type { TriedCrashState } from './timeline.ts';

/** A cluster's start costs about as much as ten states, so fewer than this do not pay for it. */
const STATES_PER_CLUSTER = 20;
/** The spares are given up when this many states in a row were good only in the first cluster. */
const DISAGREEMENTS_MAX = 3;
/** A spare waits when this many states are handed back, since the first of them may explain the others. */
const HANDED_BACK_MAX = 3;

export interface SpareClusters {
  count: number;
  /** Starts one more cluster with the application, and removes it after `work`. */
  use(work: (testbed: CrashTestbed) => Promise<void>): Promise<void>;
}

/** Plays a state in a spare cluster, or else in the first. Returns undefined if a spare cannot settle it. */
type PlayState = (at: number, spare?: RecoveryJudge) => Promise<TriedCrashState['outcome'] | undefined>;

interface SharedRound {
  play: PlayState;
  waiting: number[];
  handedBack: number[];
  inSpares: number;
}

interface CrashClustersParts {
  spec: CrashStatesSpec;
  judge: RecoveryJudge;
  spares?: SpareClusters | undefined;
}

export class CrashClusters {
  readonly #run: CrashStatesRun;
  readonly #parts: CrashClustersParts;
  #round: SharedRound | undefined;
  #change = Promise.withResolvers<void>();
  #started = 0;
  #disagreements = 0;
  #isClosed = false;

  constructor(run: CrashStatesRun, parts: CrashClustersParts) {
    this.#run = run;
    this.#parts = parts;
  }

  /** Resolves when each of `count` states is settled. `expectedLater` estimates the states of the later records. */
  async share({ count, expectedLater }: { count: number; expectedLater: number }, play: PlayState): Promise<void> {
    const round: SharedRound = {
      play,
      waiting: Array.from({ length: count }, (_, at) => at),
      handedBack: [],
      inSpares: 0,
    };
    this.#round = round;
    this.#startSpares(this.#parts.spec.clusters ?? Math.floor((count + expectedLater) / STATES_PER_CLUSTER));
    while (round.waiting.length + round.handedBack.length + round.inSpares > 0) {
      const isHandedBack = round.handedBack.length > 0;
      const at = round.handedBack.shift() ?? round.waiting.shift();
      this.#announce();
      if (at === undefined) await this.#change.promise;
      else if ((await play(at)) === 'good' && isHandedBack && (this.#disagreements += 1) === DISAGREEMENTS_MAX) {
        this.#run.clusterLoss ??= 'the application recovers only in the cluster that has recorded it';
        this.close();
      }
    }
  }

  /** Lets the spares end. */
  close(): void {
    this.#isClosed = true;
    this.#announce();
  }

  #startSpares(clusters: number): void {
    const { spares } = this.#parts;
    if (spares === undefined || this.#isClosed) return;
    for (; this.#started < Math.min(spares.count, clusters - 1); this.#started += 1)
      spares
        .use((testbed) => this.#serve(testbed))
        .catch((error: unknown) => {
          if (!this.#isClosed) this.#run.clusterLoss = errorMessageOf(error);
        });
  }

  async #serve(testbed: CrashTestbed): Promise<void> {
    const judge = this.#parts.judge.forTestbed(testbed);
    await waitForTargetPods(testbed, this.#parts.spec, { judge, onWait: () => undefined });
    const { claims } = await testbed.open();
    if (claims.join() !== this.#run.target!.claims.join()) throw new Error(`it has other claims: ${claims.join(', ')}`);
    for (let settled = 0; !this.#isClosed;) {
      const round = this.#round!;
      const at = round.handedBack.length < HANDED_BACK_MAX ? round.waiting.shift() : undefined;
      if (at === undefined) await this.#change.promise;
      else if ((await this.#playInSpare(round, at, judge)) && (settled += 1) === 1) this.#run.clusters += 1;
    }
  }

  async #playInSpare(round: SharedRound, at: number, judge: RecoveryJudge): Promise<boolean> {
    let outcome: TriedCrashState['outcome'] | undefined;
    round.inSpares += 1;
    try {
      outcome = await round.play(at, judge);
      if (outcome === 'good') this.#disagreements = 0;
      return outcome !== undefined;
    } finally {
      round.inSpares -= 1;
      if (outcome === undefined) round.handedBack.push(at);
      this.#announce();
    }
  }

  #announce(): void {
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }
}
