/**
 * Gang scheduling for Pods that name a PodGroup (spec.schedulingGroup, KEP-4671). With the policy `gang`, none of them
 * is placed until `minCount` of them can be.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodGroup as PodGroupObject } from '#src/api/objects/policy.ts';
import type { SchedulerPlugin } from './framework.ts';

/** Holds Pods back until their group exists and has enough Pods. */
export const gangSchedulingPlugin: SchedulerPlugin = {
  name: 'GangScheduling',
  mayHelp: ({ pod }, change) => change.type === 'podGroup' && change.key === podGroupKeyOf(pod),
};

export type PodGroupMembership =
  | { is: 'alone' }
  /** The group does not have enough Pods yet, or information about them is missing, so no decision is made. */
  | { is: 'held'; pending: readonly Pod[]; why: string }
  | { is: 'gang'; pending: readonly Pod[]; needed: number; name: string };

/** Returns `namespace/name` of the Pod's PodGroup; undefined if it has none. */
export function podGroupKeyOf({ metadata, spec }: Pod): string | undefined {
  const name = spec?.schedulingGroup?.podGroupName;
  return name === undefined || name === '' ? undefined : `${metadata.namespace ?? ''}/${name}`;
}

export class PodGroupIndex {
  readonly #members = new Map<string, Set<string>>();

  changed(pod: Pod, key: string, isThere: boolean): void {
    const group = podGroupKeyOf(pod);
    if (group === undefined) return;
    const members = this.#members.get(group) ?? new Set();
    if (isThere) members.add(key);
    else members.delete(key);
    if (members.size > 0) this.#members.set(group, members);
    else this.#members.delete(group);
  }

  /** Returns a Pod's group membership. `isPlaced` is true for a Pod that is bound or about to be. */
  membershipOf(
    pod: Pod,
    look: {
      group: (key: string) => PodGroupObject | undefined;
      pod: (key: string) => Pod | undefined;
      isPending: (pod: Pod) => boolean;
      isPlaced: (key: string) => boolean;
    },
  ): PodGroupMembership {
    const key = podGroupKeyOf(pod);
    if (key === undefined) return { is: 'alone' };
    const group = look.group(key);
    const name = pod.spec?.schedulingGroup?.podGroupName ?? '';
    if (group === undefined)
      return { is: 'held', pending: [pod], why: `waiting for pod group "${name}" to be created` };
    const gang = group.spec.schedulingPolicy.gang;
    if (gang === undefined) return { is: 'alone' };
    const keys = [...(this.#members.get(key) ?? [])];
    const placed = keys.filter(look.isPlaced).length;
    const pending = keys
      .filter((one) => !look.isPlaced(one))
      .map(look.pod)
      .filter((one) => one !== undefined)
      .filter(look.isPending);
    const needed = gang.minCount - placed;
    if (needed <= 0) return { is: 'alone' };
    if (pending.length >= needed) return { is: 'gang', pending, needed, name };
    const why = `waiting for ${gang.minCount} pods of pod group "${name}", ${placed + pending.length} are there`;
    return { is: 'held', pending, why };
  }
}
