/**
 * Ensures that a container runs only with its volumes intact. The mounts of CSI drivers are checked before each start
 * of a container and while it runs, because a container keeps the file system that it started with, even if that has
 * failed and the volume was mounted again.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { PodSandbox } from './pod-sandbox.ts';
import type { PodWorkerContext } from './pod-worker-context.ts';
import type { TrackedContainer } from './tracked.ts';

const CHECK_MS = 2000;
/**
 * The grace period of a container that has lost its volume. It is short, because the container cannot save anything.
 */
const GRACE_SECONDS_MAX = 5;

/**
 * If a volume fails again within this time, as on a disk that stays full, its containers go through the normal restart
 * back-off.
 */
const AGAIN_MS = 60_000;

/** The file system identity of each volume, keyed by the volume's name in the Pod. */
type FileSystems = ReadonlyMap<string, string | undefined>;

export class PodVolumeMountWatch {
  readonly #kubelet: KubeletDependencies;
  readonly #pod: PodWorkerContext;
  readonly #sandbox: PodSandbox;
  /** The file systems that each container had when it last started. */
  readonly #startedOn = new Map<TrackedContainer, FileSystems>();
  /** The containers that were adopted while no API server responded, so that their volumes are not known yet. */
  readonly #unknown = new Set<TrackedContainer>();
  /** The time at which a volume of each container last failed. */
  readonly #failedMs = new Map<TrackedContainer, number>();
  #timer: Timer | undefined;

  constructor(kubelet: KubeletDependencies, pod: PodWorkerContext, sandbox: PodSandbox) {
    this.#kubelet = kubelet;
    this.#pod = pod;
    this.#sandbox = sandbox;
  }

  /** Starts watching a container that kept running from an earlier process of this node. */
  adopt(tracked: TrackedContainer): void {
    const { csi } = this.#kubelet;
    if (csi !== undefined && this.#sandbox.lacksVolumes) {
      this.#unknown.add(tracked);
      this.#scheduleCheck();
    } else this.#unknown.delete(tracked);
    const noted = this.#volumesOf(tracked).map(([name, path]) => [name, csi?.notedAt(path)] as const);
    this.#watch(tracked, new Map(noted));
  }

  /** Stops watching a container that has ended with its sandbox. The next sandbox mounts the volumes anew. */
  forget(tracked: TrackedContainer): void {
    this.#startedOn.delete(tracked);
  }

  /** Remounts missing volumes before a container starts. @throws KUBELET_VOLUME_UNUSABLE if the container must not start. */
  async beforeStart(tracked: TrackedContainer): Promise<void> {
    const { csi } = this.#kubelet;
    if (csi === undefined) return;
    this.#unknown.delete(tracked);
    const failed = this.#failedVolume(tracked);
    if (failed !== undefined) this.#report(tracked, `${failed}; the container starts when it is mounted again`);
    const missing = this.#volumesNeededBy(tracked).filter(([, path]) => csi.mountedAt(path) === undefined);
    if (missing.length > 0 || this.#sandbox.lacksVolumes) await this.#sandbox.mountAgain(missing.map(([name]) => name));
    const found = new Map<string, string>();
    for (const [name, path] of this.#volumesNeededBy(tracked))
      try {
        found.set(name, await csi.confirm(path));
      } catch (error) {
        throw new KontikiError(
          'KUBELET_VOLUME_UNUSABLE',
          `volume "${name}" cannot be used: ${errorMessageOf(error)}`,
          'later',
          error,
        );
      }
    this.#watch(tracked, new Map(this.#volumesOf(tracked).map(([name]) => [name, found.get(name)])));
  }

  /** Restarts the container if one of its volumes is not the file system that it started with. */
  check(tracked: TrackedContainer): void {
    const { value: state, context } = tracked.state;
    // A container in back-off has probably exited because of the volume, and need not wait out its back-off.
    const failed = ['running', 'backoff'].includes(state) ? this.#failedVolume(tracked) : undefined;
    if (failed === undefined) return;
    const isRestarted = state === 'backoff' || context.restartPolicy !== 'Never';
    const message = `${failed}; the container will be ${isRestarted ? 'restarted' : 'stopped'}`;
    const isAgain = this.#kubelet.clock.monotonicMs() - (this.#failedMs.get(tracked) ?? -Infinity) < AGAIN_MS;
    this.#report(tracked, message);
    if (isAgain && state === 'backoff') return;
    if (state === 'running') {
      const grace = Number(this.#pod.pod.spec?.terminationGracePeriodSeconds ?? GRACE_SECONDS_MAX);
      tracked.probeGraceSeconds = Math.min(grace, GRACE_SECONDS_MAX);
      tracked.ready = false;
    } else tracked.timer?.cancel();
    // The CHANGED event forces a restart. UNHEALTHY would follow the restart policy, under which a clean exit counts as
    // success.
    const isAtOnce = isRestarted && !(isAgain && context.restartPolicy === 'Always');
    this.#pod.send(tracked, isAtOnce ? { type: 'CHANGED', message } : { type: 'UNHEALTHY', cause: 'volume', message });
  }

  /** Returns an error message for the first volume whose file system has changed since the container started. */
  #failedVolume(tracked: TrackedContainer): string | undefined {
    for (const [name, before] of this.#startedOn.get(tracked) ?? []) {
      const path = this.#sandbox.volumes.get(name);
      const now = path === undefined ? undefined : this.#kubelet.csi?.mountedAt(path);
      if (now === undefined || now !== before) return `Volume "${name}" of container ${tracked.spec.name} has failed`;
    }
    return undefined;
  }

  /** Reports a volume failure, once per failure. */
  #report(tracked: TrackedContainer, message: string): void {
    this.#startedOn.delete(tracked);
    this.#failedMs.set(tracked, this.#kubelet.clock.monotonicMs());
    this.#pod.reports.event('Warning', 'VolumeFailed', message, tracked);
  }

  /** The container's volumes that a driver has mounted, with their paths on this host. */
  #volumesOf({ spec }: TrackedContainer): [name: string, path: string][] {
    const used = new Set([...(spec.volumeMounts ?? []), ...(spec.volumeDevices ?? [])].map(({ name }) => name));
    return [...this.#sandbox.volumes].filter(([name, path]) => used.has(name) && this.#kubelet.csi?.isWatched(path));
  }

  /**
   * Adds the Pod's other replicated volumes. All containers run under their leases (src/volumes/fencing/pod-lease.ts), and
   * nothing else would mount a volume again that only a finished container has used.
   */
  #volumesNeededBy(tracked: TrackedContainer): [name: string, path: string][] {
    const { csi } = this.#kubelet;
    const replicated = [...this.#sandbox.volumes].filter(([, path]) => csi?.isWatched(path) && csi.isReplicated(path));
    return [...new Map([...this.#volumesOf(tracked), ...replicated])];
  }

  #watch(tracked: TrackedContainer, fileSystems: FileSystems): void {
    if (fileSystems.size === 0) return;
    this.#startedOn.set(tracked, fileSystems);
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.#kubelet.clock.after(CHECK_MS, () => {
      this.#timer = undefined;
      if (this.#pod.closed || !['initializing', 'running'].includes(this.#pod.phase)) return;
      const { uid, reports } = this.#pod;
      if (reports.noteFence(this.#kubelet.runtime.isFenced?.(uid) === true)) this.#pod.report();
      for (const tracked of [...this.#unknown]) this.adopt(tracked);
      for (const tracked of [...this.#startedOn.keys()]) this.check(tracked);
      this.#scheduleCheck();
    });
  }
}
