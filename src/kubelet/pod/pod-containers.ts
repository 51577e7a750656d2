/**
 * Executes the intents of the state machines of a Pod's containers: it starts, probes and stops the containers, and
 * feeds the runtime's responses back as events.
 */
import type { ContainerIntent } from '#actors/container/container.ts';
import { mayRestartContainer } from '#actors/container/outcome.ts';
import type { Container, EphemeralContainer } from '#src/api/objects/container.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ContainerRuntimeListing } from '../runtime-view.ts';
import { resolveContainer } from '../spec/resolve.ts';
import { mayStopContainerNow } from './container-order.ts';
import { runLifecycleHook } from './hooks.ts';
import { PodVolumeMountWatch } from './mount-watch.ts';
import { pullAndStartContainer } from './start-container.ts';
import { describeCrashBackoff } from './status.ts';
import { ContainerStopper, resumedGraceDeadlineMs } from './stop-container.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { TrackedContainer } from './tracked.ts';
import type { PodSandbox } from './pod-sandbox.ts';
import { type PodWorkerContext, runtimeLabelsOfPod } from './pod-worker-context.ts';
import { startContainerProbes } from './probes.ts';

/** The timeout of a postStart hook, after which its container is stopped. Kubernetes has no such limit, and hangs. */
const POST_START_MS_MAX = 600_000;
const GRACE_SECONDS_DEFAULT = 30;
/** The minimum grace period. As in Kubernetes, a container gets its stop signal even if its Pod has no grace period. */
export const CONTAINER_GRACE_SECONDS_MIN = 1;

export class PodContainers {
  readonly #kubelet: KubeletDependencies;
  readonly #pod: PodWorkerContext;
  readonly #sandbox: PodSandbox;
  readonly #mounts: PodVolumeMountWatch;
  /** The wall-clock deadline in ms of a termination that began before this process started. */
  readonly #dueMs: number | undefined;

  constructor(kubelet: KubeletDependencies, pod: PodWorkerContext, sandbox: PodSandbox) {
    this.#kubelet = kubelet;
    this.#pod = pod;
    this.#sandbox = sandbox;
    this.#mounts = new PodVolumeMountWatch(kubelet, pod, sandbox);
    this.#dueMs = resumedGraceDeadlineMs(pod.pod);
  }

  /** Resumes what was in progress in an earlier process of this node. */
  resume(tracked: TrackedContainer): void {
    const { state, current } = tracked;
    if (state.value === 'running' && current) {
      this.#mounts.adopt(tracked);
      this.#probe(tracked, current);
      this.#replaceIfChanged(tracked);
    }
    if (state.value === 'killing' || state.value === 'replacing') this.#stop(tracked, `${state.context.stopCause}`);
    if (state.value === 'backoff' && current) {
      const dueMs = (current.finishedAtMs ?? 0) + state.context.backoffMs - this.#kubelet.clock.wallMs();
      this.perform(tracked, {
        kind: 'timer',
        name: 'backoff',
        delayMs: Math.max(0, Math.min(dueMs, state.context.backoffMs)),
      });
    }
  }

  /** Updates the containers from a runtime listing, after a runtime event or a periodic resync. */
  observe(seen: ContainerRuntimeListing): void {
    for (const tracked of this.#pod.containers) {
      // The engine may have created a container although its response was lost. That container would block a retry with
      // the same attempt number.
      if (tracked.state.value === 'failing')
        tracked.leftover ??= seen.containers.find(
          ({ name, state }) => name === tracked.spec.name && state === 'created',
        )?.id;
      const now = seen.containers.find((state) => state.id === tracked.current?.id);
      if (!tracked.current || tracked.current.state === 'exited') continue;
      // A listing that began before the container was known omits it, or shows it before its start.
      if (tracked.knownAtMs >= seen.takenAtMs) continue;
      // A container that cannot be inspected, or is being removed, keeps its last state.
      if (now && now.state !== 'unknown') tracked.current = now;
      if (now?.state === 'exited') this.exited(tracked, now);
      else if (!now && tracked.current.state === 'running') this.#vanished(tracked);
    }
  }

  /**
   * Handles a container that was removed without this node's knowledge (`docker rm -f`), and whose exit was not
   * reported.
   */
  #vanished(tracked: TrackedContainer): void {
    if (!tracked.current || tracked.current.state === 'exited') return;
    this.exited(tracked, {
      ...tracked.current,
      state: 'exited',
      exitCode: 137,
      reason: 'ContainerStatusUnknown',
      message: 'The container could not be located when the pod was looked at',
      finishedAtMs: this.#kubelet.clock.wallMs(),
    });
  }

  /**
   * Notes that the running containers have ended with their machine's power. Only those that do not run again get the
   * event of an exit. The others would restart in the old sandbox, and start over in the next one anyway.
   */
  losePower(): void {
    const end = {
      state: 'exited',
      exitCode: 137,
      reason: 'Error',
      finishedAtMs: this.#kubelet.clock.wallMs(),
    } as const;
    for (const tracked of this.#pod.containers) {
      this.#mounts.forget(tracked);
      if (tracked.current?.state !== 'running') continue;
      tracked.current = { ...tracked.current, ...end };
      if (!mayRestartContainer(tracked.state.context, end.exitCode)) this.#ended(tracked, tracked.current);
    }
  }

  /** Resumes stopping the containers that were waiting for another container to exit. */
  proceed(): void {
    for (const { stop } of this.#pod.containers) stop?.proceed();
  }

  /** Shortens the grace period, when the Pod is deleted again with a shorter grace period. */
  shorten(graceSeconds: number): void {
    for (const { stop } of this.#pod.containers) stop?.shorten(graceSeconds * 1000);
  }

  /** Applies a new container spec. A container whose image has changed is recreated, whatever its restart policy. */
  takeSpec(tracked: TrackedContainer, spec: Container): void {
    const isImageNew = tracked.spec.image !== spec.image;
    tracked.spec = resolveContainer(spec);
    if (isImageNew) this.#replaceIfChanged(tracked);
  }

  /** Starts a container at once if it is waiting after a failed start. */
  retryStart(tracked: TrackedContainer): void {
    if (tracked.state.value !== 'failing') return;
    tracked.timer?.cancel();
    this.#pod.send(tracked, { type: 'TIMER.backoff' });
  }

  #replaceIfChanged(tracked: TrackedContainer): void {
    const { spec, state, current } = tracked;
    if (tracked.isEphemeral || (tracked.isInit && !tracked.isSidecar)) return;
    const isOld = state.value === 'running' && current?.image !== spec.image;
    if (!isOld && !['backoff', 'failing'].includes(state.value)) return;
    const message = `Container ${spec.name} definition changed, will be restarted`;
    if (isOld) this.#pod.reports.event('Normal', 'Killing', message, tracked);
    tracked.timer?.cancel();
    this.#pod.send(tracked, { type: 'CHANGED', message });
  }

  perform(tracked: TrackedContainer, intent: ContainerIntent): void {
    switch (intent.kind) {
      case 'run':
        this.#pod.tasks.make(() => this.#start(tracked, intent.attempt));
        break;
      case 'stop':
        this.#stop(tracked, intent.why);
        break;
      case 'timer':
        tracked.timer?.cancel();
        tracked.timer = this.#kubelet.clock.after(intent.delayMs, () =>
          this.#pod.send(tracked, { type: 'TIMER.backoff' }),
        );
        // Set Kubernetes' back-off message, except for a container that failed to start, which keeps its own failure
        // message.
        if (tracked.state.value === 'backoff' && intent.delayMs > 0 && tracked.state.context.reason === '') {
          const { name = '', namespace = '' } = this.#pod.pod.metadata;
          const message = describeCrashBackoff(this.#pod.pod, tracked.spec, intent.delayMs);
          tracked.state = { ...tracked.state, context: { ...tracked.state.context, message } };
          this.#pod.reports.event(
            'Warning',
            'BackOff',
            `Back-off restarting failed container ${tracked.spec.name} in pod ${name}_${namespace}(${this.#pod.uid})`,
            tracked,
          );
        }
        break;
    }
  }

  async #start(tracked: TrackedContainer, attempt: number): Promise<void> {
    const sandbox = this.#sandbox.state;
    if (!sandbox) {
      // The sandbox was lost since the intent was issued. The whole Pod starts over, or ends here if it is stopping.
      if (tracked.state.value === 'stopping') this.#pod.send(tracked, { type: 'FAILED', reason: '', message: '' });
      return;
    }
    const { allocated } = tracked;
    const { promise: dismissed, resolve } = Promise.withResolvers<undefined>();
    tracked.dismiss = () => resolve(undefined);
    const result = await pullAndStartContainer(this.#kubelet, {
      pod: this.#pod.pod,
      spec: { ...tracked.spec, resources: allocated },
      attempt,
      sandboxId: sandbox.id,
      downwardApi: this.#pod.reports.facts(),
      references: this.#pod.reports.references(),
      volumes: () => this.#sandbox.volumes,
      checkVolumes: () => this.#mounts.beforeStart(tracked),
      devices: () => this.#sandbox.devices(),
      labels: runtimeLabelsOfPod(this.#kubelet, this.#pod.pod),
      wasPulling:
        tracked.state.context.reason.startsWith('ErrImage') || tracked.state.context.reason === 'ImagePullBackOff',
      dismissed,
      event: (type, reason, message) => this.#pod.reports.event(type, reason, message, tracked),
      // The previous attempt's container may be removed only if a newer attempt has exited, which is not the case in a
      // new sandbox.
      superseded: tracked.current?.state === 'exited' ? tracked.previous : undefined,
      replaced: tracked.current,
      leftover: tracked.leftover,
      target: this.#targetOf(tracked),
      connect: (netnsPath) => this.#sandbox.connect(netnsPath),
    });
    tracked.leftover = result.leftover;
    if (this.#pod.closed) return;
    if (!result.ok && result.ended) {
      this.#take(tracked, result.ended);
      this.#ended(tracked, result.ended, { reason: result.reason, message: result.message });
      return;
    }
    if (!result.ok) {
      this.#pod.send(tracked, { type: 'FAILED', reason: result.reason, message: result.message });
      return;
    }
    const hasEnded = result.state.state === 'exited';
    // The container has run, however briefly, so its status first shows it as running.
    this.#take(tracked, hasEnded ? { ...result.state, state: 'running' } : result.state);
    tracked.applied = allocated;
    this.#pod.send(tracked, { type: 'STARTED', atMs: result.state.startedAtMs ?? this.#kubelet.clock.wallMs() });
    // The container's state machine is read again, because a stop may have been requested during the start.
    if (hasEnded) this.exited(tracked, result.state);
    else if (tracked.state.value === 'stopping') this.#stop(tracked, '');
    else if (tracked.state.value === 'running') this.#pod.tasks.run(() => this.#begin(tracked, result.state));
    // A volume may have failed between its check and the start.
    this.#mounts.check(tracked);
  }

  /** Records a new attempt that the runtime has created. */
  #take(tracked: TrackedContainer, state: RuntimeContainerState): void {
    if (tracked.current?.state === 'exited') tracked.previous = tracked.current;
    tracked.current = state;
    tracked.knownAtMs = this.#kubelet.clock.monotonicMs();
    tracked.started = false;
    tracked.ready = false;
  }

  /** Runs a started container's postStart hook, and then starts its probes. A failed hook stops the container. */
  async #begin(tracked: TrackedContainer, current: RuntimeContainerState): Promise<void> {
    const isThis = (): boolean =>
      !this.#pod.closed && tracked.current?.id === current.id && tracked.state.value === 'running';
    const hook = tracked.spec.lifecycle?.postStart;
    if (hook) {
      const podIp = this.#pod.reports.facts().podIp ?? this.#kubelet.config.hostIp;
      let failure: string | undefined;
      try {
        const options = { container: current, podIp, limitMs: POST_START_MS_MAX };
        await runLifecycleHook(this.#kubelet, hook, options);
      } catch (error) {
        failure = errorMessageOf(error);
      }
      tracked.isPastHook = true;
      if (!isThis()) return;
      if (failure !== undefined) {
        this.#pod.reports.event('Warning', 'FailedPostStartHook', `PostStartHook failed: ${failure}`, tracked);
        const why = 'FailedPostStartHook';
        this.#pod.reports.event('Normal', 'Killing', why, tracked);
        this.#pod.send(tracked, { type: 'UNHEALTHY', cause: 'hook', message: why });
        return;
      }
      this.#pod.progress();
    }
    this.#probe(tracked, current);
    // The container's image may have been changed while it was being created.
    this.#replaceIfChanged(tracked);
  }

  /** The running container whose processes an ephemeral container targets. */
  #targetOf({ spec, isEphemeral }: TrackedContainer): string | undefined {
    const name = isEphemeral ? (spec as EphemeralContainer).targetContainerName : undefined;
    const target = name ? this.#pod.containers.find((one) => one.spec.name === name)?.current : undefined;
    return target?.state === 'running' ? target.id : undefined;
  }

  #probe(tracked: TrackedContainer, current: RuntimeContainerState): void {
    tracked.prober?.stop();
    const { clock, runtime, prober } = this.#kubelet;
    tracked.prober = startContainerProbes({
      clock,
      runtime,
      prober,
      container: tracked.spec,
      containerId: current.id,
      podIp: this.#pod.reports.facts().podIp ?? this.#kubelet.config.hostIp,
      startedAtMs: current.startedAtMs ?? clock.wallMs(),
      hasStarted: tracked.started,
      isReady: tracked.ready,
      isFrozen: () => runtime.isFenced?.(this.#pod.uid) === true,
      report: {
        started: () => {
          tracked.started = true;
          this.#pod.progress();
          this.#pod.report();
        },
        ready: (isReady) => {
          if (tracked.ready === isReady) return;
          tracked.ready = isReady;
          this.#pod.report();
        },
        asked: (kind, result, seconds) => {
          const { name: pod = '', namespace = '', uid = '' } = this.#pod.pod.metadata;
          const probe = { pod, namespace, pod_uid: uid, container: tracked.spec.name, result };
          this.#kubelet.metrics.probed({ ...probe, probe_type: `${kind[0]?.toUpperCase()}${kind.slice(1)}` }, seconds);
        },
        warn: (reason, message) => this.#pod.reports.event('Warning', reason, message, tracked),
        unhealthy: (kind) => {
          const probe = kind === 'startup' ? tracked.spec.startupProbe : tracked.spec.livenessProbe;
          tracked.probeGraceSeconds = probe?.terminationGracePeriodSeconds;
          const why = `Container ${tracked.spec.name} failed ${kind} probe, will be restarted`;
          this.#pod.reports.event('Normal', 'Killing', why, tracked);
          this.#pod.send(tracked, { type: 'UNHEALTHY', cause: 'probe', message: why });
        },
      },
    });
  }

  #stop(tracked: TrackedContainer, why: string): void {
    const { current } = tracked;
    // The container is still being created. #start stops the resulting container, or reports that none was created.
    if (current?.state !== 'running') {
      tracked.dismiss?.();
      return;
    }
    tracked.prober?.ending();
    if (why === '') this.#pod.reports.event('Normal', 'Killing', `Stopping container ${tracked.spec.name}`, tracked);
    const { metadata, spec } = this.#pod.pod;
    const grace =
      metadata.deletionGracePeriodSeconds ?? tracked.probeGraceSeconds ?? spec?.terminationGracePeriodSeconds;
    tracked.probeGraceSeconds = undefined;
    tracked.stop?.cancel();
    tracked.stop = new ContainerStopper(this.#kubelet, {
      spec: tracked.spec,
      container: current,
      causeSaved: this.#pod.stops.saved,
      graceMs: Math.max(Number(grace ?? GRACE_SECONDS_DEFAULT), CONTAINER_GRACE_SECONDS_MIN) * 1000,
      leftMs: this.#dueMs === undefined ? undefined : this.#dueMs - this.#kubelet.clock.wallMs(),
      podIp: this.#pod.reports.facts().podIp ?? this.#kubelet.config.hostIp,
      isItsTurn: () => why !== '' || mayStopContainerNow(this.#pod.containers, tracked),
      event: (type, reason, message) => this.#pod.reports.event(type, reason, message, tracked),
      gone: () => this.#vanished(tracked),
    });
  }

  exited(tracked: TrackedContainer, state: RuntimeContainerState): void {
    tracked.current = state;
    this.#ended(tracked, state);
  }

  #ended(tracked: TrackedContainer, state: RuntimeContainerState, why?: { reason: string; message: string }): void {
    tracked.prober?.stop();
    tracked.stop?.cancel();
    tracked.stop = undefined;
    tracked.ready = false;
    tracked.started = false;
    this.#pod.send(tracked, {
      type: 'EXITED',
      exitCode: state.exitCode ?? 0,
      atMs: state.finishedAtMs ?? this.#kubelet.clock.wallMs(),
      ...(why ? { why } : {}),
    });
  }
}
