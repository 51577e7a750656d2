/**
 * The programs of the Pods on one machine since its boot, and their watchdog. A program stands for a container that needs
 * no disk: it acts until it is stopped, whatever becomes of its volume. The requests of pod.ts are independent of it, so
 * that the copies must still refuse a Pod that nothing has stopped.
 */
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { PodFencePort, PodLeases, PodProcesses } from '#src/base/ports/pod-fence.ts';
import { PodLeaseEnforcer } from '#src/volumes/fencing/lease-enforcer.ts';

export interface SimProgramEvents {
  /** Called when a program has started, or has been thawed. */
  acts(pod: string): void;
  /** Called when the fence has frozen or killed a program that was acting. */
  fenced(pod: string): void;
}

export class SimPodPrograms implements PodProcesses {
  readonly #clock: Clock;
  readonly #events: SimProgramEvents;
  readonly #states = new Map<string, 'acting' | 'frozen'>();
  readonly #watchdog: PeriodicLoop;
  #leases: PodLeases = new Map();

  constructor(clock: Clock, events: SimProgramEvents) {
    this.#clock = clock;
    this.#events = events;
    const enforcer = new PodLeaseEnforcer(this, () => undefined);
    const run = (): number => enforcer.enforce(this.#leases, clock.monotonicMs());
    this.#watchdog = createLoop({ clock, pauseMs: 1, run });
  }

  stateOf(pod: string): 'acting' | 'frozen' | undefined {
    return this.#states.get(pod);
  }

  /** Starts a program unless it exists or its lease has expired, as src/drivers/pod-fence/fenced-runtime.ts does. */
  start(pod: string): void {
    if (this.#states.has(pod) || (this.#leases.get(pod) ?? Infinity) <= this.#clock.monotonicMs()) return;
    this.#act(pod);
  }

  /** Ends a program as its kubelet does. */
  stop(pod: string): void {
    this.#states.delete(pod);
  }

  losePower(): void {
    this.#states.clear();
    this.#publish(new Map());
  }

  freeze(pods: readonly string[]): void {
    for (const pod of pods.filter((one) => this.stateOf(one) === 'acting')) {
      this.#states.set(pod, 'frozen');
      this.#events.fenced(pod);
    }
  }

  thaw(pods: readonly string[]): string[] {
    const frozen = pods.filter((pod) => this.stateOf(pod) === 'frozen');
    for (const pod of frozen) this.#act(pod);
    return frozen;
  }

  kill(pods: readonly string[]): void {
    this.freeze(pods);
    for (const pod of pods) this.stop(pod);
  }

  /** Returns the port for a process with this clock. */
  portFor(clock: Clock): PodFencePort {
    return {
      freeze: (pods) => this.freeze(pods),
      thaw: (pods) => this.thaw(pods),
      kill: (pods) => this.kill(pods),
      readLeases: () => shifted(this.#leases, clock.monotonicMs() - this.#clock.monotonicMs()),
      publishLeases: (leases) => this.#publish(shifted(leases, this.#clock.monotonicMs() - clock.monotonicMs())),
    };
  }

  #act(pod: string): void {
    this.#states.set(pod, 'acting');
    this.#events.acts(pod);
  }

  #publish(leases: PodLeases): void {
    this.#leases = leases;
    if (leases.size > 0) this.#watchdog.start();
    else this.#watchdog.stop();
  }
}

const shifted = (leases: PodLeases, byMs: number): PodLeases =>
  new Map([...leases].map(([pod, untilMs]) => [pod, untilMs + byMs]));
