/** Checks the speed and the free space of the disk that holds a node's data. */
import { open, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';

/** The number of test syncs. They are few and small, since a running node may be using the disk. */
const SYNCS = 24;
const BLOCK_BYTES = 4096;
/** The time limit for all test syncs, so a slow disk gets fewer of them. */
const SYNCS_MS_MAX = 1500;
const FILE = '.examination';
/**
 * The election timeout must be at least this many times the slowest sync (src/consensus/replica/consensus/ticker.ts).
 */
const SYNCS_IN_ELECTION = 4;
/**
 * The longest election timeout that is recommended. Nobody wants to wait longer for a new leader, so a disk that needs
 * more should be replaced.
 */
const ELECTION_MS_MAX = 3000;
const MB = 1_000_000;
/** The space that a small cluster needs for its log, its reserve and a snapshot. */
const NEEDED_BYTES = 100 * MB;
/**
 * The cap on the disk eviction threshold. The node evicts Pods (src/kubelet/eviction/evictor.ts) when free space falls
 * below a tenth of the disk or 1 GiB, whichever is smaller.
 */
const SHORT_BYTES_MAX = 1024 ** 3;

/** Measures how long each of several synced 4 KB writes takes, in ms. It does not block the event loop. */
export async function measureSyncTimesMs(directory: string): Promise<number[]> {
  const path = join(directory, FILE);
  const file = await open(path, 'w', 0o600);
  const begunMs = performance.now();
  const times: number[] = [];
  try {
    while (times.length < SYNCS && performance.now() - begunMs < SYNCS_MS_MAX) {
      const startMs = performance.now();
      await file.write(new Uint8Array(BLOCK_BYTES), 0, BLOCK_BYTES, times.length * BLOCK_BYTES);
      await file.datasync();
      times.push(performance.now() - startMs);
    }
  } finally {
    await file.close();
    await rm(path, { force: true });
  }
  return times;
}

export function diagnoseDiskSync(timesMs: readonly number[], electionMs: number): DiagnosticFinding {
  const sorted = timesMs.toSorted((a, b) => a - b);
  const [median = 0, slowest = 0] = [sorted[Math.floor(sorted.length / 2)], sorted.at(-1)];
  const measured = `a synced write takes ${median.toFixed(1)} ms, the slowest of ${timesMs.length} took ${slowest.toFixed(1)} ms; the election timeout is ${electionMs} ms`;
  // A single slow sync is tolerated up to a point, because it may be a coincidence and the cluster adapts to it by
  // itself.
  const isSlow = median * SYNCS_IN_ELECTION * 2 > electionMs || slowest > electionMs;
  if (!isSlow) return { check: 'disk-sync', level: 'ok', measured };
  const wantedMs = roundUp(slowest * SYNCS_IN_ELECTION);
  const times = `; where all nodes are as slow, set times.electionMinMs to ${wantedMs} on every node, and times.electionMaxMs to twice that`;
  const remedy = `${SLOW_DISK_ADVICE.remedy}${wantedMs <= ELECTION_MS_MAX ? times : ''}`;
  return { check: 'disk-sync', level: 'warning', measured, effect: SLOW_DISK_ADVICE.effect, remedy };
}

/** The effect and remedy for a slow disk, also used for a disk that does not respond in time. */
export const SLOW_DISK_ADVICE = {
  effect: 'while this node leads, every write to the cluster waits for this disk; failover is slower',
  remedy: "put the data directory on a faster disk (SSD), and see which program writes to this one ('iotop -o')",
};

const roundUp = (ms: number): number => Math.max(300, Math.ceil(ms / 100) * 100);

interface DiskSpace {
  bytes: number;
  freeBytes: number;
  /** The total number of inodes; 0 if the file system does not count them. */
  inodes: number;
  inodesFree: number;
}

export async function readDiskCapacity(directory: string): Promise<DiskSpace> {
  const { bsize, blocks, bavail, files, ffree } = await statfs(directory);
  return { bytes: blocks * bsize, freeBytes: bavail * bsize, inodes: files, inodesFree: ffree };
}

export function diagnoseDiskSpace(
  { bytes, freeBytes, inodes, inodesFree }: DiskSpace,
  directory: string,
): DiagnosticFinding {
  const check = 'disk-space';
  const measured = `${formatDecimalSize(freeBytes)} of ${formatDecimalSize(bytes)} free at ${directory}`;
  const remedy = `free some space there ('du -xh ${directory} | sort -h' shows what uses it), or use a larger disk`;
  if (freeBytes < NEEDED_BYTES)
    return {
      check,
      level: 'error',
      measured,
      effect: `a node needs ${formatDecimalSize(NEEDED_BYTES)} for its log`,
      remedy,
    };
  if (freeBytes < Math.min(SHORT_BYTES_MAX, bytes / 10))
    return { check, level: 'warning', measured, effect: 'the node takes no new Pods, and evicts those it has', remedy };
  if (inodes > 0 && inodesFree < inodes / 20)
    return {
      check,
      level: 'warning',
      measured: `${inodesFree} of ${inodes} inodes free at ${directory}`,
      effect: 'the node takes no new Pods, and evicts those it has',
      remedy: 'remove directories with many small files',
    };
  return { check, level: 'ok', measured };
}

export const formatDecimalSize = (bytes: number): string =>
  bytes >= 1000 * MB ? `${(bytes / 1000 / MB).toFixed(1)} GB` : `${Math.round(bytes / MB)} MB`;
