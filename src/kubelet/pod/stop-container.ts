/**
 * Stops one container: runs preStop, waits for the containers that depend on it, sends its stop signal, and sends
 * SIGKILL when the grace period is over. The runtime reports the exit.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { ResolvedContainer } from '../spec/resolve.ts';
import { runLifecycleHook } from './hooks.ts';

const NOT_STOPPED: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'The affected container keeps running.',
  expiresMs: 60_000,
};

/**
 * The minimum time between the stop signal and SIGKILL, as in Kubernetes. It applies because preStop and waiting count
 * against the grace period.
 */
const SIGNAL_MIN_MS = 2000;
const SIGNAL_DEFAULT = 'SIGTERM';
/** A stop request is retried after this long if the engine was unavailable. */
const AGAIN_MS = 2000;

interface StopOptions {
  spec: ResolvedContainer;
  container: RuntimeContainerState;
  /** Resolves once the cause of the stop is saved, so that it survives a restart of the node. */
  causeSaved: Promise<void>;
  graceMs: number;
  /** The rest of the grace period, if it began in an earlier process of this node. */
  leftMs?: number | undefined;
  podIp: string;
  /**
   * Returns true if the containers that need this one have exited, since sidecars wait for the containers they serve.
   */
  isItsTurn: () => boolean;
  event: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
  /** Called when the runtime no longer has the container. */
  gone: () => void;
}

/**
 * The wall-clock end of a Pod's grace period in ms, if this node was already terminating the Pod when its process
 * stopped. Undefined for a Pod that was deleted while the node was down: it has not been signalled yet, and gets its
 * full grace period. The two cases differ in `observedGeneration`, because a delete increments the generation.
 */
export function resumedGraceDeadlineMs({ metadata, status }: Pod): number | undefined {
  const { deletionTimestamp, generation = Infinity } = metadata;
  if (deletionTimestamp === undefined || (status?.observedGeneration ?? 0) < generation) return undefined;
  return Date.parse(deletionTimestamp);
}

export class ContainerStopper {
  readonly #kubelet: KubeletDependencies;
  readonly #options: StopOptions;
  #state: 'preStop' | 'waiting' | 'asked' | 'killed' | 'over' = 'preStop';
  /** The end of the grace period, in monotonic ms. */
  #endMs: number;
  #askedAtMs = -Infinity;
  #graceMs: number;
  #timer: Timer | undefined;
  /** True if the engine did not accept the stop signal, so that the container does not know yet that it must exit. */
  #isUnaware = false;
  #again: Timer | undefined;

  constructor(kubelet: KubeletDependencies, options: StopOptions) {
    this.#kubelet = kubelet;
    this.#options = options;
    this.#graceMs = options.graceMs;
    this.#endMs = kubelet.clock.monotonicMs() + Math.min(options.graceMs, options.leftMs ?? Infinity);
    this.#wait();
    if (this.#state === 'preStop') void this.#begin();
  }

  /** Shortens the grace period, when the Pod is deleted again with a shorter one. */
  shorten(graceMs: number): void {
    const leastMs = graceMs > 0 ? this.#askedAtMs + SIGNAL_MIN_MS : -Infinity;
    const endMs = Math.max(this.#kubelet.clock.monotonicMs() + graceMs, leastMs);
    this.#graceMs = Math.min(this.#graceMs, graceMs);
    if (this.#state === 'killed' || (endMs >= this.#endMs && !this.#isUnaware)) return;
    this.#endMs = endMs;
    if (graceMs > 0) this.#wait();
    else this.#kill();
  }

  /** Called when another container has exited. */
  proceed(): void {
    if (this.#state === 'waiting' && this.#options.isItsTurn()) this.#ask();
  }

  cancel(): void {
    this.#state = 'over';
    this.#timer?.cancel();
    this.#again?.cancel();
  }

  /** Waits until the end of the grace period. */
  #wait(): void {
    this.#timer?.cancel();
    const leftMs = this.#endMs - this.#kubelet.clock.monotonicMs();
    if (leftMs <= 0) this.#timeIsUp();
    else this.#timer = this.#kubelet.clock.after(leftMs, () => this.#timeIsUp());
  }

  #timeIsUp(): void {
    // Even a container that has already used up its grace period gets its stop signal first.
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
        await runLifecycleHook(this.#kubelet, hook, { container, podIp, limitMs });
      } catch (error) {
        event('Warning', 'FailedPreStopHook', `PreStopHook failed: ${errorMessageOf(error)}`);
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

  /**
   * Sends the stop signal, retrying until the engine accepts it. A container that was killed without this signal would
   * lose unwritten data.
   */
  async #sendStopSignal(): Promise<void> {
    const wasUnaware = this.#isUnaware;
    const isTaken = await this.#signal(this.#options.container.stopSignal ?? SIGNAL_DEFAULT);
    if (this.#state !== 'asked') return;
    this.#isUnaware = !isTaken;
    if (!isTaken) this.#again = this.#kubelet.clock.after(AGAIN_MS, () => void this.#sendStopSignal());
    else if (wasUnaware) {
      // The grace period starts again, now that the signal has been delivered.
      this.#endMs = this.#kubelet.clock.monotonicMs() + Math.max(this.#graceMs, SIGNAL_MIN_MS);
      this.#wait();
    }
  }

  /** Sends a signal. Returns false if the engine was down, so that it can be retried later. */
  async #signal(signal: string): Promise<boolean> {
    const { container, gone } = this.#options;
    try {
      await this.#kubelet.runtime.signalContainer(container.id, signal);
    } catch (error) {
      if (isKontikiError(error, 'RUNTIME_NOT_FOUND')) gone();
      else
        this.#kubelet.log.warn(
          'failed to send the stop signal to a container',
          {
            container: container.id,
            signal,
            error: errorMessageOf(error),
          },
          NOT_STOPPED,
        );
      return !isKontikiError(error, 'RUNTIME_UNAVAILABLE');
    }
    return true;
  }
}
