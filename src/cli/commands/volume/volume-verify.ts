/** `kontiki volume verify`: asks the writer of a volume to compare its in-sync copies, and waits for the result. */
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { findVolumeByName, uniqueVolumeName } from '#src/volumes/names.ts';
import { isVolumeVerifyPending, type VolumeCopyMismatch, type VolumeView } from '#src/volumes/record.ts';
import { withUserInvocation } from '#src/local/self.ts';

type Ask = (body?: object) => Promise<VolumesView>;

const POLL_MS = 1000;
/** The command stops waiting after this long without progress. */
const STALL_MS = 2 * 60_000;

const listOf = (nodes: readonly string[]): string => new Intl.ListFormat('en-GB').format(nodes);
const regionsText = (count: number): string => `${count} ${count === 1 ? 'region' : 'regions'} of 1 MiB`;

export function formatVolumeCopyMismatch(name: string, { nodes, regions, odd }: VolumeCopyMismatch): string {
  const agreement = odd === undefined ? '' : `; there ${listOf(nodes.filter((node) => node !== odd))} agree`;
  return (
    `${name}: the replicas on ${listOf(nodes)} differ in at least ${regionsText(regions)}${agreement}. ` +
    `Nothing is repaired until you choose; a node that was rolled back or restored from a backup has the wrong one. ` +
    `'kontiki volume remove ${name} NODE' drops it, and 'kontiki volume add ${name}' replaces it`
  );
}

/** Returns the exit code: 0 only if all copies were read and found equal. */
export async function verifyVolumeCopies(
  claim: string,
  { ask, isJson }: { ask: Ask; isJson: boolean },
): Promise<number> {
  await follow(claim, ask, fillingOf);
  await ask({ claim, verify: '' });
  const view = await follow(claim, ask, comparingOf);
  const volume = findVolumeByName(claim, view.volumes);
  const name = uniqueVolumeName(volume, view.volumes);
  const failure = failureOf(name, volume);
  const { nodes, regions, repaired } = volume.verified!;
  if (repaired !== undefined)
    console.error(
      `${regionsText(repaired)} could not be read on one node, and came from another replica: check the disks`,
    );
  if (isJson) console.log(JSON.stringify(view, null, 2));
  else
    console.log(
      withUserInvocation(failure ?? `${name}: the replicas on ${listOf(nodes)} are equal (${regions} MiB compared)`),
    );
  return failure === undefined ? 0 : 1;
}

/** Prints progress until `progressOf` reports none. @throws VOLUME_COPIES. */
async function follow(
  claim: string,
  ask: Ask,
  progressOf: (volume: VolumeView) => string | undefined,
): Promise<VolumesView> {
  let shown = '';
  let shownMs = performance.now();
  for (; ; await sleep(POLL_MS)) {
    const view = await ask();
    const text = progressOf(findVolumeByName(claim, view.volumes));
    if (text === undefined) return view;
    if (text !== shown) {
      console.error(text);
      shown = text;
      shownMs = performance.now();
    } else if (performance.now() - shownMs > STALL_MS)
      throw new KontikiError(
        'VOLUME_COPIES',
        `no progress for ${STALL_MS / 60_000} minutes (${text}). All nodes with replicas must answer and run this release: see 'kontiki status', and repeat the command`,
        'later',
      );
  }
}

function fillingOf({ copies }: VolumeView): string | undefined {
  const copy = copies.find(({ state, isThere }) => state === 'behind' && isThere);
  return copy && `waiting for the replica on ${copy.node}${copy.missingMiB ? `: ${copy.missingMiB} MiB are left` : ''}`;
}

function comparingOf(volume: VolumeView): string | undefined {
  if (!isVolumeVerifyPending(volume)) return undefined;
  const { verifying } = volume;
  return verifying === undefined
    ? 'waiting for the comparison to begin'
    : `compared ${verifying.done} of ${verifying.total} MiB`;
}

function failureOf(name: string, { verified, mismatch, copies }: VolumeView): string | undefined {
  const { nodes, unreadable } = verified!;
  if (mismatch !== undefined) return formatVolumeCopyMismatch(name, mismatch);
  if (unreadable > 0)
    return `${name}: ${unreadable} MiB could not be compared, because a replica cannot read them and could not be repaired: check the disks of ${listOf(nodes)}`;
  const omitted = copies.flatMap(({ node }) => (nodes.includes(node) ? [] : [node]));
  if (omitted.length === 0) return undefined;
  const others = nodes.length > 1 ? `; those on ${listOf(nodes)} are equal` : '';
  return `${name}: the replica on ${listOf(omitted)} is not in sync and was not compared${others}`;
}
