/** `kontiki volume verify`: asks the writer of a volume to compare its in-sync copies, and waits for the result. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '#src/base/fault.ts';
import type { VolumesView } from '#src/node/volumes.ts';
import { uniqueName, volumeNamed } from '#src/volumes/names.ts';
import { awaitsVerification, type Mismatch, type VolumeView } from '#src/volumes/record.ts';
import { asTyped } from '../self.ts';

const POLL_MS = 1000;
/** The command stops waiting for a comparison that makes no progress for this long. */
const STALL_MS = 2 * 60_000;

export const mismatchNote = (name: string, { nodes, regions }: Mismatch): string =>
  `${name}: the copies on ${nodes.join(' and ')} differ in at least ${regions} ${regions === 1 ? 'region' : 'regions'} of 1 MiB. ` +
  `Nothing is repaired until you choose; a node that was rolled back or restored from a backup has the wrong one. ` +
  `'kontiki volume remove ${name} NODE' drops it, and 'kontiki volume add ${name}' replaces it`;

/** Returns the exit code: 0 only if at least two copies were read and found equal. */
export async function verifyCopies(
  claim: string,
  { ask, isJson }: { ask: (body?: object) => Promise<VolumesView>; isJson: boolean },
): Promise<number> {
  let view = await ask({ claim, verify: '' });
  let volume = volumeNamed(claim, view.volumes);
  let shown = '';
  let shownMs = performance.now();
  while (awaitsVerification(volume)) {
    const text = progressOf(volume);
    if (text !== shown) {
      console.error(text);
      shown = text;
      shownMs = performance.now();
    } else if (performance.now() - shownMs > STALL_MS)
      throw new Fault(
        'VOLUME_COPIES',
        `the comparison has made no progress for ${STALL_MS / 60_000} minutes. It continues when all nodes with in-sync copies answer and run this release: see 'kontiki status', and repeat the command`,
        'later',
      );
    await sleep(POLL_MS);
    view = await ask();
    volume = volumeNamed(claim, view.volumes);
  }
  const name = uniqueName(volume, view.volumes);
  const failure = failureOf(name, volume);
  const { nodes, regions } = volume.verified!;
  if (isJson) console.log(JSON.stringify(view, null, 2));
  else
    console.log(
      asTyped(failure ?? `${name}: the copies on ${nodes.join(' and ')} are equal (${regions} MiB compared)`),
    );
  return failure === undefined ? 0 : 1;
}

const progressOf = ({ verifying }: VolumeView): string =>
  verifying === undefined
    ? 'waiting for the comparison to begin'
    : `compared ${verifying.done} of ${verifying.total} MiB`;

function failureOf(name: string, { verified, mismatch }: VolumeView): string | undefined {
  const { nodes, unreadable } = verified!;
  if (mismatch !== undefined) return mismatchNote(name, mismatch);
  if (nodes.length < 2) return `${name}: only the copy on ${nodes[0]} is still in sync, so nothing was compared`;
  if (unreadable === 0) return undefined;
  return `${name}: ${unreadable} MiB could not be compared, because a copy cannot read them and could not be repaired: check the disks of ${nodes.join(' and ')}`;
}
