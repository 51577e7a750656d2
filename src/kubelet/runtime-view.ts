/** The sandboxes and containers that the runtime has for this node, at one moment. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Runtime, RuntimeContainerState, SandboxState } from '#src/base/ports/runtime.ts';

export interface ContainerRuntimeListing {
  /** When the listing began, in monotonic ms. Anything that a worker has learned since is newer than the listing. */
  takenAtMs: number;
  sandboxes: SandboxState[];
  containers: RuntimeContainerState[];
}

export async function listRuntimeState(
  runtime: Runtime,
  clock: Clock,
  isHidden: (podUid: string) => boolean = () => false,
): Promise<ContainerRuntimeListing> {
  const takenAtMs = clock.monotonicMs();
  const [sandboxes, containers] = await Promise.all([runtime.listSandboxes(), runtime.listContainers()]);
  const isShown = ({ podUid }: { podUid: string }): boolean => !isHidden(podUid);
  return { takenAtMs, sandboxes: sandboxes.filter(isShown), containers: containers.filter(isShown) };
}

/**
 * The sandboxes that were removed without this node's knowledge (`docker rm -f`), and left containers that may still
 * run.
 */
export function lostSandboxes({
  sandboxes,
  containers,
}: ContainerRuntimeListing): Pick<SandboxState, 'id' | 'podUid'>[] {
  const known = new Set(sandboxes.map(({ id }) => id));
  const lost = new Map<string, Pick<SandboxState, 'id' | 'podUid'>>();
  for (const { sandboxId: id, podUid } of containers) if (!known.has(id)) lost.set(id, { id, podUid });
  return [...lost.values()];
}

/** The part of the view that belongs to one Pod. */
export function runtimeListingOfPod(seen: ContainerRuntimeListing, podUid: string): ContainerRuntimeListing {
  return {
    takenAtMs: seen.takenAtMs,
    sandboxes: seen.sandboxes.filter((s) => s.podUid === podUid),
    containers: seen.containers.filter((c) => c.podUid === podUid),
  };
}
