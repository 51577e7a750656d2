/**
 * The server's side of `kontiki volume repair`. e2fsck may delete what it cannot repair, so the claim first gets a
 * VolumeSnapshot, which users can restore and delete like any other. A repair can take hours, so it runs in the
 * background, and the command repeats its request until it has the result.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { VOLUME_SNAPSHOT_API_GROUP, VOLUME_SNAPSHOTS, type VolumeSnapshot } from '#src/api/snapshots.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { FileSystemRepairResult } from '#src/volumes/records/messages.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';

/** The time for which a snapshot may stay unready. It covers the start of a writer, which has 90 s. */
const SNAPSHOT_MS = 180_000;
const POLL_MS = 250;

/** `snapshot` is the name of the VolumeSnapshot, in the namespace of the claim. */
export type FileSystemRepairState = { snapshot: string } & (
  | { state: 'snapshotting' | 'checking' }
  | ({ state: 'finished' } & FileSystemRepairResult)
  | { state: 'failed'; message: string }
);

export interface VolumeToRepair {
  record: VolumeRecord;
  volume: PersistentVolume | undefined;
  /** The nodes to which the volume is attached. */
  nodes: string[];
}

interface Claim {
  namespace: string;
  name: string;
}

type Ports = { client: Client; clock: Clock; content: Pick<VolumeContentClient, 'requireUnmounted' | 'repair'> };

export class FileSystemRepairs {
  readonly #ports: Ports;
  /** The latest repair of each volume, until a command has fetched its result. */
  readonly #repairs = new Map<string, FileSystemRepairState>();

  constructor(ports: Ports) {
    this.#ports = ports;
  }

  /**
   * Returns the state of the volume's repair, and starts one unless one is running. `snapshot` comes from an earlier
   * answer. If this server does not know that repair, it starts again with the same snapshot.
   * @throws VOLUME_REPAIR, VOLUME_MOUNTED.
   */
  async advance(target: VolumeToRepair, snapshot: string | undefined): Promise<FileSystemRepairState> {
    const { id } = target.record;
    const known = this.#repairs.get(id);
    if (known !== undefined && isRunning(known)) return known;
    this.#repairs.delete(id);
    if (known !== undefined && known.snapshot === snapshot) return known;
    const claim = claimToRepair(target);
    await this.#ports.content.requireUnmounted(id);
    // Another command may have started a repair meanwhile.
    if (!this.#repairs.has(id)) void this.#run(target, claim, snapshot ?? this.#newSnapshotName(claim));
    return this.#repairs.get(id)!;
  }

  async #run({ record: { id }, nodes }: VolumeToRepair, claim: Claim, snapshot: string): Promise<void> {
    try {
      this.#repairs.set(id, { snapshot, state: 'snapshotting' });
      await this.#takeSnapshot(claim, snapshot);
      this.#repairs.set(id, { snapshot, state: 'checking' });
      const result = await this.#ports.content.repair(id, nodes[0]);
      this.#repairs.set(id, { snapshot, state: 'finished', ...result });
    } catch (error) {
      this.#repairs.set(id, { snapshot, state: 'failed', message: errorMessageOf(error) });
    }
  }

  #newSnapshotName(claim: Claim): string {
    const time = new Date(this.#ports.clock.wallMs()).toISOString().slice(0, 19).replaceAll(/\D/g, '');
    return `${claim.name.slice(0, 200).replace(/[.-]+$/, '')}-before-repair-${time}`;
  }

  async #takeSnapshot({ namespace, name: claim }: Claim, name: string): Promise<void> {
    const { client, clock } = this.#ports;
    const wanted: VolumeSnapshot = {
      apiVersion: `${VOLUME_SNAPSHOT_API_GROUP}/v1`,
      kind: 'VolumeSnapshot',
      metadata: { namespace, name },
      spec: { source: { persistentVolumeClaimName: claim } },
    };
    await client.create(VOLUME_SNAPSHOTS, wanted).catch((error: unknown) => {
      if (!isApiError(error, 'AlreadyExists')) throw error;
    });
    for (const untilMs = clock.monotonicMs() + SNAPSHOT_MS; ; await pause(clock, POLL_MS)) {
      const { spec, status } = await client.get<VolumeSnapshot>(VOLUME_SNAPSHOTS, name, { namespace });
      if (spec.source.persistentVolumeClaimName !== claim)
        refuse(`the VolumeSnapshot ${name} belongs to another claim`);
      if (status?.readyToUse === true) return;
      if (clock.monotonicMs() > untilMs)
        refuse(
          `e2fsck was not run, because the VolumeSnapshot ${name} is not ready after ${SNAPSHOT_MS / 1000} s: ${status?.error?.message ?? 'no error is reported'}`,
        );
    }
  }
}

const isRunning = ({ state }: FileSystemRepairState): boolean => state === 'snapshotting' || state === 'checking';

function refuse(why: string): never {
  throw new KontikiError('VOLUME_REPAIR', why, 'never');
}

function claimToRepair({ record, volume, nodes }: VolumeToRepair): Claim {
  const { claimRef, csi, volumeMode } = volume?.spec ?? {};
  if (volume?.status?.phase !== 'Bound' || claimRef?.name === undefined)
    refuse(`${record.id} has no claim, so it can get no VolumeSnapshot: bind a claim to it first`);
  if (volumeMode === 'Block') refuse('the claim has volumeMode Block: check its content from a Pod');
  if (csi?.fsType && csi.fsType !== 'ext4') refuse(`the volume has ${csi.fsType}, and only ext4 can be repaired`);
  if (record.formatted !== true) refuse('the volume has no file system yet, because no Pod has used it');
  // The node of a Pod may take a volume over at any time, so the repair runs on that node, ahead of the mount.
  if (nodes.length > 1) refuse(`Pods on ${nodes.join(' and ')} use the volume: stop them first`);
  return { namespace: claimRef.namespace ?? 'default', name: claimRef.name };
}
