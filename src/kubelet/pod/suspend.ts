/**
 * Stops a Pod that stays on its node through a shutdown. Its containers get preStop and their grace period, and then its
 * volumes are unmounted. Nothing is recorded or reported, so at the next boot the Pod starts again as it would if the
 * engine had stopped it.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { PodWorker } from './pod-worker.ts';
import { ContainerStopper } from './stop-container.ts';
import type { TrackedContainer } from './tracked.ts';

const POLL_MS = 200;

/** Gives up at `endMs`, in monotonic time. @throws those of the runtime and of the volumes' drivers. */
export async function suspendPod(
  kubelet: KubeletDependencies,
  worker: PodWorker,
  limits: { graceMs: number; endMs: number },
): Promise<void> {
  const { uid, sandboxId } = worker;
  // A worker that saw the containers exit would restart them.
  worker.close();
  if (!(await stopContainers(kubelet, worker, limits))) return;
  if (sandboxId !== undefined) {
    await kubelet.dataplane.detachPod(uid);
    await kubelet.runtime.stopSandbox(sandboxId);
  }
  await kubelet.csi?.unpublish(uid);
}

/** Returns true if all containers have exited in time. */
async function stopContainers(
  kubelet: KubeletDependencies,
  { containers, reports }: PodWorker,
  { graceMs, endMs }: { graceMs: number; endMs: number },
): Promise<boolean> {
  const { clock, runtime, config } = kubelet;
  const running = new Map<TrackedContainer, { id: string; stopper: ContainerStopper }>();
  const exited = (tracked: TrackedContainer): void => {
    running.get(tracked)?.stopper.cancel();
    running.delete(tracked);
    for (const { stopper } of running.values()) stopper.proceed();
  };
  // A sidecar stops after the containers that it serves, and after the sidecars that were started later (KEP-753).
  const isItsTurn = (one: TrackedContainer): boolean =>
    !one.isSidecar ||
    [...running.keys()].every((other) => other.isSidecar && containers.indexOf(other) <= containers.indexOf(one));

  for (const tracked of containers) {
    const { spec, current } = tracked;
    if (current?.state !== 'running') continue;
    const stopper = new ContainerStopper(kubelet, {
      spec,
      container: current,
      causeSaved: Promise.resolve(),
      graceMs,
      podIp: reports.facts().podIp ?? config.hostIp,
      isItsTurn: () => isItsTurn(tracked),
      event: (type, reason, message) => reports.event(type, reason, message, tracked),
      gone: () => exited(tracked),
    });
    running.set(tracked, { id: current.id, stopper });
  }
  while (running.size > 0 && clock.monotonicMs() < endMs) {
    await pause(clock, POLL_MS);
    for (const [tracked, { id }] of running) {
      const hasExited = await runtime.inspectContainer(id).then(
        ({ state }) => state === 'exited',
        (error: unknown) => isKontikiError(error, 'RUNTIME_NOT_FOUND'),
      );
      if (hasExited) exited(tracked);
    }
  }
  for (const { stopper } of running.values()) stopper.cancel();
  return running.size === 0;
}
