/**
 * The actions of users and administrators on volumes. An action is retried until it succeeds, so it completes once the
 * faults have ended.
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { isBackupSnapshot } from '#src/volumes/record.ts';
import { REPLICATED_TOPOLOGY_KEY, type CsiRequest } from '#src/volumes/process/mounts/csi-calls.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { SimVolumeClaim, type VolumeProcessSim } from './claim.ts';
import { SIM_DISK_PAGE_BYTES } from './files.ts';
import { buildNumberedPages, type PossiblePageValues } from './ledger.ts';
import { PAGES_PER_REGION } from './pod.ts';
import type { VolumeUserAction } from './setup.ts';
import { isSimSnapshotLost, readAndCheckVolumeSnapshot } from './snapshots.ts';

const CLAIMS_MAX = 3;
const SNAPSHOTS_MAX = 4;
/**
 * The smallest volume that CSI creates. Smaller volumes are cheaper to simulate, and are created and grown through the
 * requests behind the CSI calls.
 */
const CSI_BYTES_MIN = 16 * VOLUME_REGION_BYTES;

const rangeOf = (requiredBytes: number): CsiRequest['capacityRange'] => ({ requiredBytes, limitBytes: 0 });

/** Creates a volume, and starts its Pod. */
export async function createSimClaim(sim: VolumeProcessSim, regions = sim.setup.regions): Promise<SimVolumeClaim> {
  const bytes = regions * VOLUME_REGION_BYTES;
  const claim = new SimVolumeClaim(sim, { id: `pvc-${sim.next()}`, isBlock: sim.prng.chance(0.3), bytes });
  const { name: node } = sim.pick(sim.nodes);
  const { copies } = sim.setup;
  // A volume that is created before all processes run gets its other copies later.
  if (sim.prng.chance(0.8)) await sim.sleep(1500);
  const places = [...sim.records.local().places.values()].filter(({ address }) => address !== undefined).length;
  await sim.retry(() =>
    bytes >= CSI_BYTES_MIN
      ? createSimClaimByCsi(sim, claim, {
          accessibilityRequirements: { preferred: [{ segments: { [REPLICATED_TOPOLOGY_KEY]: node } }] },
        })
      : sim.controller.answer('n1', { create: { id: claim.id, bytes, copies, node } }),
  );
  const nodes = sim.record(claim.id)!.copies.map((copy) => copy.node);
  if (sim.isCalm && places === sim.nodes.length) {
    const zones = (all: string[]): number => new Set(all.map((one) => sim.zoneOf(one))).size;
    sim.expectEqual('the first copy', nodes[0], node);
    sim.expectEqual('the number of zones', zones(nodes), Math.min(copies, zones(sim.nodes.map(({ name }) => name))));
  }
  claim.isReady = true;
  claim.wantedOn = sim.prng.chance(0.7) ? node : sim.pick(sim.nodes).name;
  return claim;
}

export async function createSimClaimByCsi(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  more: Partial<CsiRequest>,
): Promise<void> {
  const { volume } = await sim.server().call<{ volume: object }>('Controller/CreateVolume', {
    name: claim.id,
    capacityRange: rangeOf(claim.bytes),
    parameters: { copies: String(sim.setup.copies) },
    volumeCapabilities: [claim.capability],
    ...more,
  });
  const contentSource = more.volumeContentSource;
  sim.expectEqual('the new volume', volume, { volumeId: claim.id, capacityBytes: claim.bytes, contentSource });
}

export async function takeSimClaimSnapshot(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  isBackup = sim.prng.chance(0.4),
): Promise<string> {
  const order = sim.next();
  const name = isBackup ? `backup-${order}` : `snapshot-${order}`;
  const close = claim.ledger.openWindow();
  const { pod } = claim;
  const writeBacks = pod?.writeBacks;
  const take = async (): Promise<boolean> => {
    if (isBackup) await sim.server().inNode(({ content }) => content.snapshot(claim.id, name));
    else await sim.server().call('Controller/CreateSnapshot', { sourceVolumeId: claim.id, name });
    return true;
  };
  const isRecordedAsLost = (): boolean =>
    sim.record(claim.id)?.snapshots.find(({ id }) => id === name)?.nodes?.length === 0;
  await sim.retry(take, () => !isRecordedAsLost());
  const contents = close();
  claim.snapshots.set(name, { contents, order: sim.next() });
  if (sim.isCalm && pod !== undefined && pod === claim.pod)
    sim.expect(pod.writeBacks !== writeBacks, `the snapshot ${name} was taken without a sync`);
  // A repeated call returns the same snapshot.
  if (sim.prng.chance(0.2)) await take().catch((error: unknown) => sim.failed(error));
  return name;
}

/** Does what a backup does with its snapshot: reads the differences from the last one, releases it, and drops that one. */
export async function releaseSimClaimSnapshot(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  name: string,
): Promise<void> {
  const [since] = [...claim.snapshots].find(([, { isReleased }]) => isReleased === true) ?? [];
  const read = (): Promise<number[]> => {
    const hasBase = since !== undefined && !isSimSnapshotLost(sim, claim, since);
    return readAndCheckVolumeSnapshot(sim, { claim, name, node: sim.server(), since: hasBase ? since : undefined });
  };
  if ((await sim.retry(read, () => !isSimSnapshotLost(sim, claim, name))) === undefined) return;
  claim.snapshots.get(name)!.isReleased = true;
  await sim.retry(() => sim.server().inNode(({ content }) => content.release(claim.id, name)));
  if (since !== undefined) await deleteSimClaimSnapshot(sim, claim, since);
}

export async function deleteSimClaimSnapshot(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  name: string,
): Promise<void> {
  claim.snapshots.delete(name);
  await sim.retry<unknown>(() =>
    isBackupSnapshot(name)
      ? sim.server().inNode(({ content }) => content.drop(claim.id, name))
      : sim.server().call('Controller/DeleteSnapshot', { snapshotId: `${claim.id}@${name}` }),
  );
}

export async function deleteSimClaim(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  claim.isDeleting = true;
  claim.wantedOn = undefined;
  while (!claim.isSettled) await sim.sleep(500);
  claim.isReady = false;
  await sim.retry(() => sim.server().call('Controller/DeleteVolume', { volumeId: claim.id }));
  // Snapshots that users took outlive their volume.
  for (const name of [...claim.snapshots.keys()].filter((one) => !isBackupSnapshot(one))) {
    const read = (): Promise<unknown> => readAndCheckVolumeSnapshot(sim, { claim, name, node: sim.server() });
    await sim.retry(read, () => !isSimSnapshotLost(sim, claim, name));
    await deleteSimClaimSnapshot(sim, claim, name);
  }
  sim.expectEqual(`the record of the deleted volume ${claim.id}`, sim.record(claim.id), undefined);
  claim.end();
}

/** Creates a new volume from a snapshot of this volume or from its current content. */
async function clone(sim: VolumeProcessSim, from: SimVolumeClaim): Promise<void> {
  const names = [...from.snapshots.keys()].filter((name) => !isBackupSnapshot(name));
  const name = names.length > 0 && sim.prng.chance(0.6) ? sim.pick(names) : undefined;
  const bytes = Math.max(CSI_BYTES_MIN, from.bytes);
  const claim = new SimVolumeClaim(sim, { id: `pvc-${sim.next()}`, isBlock: from.isBlock, bytes });
  const close = from.ledger.openWindow();
  const volumeContentSource = {
    snapshot: name === undefined ? null : { snapshotId: `${from.id}@${name}` },
    volume: name === undefined ? { volumeId: from.id } : null,
  };
  const isWanted = (): boolean => {
    if (name !== undefined) return !isSimSnapshotLost(sim, from, name);
    return sim.record(from.id)!.snapshots.every(({ id, nodes }) => !id.endsWith(claim.id) || nodes?.length !== 0);
  };
  const isMade = await sim.retry(
    () => sim.impatient(createSimClaimByCsi(sim, claim, { volumeContentSource })).then(() => true),
    isWanted,
  );
  const window = close();
  if (isMade === undefined) return await deleteSimClaim(sim, claim);
  claim.ledger.contents = name === undefined ? window : from.snapshots.get(name)!.contents;
  claim.isReady = true;
  claim.wantedOn = sim.pick(sim.nodes).name;
}

/** Fills a new volume from a backup. An attempt may be interrupted, and the next attempt has different content. */
async function fill(sim: VolumeProcessSim): Promise<void> {
  const regions = Math.min(sim.setup.regions, 4);
  const claim = new SimVolumeClaim(sim, {
    id: `pvc-${sim.next()}`,
    isBlock: true,
    bytes: regions * VOLUME_REGION_BYTES,
  });
  let breaks = sim.prng.chance(0.5);
  await sim.retry(async () => {
    const contents: PossiblePageValues = new Map();
    const isBroken = breaks;
    breaks = false;
    async function* pieces(): AsyncGenerator<VolumeExtent> {
      for (let page = 1 + sim.prng.below(100); page < regions * PAGES_PER_REGION; page += 1 + sim.prng.below(150)) {
        contents.set(page, [sim.next()]);
        yield await Promise.resolve({
          offset: page * SIM_DISK_PAGE_BYTES,
          bytes: buildNumberedPages(page, 1, contents.get(page)![0]!),
        });
      }
      if (isBroken) yield { offset: 1, bytes: Buffer.alloc(SIM_DISK_PAGE_BYTES, 1) };
    }
    const volume = { id: claim.id, bytes: claim.bytes, copies: sim.setup.copies };
    // An attempt whose response was lost may have succeeded.
    if (sim.record(claim.id)?.formatted === true) return;
    try {
      await sim.server().inNode(({ content }) => content.fill(volume, pieces()));
      sim.expect(!isBroken, `${claim.id} has taken a piece that is not aligned`);
    } finally {
      await sim.sleep(sim.isCalm ? 0 : 40_000);
      if (contents.size > 0) claim.ledger.contents = contents;
    }
  });
  claim.isReady = true;
  if (sim.prng.chance(0.7)) claim.wantedOn = sim.pick(sim.nodes).name;
}

export async function growSimClaim(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id } = claim;
  const bytes = claim.bytes + VOLUME_REGION_BYTES;
  await sim.retry(async () => {
    const record = sim.record(id)!;
    if (bytes < CSI_BYTES_MIN)
      return await sim.controller.answer('n1', {
        change: { id, revision: record.revision!, to: { ...record, bytes } },
      });
    return await sim
      .server()
      .call('Controller/ControllerExpandVolume', { volumeId: id, capacityRange: rangeOf(bytes) });
  });
  claim.bytes = bytes;
}

/** Requests that a volume copy be added or removed. If the cluster rejects the request as unsafe, it is not retried. */
export async function requestSimVolumeCopyChange(
  sim: VolumeProcessSim,
  { id }: SimVolumeClaim,
  what: { add: string } | { remove: string },
): Promise<void> {
  await sim.controller.order(id, what).catch((error: unknown) => {
    if (!isKontikiError(error, 'VOLUME_COPIES')) sim.failed(error);
  });
}

export function upgradeRandomSimNode(sim: VolumeProcessSim): void {
  const node = sim.pick(sim.nodes);
  if (node.running === undefined) return;
  node.stop();
  node.release += 1;
  node.start();
}

const snapshotOf = (sim: VolumeProcessSim, { snapshots }: SimVolumeClaim): string | undefined =>
  snapshots.size === 0 ? undefined : sim.pick([...snapshots.keys()]);

/** The actions that change a claim, which must not overlap with each other. */
export const EXCLUSIVE_VOLUME_ACTIONS: readonly VolumeUserAction[] = [
  'snapshot',
  'drop-snapshot',
  'clone',
  'grow',
  'delete',
];

export const VOLUME_ACTION_HANDLERS: Record<
  VolumeUserAction,
  (sim: VolumeProcessSim, claim: SimVolumeClaim) => Promise<void> | void
> = {
  'move-pod': (sim, claim) => void (claim.wantedOn = sim.pick(sim.nodes).name),
  'stop-pod': (_sim, claim) => (claim.wantedOn = undefined),
  'fence-pod'(sim, claim) {
    sim.isCalm = false;
    if (claim.pod !== undefined) claim.pod.isUnstoppable = true;
    claim.wantedOn = sim.pick(sim.nodes.filter(({ name }) => name !== claim.wantedOn)).name;
  },
  burst: (_sim, { pod }) => pod?.burst(),
  async discard(sim, { pod }) {
    const pages = (pod?.device.bytes ?? 0) / SIM_DISK_PAGE_BYTES;
    const first = sim.pick([1, PAGES_PER_REGION]);
    await pod?.write(first, Math.min(pages - first, sim.pick([1, 2]) * PAGES_PER_REGION), 0);
  },
  async snapshot(sim, claim) {
    if (claim.snapshots.size >= SNAPSHOTS_MAX) return;
    const name = await takeSimClaimSnapshot(sim, claim);
    if (isBackupSnapshot(name) && sim.prng.chance(0.8)) await releaseSimClaimSnapshot(sim, claim, name);
  },
  async 'drop-snapshot'(sim, claim) {
    const name = snapshotOf(sim, claim);
    if (name !== undefined) await deleteSimClaimSnapshot(sim, claim, name);
  },
  async 'read-snapshot'(sim, claim) {
    const name = snapshotOf(sim, claim);
    if (name !== undefined)
      await readAndCheckVolumeSnapshot(sim, { claim, name, node: sim.server() }).catch((error: unknown) =>
        sim.failed(error),
      );
  },
  clone: (sim, claim) => (sim.claims.size < CLAIMS_MAX ? clone(sim, claim) : undefined),
  fill: (sim) => (sim.claims.size < CLAIMS_MAX ? fill(sim) : undefined),
  grow: growSimClaim,
  'add-copy': (sim, claim) =>
    requestSimVolumeCopyChange(sim, claim, { add: sim.prng.chance(0.5) ? '' : sim.pick(sim.nodes).name }),
  'remove-copy': (sim, claim) =>
    requestSimVolumeCopyChange(sim, claim, { remove: sim.pick(sim.record(claim.id)!.copies).node }),
  delete: (sim, claim) => (sim.claims.size > 1 ? deleteSimClaim(sim, claim) : undefined),
  upgrade: upgradeRandomSimNode,
};
