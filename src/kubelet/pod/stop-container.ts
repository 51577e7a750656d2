/**
 * Stops one container: preStop, its turn, its stop signal, and SIGKILL when the grace is over. The runtime reports the exit.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerState } from '#src/base/ports/runtime.ts';
import type { KubeletParts } from '../parts.ts';
import type { ResolvedContainer } from '../spec/resolve.ts';
import { runHook } from './hooks.ts';

const NOT_STOPPED: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'That container keeps running.',
  expiresMs: 60_000,
};

/** preStop and waiting count against the grace; at least this long is left after the stop signal (as in Kubernetes). */
const SIGNAL_MIN_MS = 2000;
const SIGNAL_DEFAULT = 'SIGTERM';
/** A stop request is retried after this long if the engine was unavailable. */
const AGAIN_MS = 2000;

interface StopOptions {
  spec: ResolvedContainer;
  container: ContainerState;
  /** Resolves when a restart of the node would no longer forget why the container is stopped. */
  causeSaved: Promise<void>;
  graceMs: number;
  /** The rest of the grace period when it began in an earlier life of this node. */
  leftMs?: number | undefined;
  podIp: string;
  /** Returns true if the containers that need this one have ended: sidecars wait for the containers they serve. */
  isItsTurn: () => boolean;
  event: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
  /** The runtime does not know it any more. */
  gone: () => void;
}

/**
 * When the grace period of a Pod ends, in wall ms, if this node was ending the Pod when its process stopped. Undefined for a Pod
 * that was deleted while the node was away: it was not asked to end yet, and has its whole grace period. A delete is a new
 * generation, which the status names once the node has seen it.
 */
export function endBegunBefore({ metadata, status }: Pod): number | undefined {
  const { deletionTimestamp, generation = Infinity } = metadata;
  if (deletionTimestamp === undefined || (status?.observedGeneration ?? 0) < generation) return undefined;
  return Date.parse(deletionTimestamp);
}

export class Stop {
  readonly #kubelet: KubeletParts;
  readonly #options: StopOptions;
  #state: 'preStop' | 'waiting' | 'asked' | 'killed' | 'over' = 'preStop';
  /** Monotonic ms. */
  #endMs: number;
  #askedAtMs = -Infinity;
  #graceMs: number;
  #timer: Timer | undefined;
  /** The container does not know yet that it is to end: the engine did not take the stop signal. */
  #isUnaware = false;
  #again: Timer | undefined;

  constructor(kubelet: KubeletParts, options: StopOptions) {
    this.#kubelet = kubelet;
    this.#options = options;
    this.#graceMs = options.graceMs;
    this.#endMs = kubelet.clock.monotonicMs() + Math.min(options.graceMs, options.leftMs ?? Infinity);
    this.#wait();
    if (this.#state === 'preStop') void this.#begin();
  }

  /** Shortens the grace period, when the Pod is deleted again with less time. */
  shorten(graceMs: number): void {
    const leastMs = graceMs > 0 ? this.#askedAtMs + SIGNAL_MIN_MS : -Infinity;
    const endMs = Math.max(this.#kubelet.clock.monotonicMs() + graceMs, leastMs);
    this.#graceMs = Math.min(this.#graceMs, graceMs);
    if (this.#state === 'killed' || (endMs >= this.#endMs && !this.#isUnaware)) return;
    this.#endMs = endMs;
    if (graceMs > 0) this.#wait();
    else this.#kill();
  }

  /** Called when another container has ended. */
  proceed(): void {
    if (this.#state === 'waiting' && this.#options.isItsTurn()) this.#ask();
  }

  cancel(): void {
    this.#state = 'over';
    this.#timer?.cancel();
    this.#again?.cancel();
  }

  /** Wait until the end of the grace period. */
  #wait(): void {
    this.#timer?.cancel();
    const leftMs = this.#endMs - this.#kubelet.clock.monotonicMs();
    if (leftMs <= 0) this.#timeIsUp();
    else this.#timer = this.#kubelet.clock.after(leftMs, () => this.#timeIsUp());
  }

  #timeIsUp(): void {
    // Even a container that has used up the grace period before is first asked to end.
    if (this.#state === 'preStop' || this.#state === 'waiting') this.#ask();
    else if (this.#state !== 'over' && !this.#isUnaware) this.#kill();
  }

  #kill(): void {
    this.#state = 'killed';
    this.#timer?.cancel();
    this.#timer = this.#kubelet.clock.after(AGAIN_MS, () => this.#kill());
    void this.#signal('SIGKILL');
  }

  async #begin(): Promise<void> {
    const { spec, container, podIp, event } = this.#options;
    await this.#options.causeSaved;
    if (this.#state !== 'preStop') return;
    const hook = spec.lifecycle?.preStop;
    if (hook) {
      const limitMs = this.#endMs - this.#kubelet.clock.monotonicMs();
      try {
        await runHook(this.#kubelet, hook, { container, podIp, limitMs });
      } catch (error) {
        event('Warning', 'FailedPreStopHook', `PreStopHook failed: ${messageOf(error)}`);
      }
    }
    if (this.#state !== 'preStop') return;
    this.#state = 'waiting';
    this.proceed();
  }

  #ask(): void {
    this.#state = 'asked';
    this.#askedAtMs = this.#kubelet.clock.monotonicMs();
    void this.#sendStopSignal();
    this.#endMs = Math.max(this.#endMs, this.#askedAtMs + SIGNAL_MIN_MS);
    this.#wait();
  }

  /** Sends the stop signal until the engine has taken it: killed without it, the container would lose unwritten data. */
  async #sendStopSignal(): Promise<void> {
    const wasUnaware = this.#isUnaware;
    const isTaken = await this.#signal(this.#options.container.stopSignal ?? SIGNAL_DEFAULT);
    if (this.#state !== 'asked') return;
    this.#isUnaware = !isTaken;
    if (!isTaken) this.#again = this.#kubelet.clock.after(AGAIN_MS, () => void this.#sendStopSignal());
    else if (wasUnaware) {
      // The grace period begins now.
      this.#endMs = this.#kubelet.clock.monotonicMs() + Math.max(this.#graceMs, SIGNAL_MIN_MS);
      this.#wait();
    }
  }

  /** False: the engine was away, and may take it later. */
  async #signal(signal: string): Promise<boolean> {
    const { container, gone } = this.#options;
    try {
      await this.#kubelet.runtime.signalContainer(container.id, signal);
    } catch (error) {
      if (isFault(error, 'RUNTIME_NOT_FOUND')) gone();
      else
        this.#kubelet.log.warn(
          'failed to send the stop signal to a container',
          {
            container: container.id,
            signal,
            error: messageOf(error),
          },
          NOT_STOPPED,
        );
      return !isFault(error, 'RUNTIME_UNAVAILABLE');
    }
    return true;
  }
}
