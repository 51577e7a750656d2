/** The attempts of the operator's command, which has a provider route the sites' address to this machine. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

/** How long a provider may take to move the address, and so the default timeout. Those of dedicated servers need up to 110 s. */
export const PROVIDER_MOVE_MS_MAX = 150_000;
const ATTEMPTS_MAX = 3;
/** No further attempt begins after this long, since visitors are waiting and another server's command may work. */
const ATTEMPTS_MS_MAX = 15_000;
const RETRY_MS = 1000;
/** The pause between attempts while a move may be under way. */
const POLL_MS = 10_000;
/** The pause after a server has given up. It keeps a cluster whose commands all fail within the rate limits of providers. */
const REST_MS = 30_000;
/**
 * The holder repeats the command. A provider may carry out a predecessor's request after ours, and nothing else would undo
 * that. It also finds an expired token before a failover needs it.
 */
const REPEAT_MS = 60_000;

const COMMAND_FAILS: ProblemKind = {
  part: 'site-address',
  effect: 'The provider may not route the virtual IP to this machine.',
  remedy: 'Correct network.siteAddressCommand, and restart the node.',
  afterMs: 0,
};

interface RoutingCommandOptions {
  clock: Clock;
  log: Log;
  timeoutMs: number;
  run: (signal: AbortSignal) => Promise<void>;
  /** Called when an attempt has ended. */
  changed: () => void;
}

/** The attempts since this server last took the address. */
interface Attempts {
  epoch: number;
  beganMs: number;
  dueMs: number;
  failures: number;
  hasRouted: boolean;
  /**
   * When the first attempt began whose outcome is unknown. Killing a command does not recall its request: the provider goes on with
   * the move, and refuses other requests meanwhile. If this server gave up then, the next one would move the address away just after
   * it had arrived, be killed in turn, and so on for ever. So this server keeps asking until that move must have ended. Only the
   * first such attempt counts, so that a command that always hangs still passes the address on.
   */
  unsettledSinceMs?: number;
}

export class RoutingCommand {
  readonly #options: RoutingCommandOptions;
  #attempts: Attempts | undefined;
  #running: AbortController | undefined;
  /** Only a success clears it: a standby cannot test its command without taking the address. */
  #gaveUpMs: number | undefined;

  constructor(options: RoutingCommandOptions) {
    this.#options = options;
  }

  get hasGivenUp(): boolean {
    return this.#gaveUpMs !== undefined;
  }

  get isResting(): boolean {
    return this.#options.clock.monotonicMs() - (this.#gaveUpMs ?? -Infinity) < REST_MS;
  }

  hasRouted(epoch: number): boolean {
    return this.#attempts?.epoch === epoch && this.#attempts.hasRouted;
  }

  /** Call this only when a quorum has just confirmed this server's claim. For that reason no timer starts a retry. */
  runIfDue(epoch: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#attempts?.epoch !== epoch) {
      this.cancel();
      this.#attempts = { epoch, beganMs: nowMs, dueMs: nowMs, failures: 0, hasRouted: false };
    }
    if (this.#running === undefined && nowMs >= this.#attempts.dueMs) void this.#attempt(this.#attempts);
  }

  /** Kills a running command. That does not count as its failure. */
  cancel(): void {
    this.#running?.abort();
    this.#running = undefined;
  }

  async #attempt(attempts: Attempts): Promise<void> {
    const { clock, log, run, changed, timeoutMs } = this.#options;
    const { signal } = (this.#running = new AbortController());
    const beganMs = clock.monotonicMs();
    const error = await run(signal).then(() => undefined, errorMessageOf);
    const nowMs = clock.monotonicMs();
    // A late failure is a timeout too: that of the command's own client, or of a gateway.
    if (signal.aborted || nowMs - beganMs >= Math.min(timeoutMs, ATTEMPTS_MS_MAX))
      attempts.unsettledSinceMs ??= beganMs;
    if (signal.aborted) return;
    this.#running = undefined;
    if (error === undefined) {
      attempts.hasRouted = true;
      this.#gaveUpMs = undefined;
      log.problems.ended(COMMAND_FAILS);
    } else {
      attempts.failures += 1;
      log.warn('network.siteAddressCommand failed', { error });
      log.problems.failed(COMMAND_FAILS, error);
    }
    // A failed repetition moves nothing: the provider's API may be down while its route stands.
    if (attempts.hasRouted) attempts.dueMs = nowMs + REPEAT_MS;
    else if (attempts.failures < ATTEMPTS_MAX && nowMs - attempts.beganMs < ATTEMPTS_MS_MAX)
      attempts.dueMs = nowMs + RETRY_MS;
    else if (nowMs - (attempts.unsettledSinceMs ?? -Infinity) < PROVIDER_MOVE_MS_MAX) attempts.dueMs = nowMs + POLL_MS;
    else {
      attempts.dueMs = nowMs + REST_MS;
      this.#gaveUpMs = nowMs;
    }
    changed();
  }
}
