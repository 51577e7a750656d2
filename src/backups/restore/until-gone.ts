/** Waits for the objects that a step of a restore has deleted, for as long as that advances. */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { createStallTimer, type Patience } from './patience.ts';
import type { RestoreStep } from './restore-steps.ts';
import { describeSilentMachines, waitsForPod } from './silent-machines.ts';

const POLL_MS = 500;
/** How long nothing may disappear, beyond the grace period of the Pods. Volumes are detached after that period. */
const STALLED_MS_MAX = 300_000;
const NAMED_MAX = 5;

/** `look` returns what is left. A machine that falls silent meanwhile is named at once. @throws RESTORE_STUCK. */
export async function waitUntilGone(
  { client, clock, namespace, say }: Patience & { client: Client; namespace: string },
  { step, failure }: { step: RestoreStep; failure: string },
  look: () => Promise<string[]>,
): Promise<void> {
  const stalledMs = createStallTimer(clock);
  let machines: string[] = [];
  let graceMs = 0;
  for (let left = await look(); left.length > 0; left = await look()) {
    const { items } = await client.list<Pod>(PODS, { namespace, isLean: true });
    const pods = items.filter((pod) => waitsForPod(step, pod));
    const said = machines;
    machines = describeSilentMachines(pods, (await client.list<Node>(NODES, { isLean: true })).items);
    for (const line of machines) if (!said.includes(line)) say(line);
    for (const { metadata } of pods)
      graceMs = Math.max(graceMs, Number(metadata.deletionGracePeriodSeconds ?? 0) * 1000);
    const limitMs = STALLED_MS_MAX + graceMs;
    if (stalledMs(-Math.max(left.length, pods.length)) > limitMs) {
      const message = `${failure} after ${limitMs / 1000} s: ${left.slice(0, NAMED_MAX).join(', ')}`;
      throw new KontikiError('RESTORE_STUCK', [message, ...machines].join('; '), 'later');
    }
    await pause(clock, POLL_MS);
  }
}
