/** Derives the lease of each Pod of this node from the writers of its volumes, and freezes, thaws or kills it (pod-lease.ts). */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { PodFencePort, PodLeases } from '#src/base/ports/pod-fence.ts';
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { POD_LEASE_CHECK_MS, PodLeaseEnforcer } from './lease-enforcer.ts';
import { POD_LEASE_MS, podLeaseEndMs } from './pod-lease.ts';

export type VolumeLeaseState =
  /** All in-sync copies have answered the heartbeat that was sent at `confirmedMs`. */
  | { name: 'serving'; confirmedMs: number; ownDiskFailedMs?: number | undefined }
  /** A writer starts, or is handed to the next release. */
  | { name: 'starting' }
  /** The volume has no writer here. It may be mounted again, but its Pods then have a dead file system. */
  | { name: 'failed' }
  /** The cluster has taken the volume from this node. */
  | { name: 'replaced' };

export interface PodFenceHost {
  clock: Clock;
  pods: PodFencePort;
  problems: VolumeProcessProblems;
  /** Returns the volumes that are staged here, with the paths at which Pods have them. */
  mounts(): readonly { id: string; published: readonly { path: string }[] }[];
  leaseStateOf(id: string): VolumeLeaseState;
  warn(message: string): void;
}

export class PodFence {
  readonly #host: PodFenceHost;
  readonly #enforcer: PodLeaseEnforcer;
  readonly #loop: PeriodicLoop;
  /** Undefined before the start, and once the leases are left to the watchdog and the next process. */
  #leases: PodLeases | undefined;

  constructor(host: PodFenceHost) {
    this.#host = host;
    this.#enforcer = new PodLeaseEnforcer(host.pods, (message) => host.warn(message));
    this.#loop = createLoop({ clock: host.clock, pauseMs: POD_LEASE_CHECK_MS, run: () => this.#renewAndEnforce() });
  }

  /** Continues the leases of the previous process. */
  start(): void {
    this.#leases = this.#host.pods.readLeases();
    this.#loop.start(0);
  }

  /** Stops renewing the leases. They stay in force, and a successor renews them. */
  handOver(): void {
    this.#attempt('watchdog', () => this.#host.pods.announceHandover?.());
    this.#stop();
  }

  #stop(): void {
    this.#loop.stop();
    this.#leases = undefined;
  }

  /** Stops, and lets the Pods run without leases. */
  withdrawLeases(): void {
    this.#attempt('thaw', () => this.#host.pods.thaw([...(this.#leases?.keys() ?? [])]));
    this.#attempt('watchdog', () => this.#host.pods.publishLeases(new Map()));
    this.#stop();
  }

  /** Kills all Pods and stops, because their volumes are about to be released. */
  killAllAndStop(): void {
    this.#attempt('stop', () => {
      this.#host.pods.kill([...(this.#leases?.keys() ?? [])]);
      this.withdrawLeases();
    });
  }

  /** Kills what is left of the Pod that has a volume at this path. Something is if the container engine is down. */
  killPodAt(path: string): void {
    this.#host.pods.kill([podUidOf(path)]);
  }

  /** Whether Pods may run under the lease of this volume's writer, which must then not give it back. */
  hasPods(id: string): boolean {
    return this.#leases !== undefined && this.#host.mounts().some((one) => one.id === id && one.published.length > 0);
  }

  /** Acts on a change of the mounts or the writers at once. */
  update(): void {
    this.#loop.soon(this.#renewAndEnforce());
  }

  #renewAndEnforce(): number {
    if (this.#leases === undefined) return Infinity;
    const { clock, pods, problems } = this.#host;
    const nowMs = clock.monotonicMs();
    const { leases, lost } = this.#deriveLeases(this.#leases, nowMs);
    const valid = [...leases].flatMap(([pod, untilMs]) => (untilMs > nowMs ? [pod] : []));
    let pauseMs = POD_LEASE_CHECK_MS;
    this.#leases = leases;
    // This comes first: otherwise the kubelet would restart a killed container, or the watchdog freeze a thawed one.
    this.#attempt('watchdog', () => pods.publishLeases(leases));
    this.#attempt('stop', () => (pauseMs = this.#enforcer.enforce(leases, nowMs, lost)));
    this.#attempt('thaw', () => {
      for (const pod of pods.thaw(valid)) this.#host.warn(`the Pod ${pod} runs again: its volume's lease is renewed`);
    });
    // The kubelet reports a volume that has failed.
    const waiting = new Set(leases.keys()).difference(new Set([...valid, ...lost]));
    problems.replace('expiredLeases', new Map([...waiting].map((pod) => [pod, "its volume's lease has expired"])));
    return leases.size === 0 ? Infinity : pauseMs;
  }

  /** A Pod's lease is the shortest of its volumes', since a successor may need only one of them. */
  #deriveLeases(before: PodLeases, nowMs: number): { leases: PodLeases; lost: Set<string> } {
    const leases = new Map<string, number>();
    const lost = new Set<string>();
    for (const { id, published } of this.#host.mounts()) {
      const state = this.#host.leaseStateOf(id);
      for (const pod of published.map(({ path }) => podUidOf(path))) {
        // A process of an earlier release has published no lease. Nor is there one after a reboot, when nothing runs.
        let untilMs = before.get(pod) ?? nowMs + POD_LEASE_MS;
        if (state.name === 'serving') untilMs = podLeaseEndMs(state);
        if (state.name === 'replaced') untilMs = Math.min(untilMs, nowMs);
        if (state.name === 'replaced' || state.name === 'failed') lost.add(pod);
        leases.set(pod, Math.min(untilMs, leases.get(pod) ?? Infinity));
      }
    }
    return { leases, lost };
  }

  #attempt(step: string, work: () => unknown): void {
    try {
      work();
      this.#host.problems.ended('fence', step);
    } catch (error) {
      this.#host.problems.failed('fence', step, errorMessageOf(error));
    }
  }
}

/** A kubelet publishes a file system at pods/UID/volumes/kubernetes.io~csi/NAME/mount, and a block device at …/NAME/UID. */
function podUidOf(path: string): string {
  const names = path.split('/');
  return names.at(names.at(-3) === 'kubernetes.io~csi' ? -5 : -1) ?? '';
}
