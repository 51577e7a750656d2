/** Removes the containers, sandboxes and Pod volumes of a stopped node from one runtime. */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ContainerEngine } from './pod-files.ts';

const POLL_MS = 100;
/** How long the runtime may keep listing containers or sandboxes after the first removal pass. */
const GONE_MS = 30_000;

/**
 * Removes all containers, sandboxes and Pod volumes, and returns the uids of the Pods. It repeats until the runtime
 * lists nothing, because the engine may still be creating or removing a container for a node that was killed.
 * @throws CLI_TIMEOUT, and those of the runtime.
 */
export async function removeAllPods(
  runtime: Pick<ContainerEngine, 'listContainers' | 'removeContainer' | 'listSandboxes' | 'removeSandbox' | 'volumes'>,
  clock: Clock,
): Promise<string[]> {
  const podUids = new Set<string>();
  let endMs: number | undefined;
  for (;;) {
    const containers = await runtime.listContainers();
    for (const { id } of containers) await runtime.removeContainer(id);
    const sandboxes = await runtime.listSandboxes();
    for (const { id, podUid } of sandboxes) {
      await runtime.removeSandbox(id);
      await runtime.volumes.remove(podUid);
      podUids.add(podUid);
    }
    const ids = [...containers, ...sandboxes].map(({ id }) => id);
    if (ids.length === 0) return [...podUids];
    endMs ??= clock.monotonicMs() + GONE_MS;
    if (clock.monotonicMs() > endMs)
      throw new KontikiError(
        'CLI_TIMEOUT',
        `the runtime did not remove ${ids.join(', ')} within ${GONE_MS / 1000} s`,
        'later',
      );
    await pause(clock, POLL_MS);
  }
}
