/**
 * The rollback faults of a simulated volume, which bring back old data. Images of all disks are taken now and then, and
 * a fault restores one. The copies must always end up equal. Acknowledged writes may be lost only if no in-sync copy
 * that has them is left.
 */
import { RecurringAction } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import type { VolumeConsistencyChecker } from './checker.ts';
import type { SimVolumeCopyDisk, VolumeCopyDiskImage } from './disk.ts';
import type { SimVolume } from './world.ts';

/**
 * The kinds of rollback. `rolled-back` models a snapshot of a virtual machine's disk, or an old disk that is put back.
 * With memory, it also models a clone that replaces the original. Images stay usable, so a disk may also return to an
 * abandoned history.
 */
export const VOLUME_ROLLBACK_KINDS = [
  'rolled-back',
  'rolled-back-with-memory',
  'folder-restored',
  'all-rolled-back',
] as const;
type RollBack = (typeof VOLUME_ROLLBACK_KINDS)[number];

const IMAGE_EVERY_MS = 1500;
const IMAGES_MAX = 24;

export class VolumeRollbackFaults {
  readonly #sim: SimVolume;
  readonly #prng: Prng;
  readonly #checker: VolumeConsistencyChecker;
  readonly #rounds: RecurringAction;
  /** The disk images of each node, oldest first. */
  readonly #images = new Map<string, VolumeCopyDiskImage[]>();
  #hasLostWrites = false;

  constructor(sim: SimVolume, prng: Prng, checker: VolumeConsistencyChecker) {
    this.#sim = sim;
    this.#prng = prng;
    this.#checker = checker;
    sim.writing = (name) => this.#checkOverwrite(name);
    this.#rounds = new RecurringAction(
      sim.world,
      () => prng.below(2 * IMAGE_EVERY_MS),
      () => this.#takeImages(),
    );
  }

  start(): void {
    this.#rounds.start();
  }

  stop(): void {
    this.#rounds.stop();
  }

  #takeImages(): void {
    for (const { name, disk } of this.#sim.nodes.values()) {
      // Missing files are a separate fault with its own limits (`isSpare`).
      if ((disk.stored?.head.syncedMark ?? 0) === 0) continue;
      const images = this.#images.get(name) ?? [];
      this.#images.set(name, images);
      if (images.push(disk.image()) > IMAGES_MAX) images.splice(this.#prng.below(IMAGES_MAX), 1);
    }
  }

  /** Begins a rollback and returns a function that restarts the machines. */
  begin(kind: RollBack, node: string): () => void {
    const sim = this.#sim;
    const names = kind === 'all-rolled-back' ? [...sim.nodes.keys()] : [node];
    for (const name of names) {
      const images = this.#images.get(name);
      if (images === undefined) continue;
      const pick = (): VolumeCopyDiskImage => images.at(this.#prng.chance(0.4) ? -1 : this.#prng.below(images.length))!;
      const { disk } = sim.nodes.get(name)!;
      sim.stop(name, 'process');
      if (kind === 'folder-restored') disk.restoreFolder({ data: pick(), metadata: pick() });
      else disk.restore(pick());
      if (kind === 'rolled-back' || kind === 'all-rolled-back') disk.cutPower();
    }
    return () => {
      for (const name of names) sim.start(name);
      // A node compares its copy with the record when it starts, and the copy may be one to set aside again.
      this.setCopiesAside();
    };
  }

  /**
   * Simulates the nodes, which set a volume copy aside when the volume record says so
   * (src/volumes/process/copies/own-copies.ts).
   */
  setCopiesAside(): void {
    const sim = this.#sim;
    this.check();
    for (const { node, setAsideAt, continuedFrom } of sim.record.copies) {
      const { disk, process } = sim.nodes.get(node)!;
      if (setAsideAt === undefined || disk.stored?.head.syncedMark !== setAsideAt) continue;
      // A volume that was never used may start over from an empty copy. Its earlier copies then look newer than it.
      if (!this.#hasLostWrites && continuedFrom !== 0)
        sim.report({ kind: 'diverged', message: `the copy on ${node} is set aside, but the volume has lost no write` });
      sim.stop(node, 'process');
      disk.clear();
      if (process !== undefined) sim.start(node);
    }
  }

  /** Checks that a copy with writes that the volume has lost is not overwritten. */
  #checkOverwrite(name: string): void {
    const { record, nodes } = this.#sim;
    const { continuedFrom = Infinity } = record.copies.find(({ node }) => node === name) ?? {};
    const { generation = 0, floor = 0 } = nodes.get(name)!.disk.stored?.head ?? {};
    if (generation === record.generation && floor > continuedFrom)
      this.#sim.report({ kind: 'lost', message: `the copy on ${name} is newer than the volume, and is overwritten` });
  }

  /** Checks the rollback invariants. Call it whenever a disk or the volume record has changed. */
  check(): void {
    const { record, nodes } = this.#sim;
    const inSync = record.copies.flatMap(({ node, state }) => (state === 'whole' ? [nodes.get(node)!.disk] : []));
    const rolledBack = inSync.filter(({ isRolledBack }) => isRolledBack);
    const syncedMarkOf = ({ stored }: SimVolumeCopyDisk): number => stored?.head.syncedMark ?? 0;
    // Between two in-sync marks, only the file `progress` shows which volume copy is newer, and a power cut may revert
    // that file.
    const isUndecided = (disk: SimVolumeCopyDisk): boolean =>
      disk.progress?.bootId !== String(disk.bootId) &&
      rolledBack.some((other) => syncedMarkOf(other) >= syncedMarkOf(disk));
    const isNoSource = (disk: SimVolumeCopyDisk): boolean =>
      disk.isRolledBack || syncedMarkOf(disk) === 0 || isUndecided(disk);
    if (rolledBack.length === 0 || !inSync.every(isNoSource)) return;
    this.#hasLostWrites = true;
    this.#checker.rolledBack(record.generation);
  }
}
