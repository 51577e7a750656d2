/** Detects a shortage of memory, disk or process ids, and ranks the Pods for eviction. Pure. */
import type { Pod } from '#src/api/objects/pod.ts';
import { formatBinaryQuantity } from '#src/api/quantity.ts';
import { CRITICAL_POD_PRIORITY } from '../preemption.ts';
import { isStaticPod } from '../static-pods.ts';
import type { HostFreeResources } from '../stats/disk-meter.ts';

export const PRESSURE_RESOURCES = ['memory', 'disk', 'imageDisk', 'pids'] as const;
export type PressureResource = (typeof PRESSURE_RESOURCES)[number];

const MIB = 1024 * 1024;
/** The eviction threshold for available memory, which is Kubernetes' default. */
export const MEMORY_BYTES_MIN = 100 * MIB;
/**
 * The eviction threshold for free disk space is Kubernetes' default of a tenth, but at most DISK_BYTES_MIN: on a large
 * disk that holds more than Pods, a tenth is a lot.
 */
const DISK_PART_MIN = 0.1;
const DISK_BYTES_MIN = 1024 * MIB;
const INODES_PART_MIN = 0.05;
export const PIDS_PART_MIN = 0.05;

/** The free bytes below which Pods are evicted, for a disk of this size. */
export const diskEvictionThresholdBytes = (bytes: number): number => Math.min(bytes * DISK_PART_MIN, DISK_BYTES_MIN);

/**
 * Kubernetes' thresholds for image garbage collection: it starts when disk usage exceeds `high`, and stops at `low`.
 */
const IMAGE_DISK_USED = { high: 0.85, low: 0.8 };

/**
 * Returns true if unused images should be removed. Only the image disk is considered, since removing images frees no
 * space on other disks.
 */
export function needsImageCleanup(
  { disk, imageDisk = disk }: HostFreeResources,
  threshold: keyof typeof IMAGE_DISK_USED = 'high',
): boolean {
  if (!imageDisk) return false;
  const { bytes, availableBytes, inodes, inodesFree } = imageDisk;
  return bytes - availableBytes > bytes * IMAGE_DISK_USED[threshold] || inodesFree < 2 * inodes * INODES_PART_MIN;
}

/** The resources that are low, each with Kubernetes' message about how much is left. */
export function detectResourcePressure({
  memoryAvailableBytes,
  disk,
  imageDisk,
  pids,
}: HostFreeResources): Map<PressureResource, string> {
  const found = new Map<PressureResource, string>();
  const formatShortage = (resource: string, least: number, left: number, inBytes = true): string => {
    const text = (value: number): string => (inBytes ? formatBinaryQuantity(value) : String(Math.floor(value)));
    return `The node was low on resource: ${resource}. Threshold quantity: ${text(least)}, available: ${text(left)}. `;
  };
  if (memoryAvailableBytes < MEMORY_BYTES_MIN)
    found.set('memory', formatShortage('memory', MEMORY_BYTES_MIN, memoryAvailableBytes));
  for (const [shortage, room] of [['disk', disk] as const, ['imageDisk', imageDisk] as const]) {
    if (!room) continue;
    const { bytes, availableBytes, inodes, inodesFree } = room;
    if (availableBytes < diskEvictionThresholdBytes(bytes))
      found.set(shortage, formatShortage('ephemeral-storage', diskEvictionThresholdBytes(bytes), availableBytes));
    else if (inodesFree < inodes * INODES_PART_MIN)
      found.set(shortage, formatShortage('inodes', inodes * INODES_PART_MIN, inodesFree, false));
  }
  if (pids && pids.max - pids.used < pids.max * PIDS_PART_MIN)
    found.set('pids', formatShortage('pids', pids.max * PIDS_PART_MIN, pids.max - pids.used, false));
  return found;
}

/** A Pod's usage of a resource that is low, and its request. */
export interface PodResourceConsumption {
  pod: Pod;
  used: number;
  requested: number;
}

/**
 * A Pod's rank in Kubernetes' eviction order: first Pods that use more than they requested, then those of lower
 * priority, then those further above their request.
 */
export interface EvictionRank {
  isOver: boolean;
  priority: number;
  excess: number;
}

export const evictionRankOf = ({ pod, used, requested }: PodResourceConsumption): EvictionRank => ({
  isOver: used > requested,
  priority: pod.spec?.priority ?? 0,
  excess: used - requested,
});

/** Compares two ranks; the result is negative if `a` is evicted first. */
export const compareEvictionRanks = (a: EvictionRank, b: EvictionRank): number =>
  Number(b.isOver) - Number(a.isOver) || a.priority - b.priority || b.excess - a.excess;

/** Sorts Pods in eviction order, omitting critical and static Pods. */
export function evictionOrder<T extends PodResourceConsumption>(consumers: T[]): T[] {
  return consumers
    .filter(({ pod }) => (pod.spec?.priority ?? 0) < CRITICAL_POD_PRIORITY && !isStaticPod(pod))
    .toSorted((a, b) => compareEvictionRanks(evictionRankOf(a), evictionRankOf(b)));
}
