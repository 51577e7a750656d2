/**
 * Claim groups: the replicated claims that one Pod uses, such as a database's tables and its log. Their content fits
 * together only if it is from one moment, so a backup takes one snapshot of a whole group, and a restore takes a group
 * from one snapshot or not at all. Pure.
 * Read next: write/backup-content.ts (backups and retries), src/volumes/process/snapshots/take-snapshots.ts (how they are cut together).
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { isSharedAmongNodes, REPLICATED_VOLUME_DRIVER, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { needsBackup } from './coverage.ts';

/** A claim that Pods on several nodes use has its own writer, so it cannot be cut together with another. */
const isShared = ({ spec }: PersistentVolumeClaim): boolean => isSharedAmongNodes(spec?.accessModes);

export interface ClaimGroupInput {
  pods: readonly Pod[];
  claims: readonly PersistentVolumeClaim[];
  volumes: Iterable<PersistentVolume>;
}

/** Returns the groups of two or more, each as sorted volume ids. Pods that share a claim have one group. */
export function findClaimGroups({ pods, claims, volumes }: ClaimGroupInput): string[][] {
  const drivers = new Map([...volumes].map(({ metadata, spec }) => [metadata.name, spec?.csi]));
  const ids = new Map<string, string>();
  for (const claim of claims) {
    const { driver, volumeHandle = '' } = drivers.get(claim.spec?.volumeName) ?? {};
    if (driver === REPLICATED_VOLUME_DRIVER && needsBackup(claim) && !isShared(claim))
      ids.set(`${claim.metadata.namespace}/${claim.metadata.name}`, volumeHandle);
  }
  const groups = new Map<string, ReadonlySet<string>>();
  for (const pod of pods.filter((one) => !isPodTerminal(one))) {
    const used = volumeClaimNamesOf(pod).flatMap((name) => ids.get(`${pod.metadata.namespace}/${name}`) ?? []);
    const group = new Set(used.flatMap((id) => [...(groups.get(id) ?? [id])]));
    for (const id of group) groups.set(id, group);
  }
  return [...new Set(groups.values())].filter(({ size }) => size > 1).map((group) => [...group].toSorted());
}

/** Divides volumes into their groups. A volume in none is a group of one. */
export function divideIntoGroups(ids: readonly string[], groups: readonly (readonly string[])[]): string[][] {
  const groupOf = new Map(groups.flatMap((group) => group.map((id) => [id, group])));
  return [...Map.groupBy(ids, (id) => groupOf.get(id) ?? id).values()];
}

/** What a backup has of a volume, as far as its group is concerned. */
export interface GroupedContent {
  /** The name of its snapshot, and the volumes of its claim group, which have the same one. */
  cut?: string;
  group?: string[];
  /** Why the content cannot be restored, although the backup lists it. */
  damage?: string;
  /** Why it does not fit the rest of its group. It is then restored only on request. */
  mixture?: GroupMixture;
}

type FindContent<T> = (id: string) => Promise<T | undefined>;

/**
 * Wraps the lookup of a backup's volumes, so that a volume has `mixture` if the rest of its group cannot be restored from
 * the same moment. `groups` are those of the backup's Pods, which also cover backups that are interrupted or of earlier
 * releases; its manifest adds those that it was taken with.
 */
export function withGroupCheck<T extends GroupedContent>(
  find: FindContent<T>,
  groups: readonly (readonly string[])[],
): FindContent<T> {
  const found = new Map<string, Promise<T | undefined>>();
  const findOnce: FindContent<T> = (id) => found.getOrInsertComputed(id, find);
  const asDamaged = (error: unknown): GroupedContent => {
    if (!isKontikiError(error, 'BACKUP_BROKEN')) throw error;
    return { damage: error.message };
  };
  return async (id) => {
    const content = await findOnce(id);
    if (content === undefined || content.damage !== undefined) return content;
    const group = [...new Set([...(content.group ?? []), ...(groups.find((one) => one.includes(id)) ?? [])])];
    const mates: (GroupedContent | undefined)[] = [];
    for (const mate of group) mates.push(await findOnce(mate).catch(asDamaged));
    const mixture = mixtureAmong(mates, content.cut);
    return mixture === undefined ? content : { ...content, group, mixture };
  };
}

function mixtureAmong(group: (GroupedContent | undefined)[], cut: string | undefined): GroupMixture | undefined {
  // An index that cannot be read names no snapshot.
  if (group.some((one) => one?.cut !== undefined && one.cut !== cut)) return 'moment';
  if (group.includes(undefined)) return 'absent';
  return group.some((one) => one?.damage !== undefined) ? 'damaged' : undefined;
}

const MIXTURES = {
  absent: 'the backup lacks another claim of its Pod',
  damaged: 'another claim of its Pod is damaged in the backup',
  moment: 'another claim of its Pod is from a different moment in the backup',
};

export type GroupMixture = keyof typeof MIXTURES;

export const describeGroupMixture = (mixture: GroupMixture): string => MIXTURES[mixture];

export const groupMixtureRefusal = (mixture: GroupMixture): string =>
  `${MIXTURES[mixture]}; name an older backup with --backup, or restore it anyway with --partial`;

/** Returns the volumes of a group that an older backup may have from one moment. Damage is for the user to decide on. */
export const mixedVolumesOf = (content: GroupedContent | undefined): string[] =>
  content?.mixture === undefined || content.mixture === 'damaged' ? [] : (content.group ?? []);
