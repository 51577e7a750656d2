/** Reads snapshots as backups do, and checks that each keeps the content that it had at first. */
import { isKontikiError } from '#src/base/errors.ts';
import { isBackupSnapshot } from '#src/volumes/record.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { SIM_DISK_PAGE_BYTES } from './files.ts';
import { writeIdOfPageBytes } from './ledger.ts';
import type { SimVolumeMachine } from './node.ts';

interface Reading {
  claim: SimVolumeClaim;
  name: string;
  /** The node from which the snapshot is read. */
  node: SimVolumeMachine;
  /** An older snapshot that was read before: only the differences are fetched. */
  since?: string | undefined;
  reportsLost?: true;
}

/** Reads a snapshot and checks its content. Returns its lost pages. @throws those of the read. */
export async function readAndCheckVolumeSnapshot(sim: VolumeProcessSim, reading: Reading): Promise<number[]> {
  return await readAndCheck(sim, reading).catch(async (error: unknown) => {
    // A backup reads the whole snapshot then, too.
    if (!isKontikiError(error, 'VOLUME_CUT_BASE')) throw error;
    return await readAndCheck(sim, { ...reading, since: undefined });
  });
}

async function readAndCheck(
  sim: VolumeProcessSim,
  { claim, name, node, since, reportsLost }: Reading,
): Promise<number[]> {
  const taken = claim.snapshots.get(name);
  const older = claim.snapshots.get(since ?? '');
  const lost: number[] = [];
  if (taken === undefined || taken.isReleased === true || (since !== undefined && older === undefined)) return lost;
  const found = new Map([...(older?.contents ?? [])].map(([page, [value]]) => [page, value!]));
  await node.inNode(async ({ content }) => {
    let end = 0;
    for await (const { offset, bytes, isLost } of content.read({
      volume: claim.id,
      name,
      ...(since && { since }),
      ...(reportsLost && { reportsLost }),
    })) {
      sim.expect(offset >= end, `the pieces of the snapshot ${name} are not in order`);
      end = offset + bytes.length;
      for (let at = offset === 0 ? SIM_DISK_PAGE_BYTES : 0; at < bytes.length; at += SIM_DISK_PAGE_BYTES) {
        const page = (offset + at) / SIM_DISK_PAGE_BYTES;
        const value = writeIdOfPageBytes(page, bytes.subarray(at, at + SIM_DISK_PAGE_BYTES));
        if (isLost) lost.push(page);
        else if (value !== 0 || found.has(page)) found.set(page, value);
      }
    }
  });
  for (const page of new Set([...found.keys(), ...taken.contents.keys()]).difference(new Set(lost))) {
    const value = found.get(page) ?? 0;
    const possible = taken.contents.get(page) ?? [0];
    if (!possible.includes(value)) {
      const where = `the snapshot ${name} of ${claim.id}, read on ${node.name}${since ? ` since ${since}` : ''},`;
      sim.fail('lost', `${where} has ${value} in page ${page}, and not ${possible.join(' or ')}`);
    }
    taken.contents.set(page, [value]);
  }
  return lost;
}

/**
 * Returns true if no copy has this snapshot any more. Only a failing disk may cause that, except that backup snapshots
 * are deleted with their copies.
 */
export function isSimSnapshotLost(sim: VolumeProcessSim, { id }: SimVolumeClaim, name: string): boolean {
  const snapshot = sim.record(id)?.snapshots.find((one) => one.id === name);
  const isGone = snapshot === undefined || snapshot.nodes?.length === 0;
  if (isGone && !sim.mayLoseSnapshots && !isBackupSnapshot(name))
    sim.fail('lost', `the snapshot ${name} of ${id} is lost`);
  return isGone;
}
