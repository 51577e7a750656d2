/** The simulated machine under the write-ahead log: a disk that outlives the processes that open the log on it. */
import { openWal, type WalOptions } from '#src/consensus/wal/wal.ts';
import { createSimWorld, type SimNodeClock } from '#src/sim/clock.ts';
import { createSimDisk, type SimDisk, type SimDiskMedium } from '#src/sim/disk.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng } from '#src/sim/random.ts';
import { assertGuarantee } from '../../modelled.ts';

export const SIM_WAL_DIRECTORY = 'raft';
export const SIM_WAL_DISK_BYTES = 8 * 2 ** 20;
/** The time limit for a call to the log. No call takes this long on a working disk. */
const CALL_MS_MAX = 60_000;

/** The result of a call; undefined if the process died first. */
export type SimWalCallResult<T> = { value: T } | { error: unknown } | undefined;

export class SimWalHost extends SynchronousSimRunner {
  readonly world = createSimWorld();
  disk!: SimDisk;
  /** The disk content that the last process left; undefined while a process is running. */
  medium: SimDiskMedium | undefined;
  #clock!: SimNodeClock;
  readonly #seed: number;
  readonly #options: Pick<WalOptions, 'segmentBytes' | 'mark'>;
  #boots = 0;

  constructor(host: SimHost, { seed, ...options }: { seed: number } & Pick<WalOptions, 'segmentBytes' | 'mark'>) {
    super(host);
    this.#seed = seed;
    this.#options = options;
    this.boot();
  }

  protected check(): void {
    // Nothing is checked per event, because the steps run their own checks.
  }

  /** Starts a process on the disk content that the last one left, with no disk faults. */
  boot(medium = this.medium): void {
    this.#boots += 1;
    const prng = createPrng(this.#seed, `disk/${this.#boots}`);
    this.#clock = this.world.clock();
    this.disk = createSimDisk({
      clock: this.#clock,
      prng,
      sha256: this.host.sha256,
      capacityBytes: SIM_WAL_DISK_BYTES,
      onCrash: () => this.crash(prng.chance(0.7) ? 'power' : 'process'),
      ...(medium && { medium }),
    });
    this.medium = undefined;
  }

  crash(kind: 'power' | 'process'): void {
    this.medium ??= this.disk.crash(kind);
    this.#clock.revoke();
  }

  /** The options that locate the log, for the tools that only read it. */
  get place(): Pick<WalOptions, 'disk' | 'log' | 'directory' | 'clusterId' | 'nodeId'> {
    return {
      disk: this.disk,
      log: createSimLog(this.#clock),
      directory: SIM_WAL_DIRECTORY,
      clusterId: 'sim',
      nodeId: 'n1',
    };
  }

  open(options: Partial<WalOptions> = {}): Promise<SimWalCallResult<Awaited<ReturnType<typeof openWal>>>> {
    return this.finish(openWal({ ...this.place, ...this.#options, clock: this.#clock, ...options }));
  }

  /** Lets time pass until the call or the process has ended. */
  async finish<T>(call: Promise<T>): Promise<SimWalCallResult<T>> {
    let ending: SimWalCallResult<T>;
    call.then(
      (value) => (ending = { value }),
      (error: unknown) => (ending = { error }),
    );
    const hasEnded = await this.until(() => ending !== undefined || this.medium !== undefined, CALL_MS_MAX);
    this.#checkCrashes();
    assertGuarantee(hasEnded, 'Liveness', `a call of the log has not ended after ${CALL_MS_MAX} ms`);
    return ending;
  }

  /** Like `finish`, but for a call that must succeed: returns its value or throws. */
  async value<T>(call: Promise<T>): Promise<T> {
    const ending = await this.finish(call);
    if (ending === undefined || 'error' in ending) throw ending?.error ?? new Error('the process has died');
    return ending.value;
  }

  async rest(ms: number): Promise<void> {
    await this.until(() => false, ms);
    this.#checkCrashes();
  }

  #checkCrashes(): void {
    assertGuarantee(this.violations.length === 0, 'No crash', () => this.violations[0]!.message);
  }
}
