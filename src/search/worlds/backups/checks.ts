/**
 * Checks the invariants of backups (docs/developers/backup-invariants.md) from outside. It restores every backup at a
 * destination as another cluster would, and compares the result with what the volumes and images were.
 */
import { openBackup } from '#src/backups/format/backup.ts';
import { withGroupCheck } from '#src/backups/claim-groups.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { type BackupImageReader, ImageBackups } from '#src/backups/image-backups.ts';
import { findManifest } from '#src/backups/format/manifest.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import { VolumeBackupService } from '#src/backups/volume-backups.ts';
import { backupTimeFromName, formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { assertGuarantee } from '#src/search/modelled.ts';
import { SIM_BACKUP_KEY, type SimBackupCluster, type SimBackupObjects, simImageOf } from './cluster.ts';
import type { SimBackupPlace } from './place.ts';
import { collectPages, COMMIT_PAGE, LOST_PAGE, SIM_PAGE_COMPRESSION, type SimVolumeSnapshot } from './volumes.ts';

export const BACKUP_RULES = {
  exact: 'Exact restore',
  needed: 'Nothing needed is deleted',
  lastStates: 'Last states stay',
  recovery: 'Recovery',
  reported: 'Age is reported',
  moment: 'One moment',
  snapshots: 'Snapshots are bounded',
} as const;

/** A state of a volume that is older than its backup by more than this was taken for an earlier backup. */
const FRESH_MS = 600_000;

/** What a restore gave: a state of a volume, or an image. */
interface Restored {
  state: string;
  takenMs: number;
  isWhole: boolean;
}

interface SeenBackup {
  atMs: number;
  objects: SimBackupObjects;
  /** By the id of the volume, or the digest of the image. */
  restored: Map<string, Restored>;
}

export class SimBackupChecks {
  /** The backups that were at the place at the last check, by name. */
  backups = new Map<string, SeenBackup>();
  readonly #cluster: SimBackupCluster;
  readonly #place: SimBackupPlace;
  readonly #target: BackupTarget;
  readonly #volumes: VolumeBackupService;
  readonly #images: ImageBackups;
  /** The results of restores. Only tampering or a deletion changes them, and the plan of a restore sees a deletion. */
  readonly #results = new Map<string, Restored | undefined>();
  readonly #opened = new Set<string>();
  #seen = { revision: -1, tampered: 0 };
  #pages: Uint32Array = new Uint32Array();
  #archive: Uint8Array = new Uint8Array();

  constructor(cluster: SimBackupCluster, place: SimBackupPlace, crypto: Crypto) {
    this.#cluster = cluster;
    this.#place = place;
    const target = createDirectoryBackupTarget(place.diskOf(), place.name);
    this.#target = { ...target, open: (name) => (this.#opened.add(name), target.open(name)) };
    const common = { clusterId: 'another', crypto, compression: SIM_PAGE_COMPRESSION };
    const fill = async ({ bytes }: { bytes: number }, pieces: never): Promise<void> =>
      void (this.#pages = await collectPages(bytes, pieces));
    const installFrom = async (_image: unknown, archive: AsyncIterable<Uint8Array>): Promise<void> =>
      void (this.#archive = Buffer.concat(await Array.fromAsync(archive)));
    this.#volumes = new VolumeBackupService({ ...common, ports: { crypto }, content: { fill } } as never);
    this.#images = new ImageBackups({ ...common, installer: { installFrom } } as never);
  }

  /** Checks what has changed at the place. `keep` is the number of states of a volume that the retention promises. */
  async checkPlace(keep: number): Promise<void> {
    const { revision, tampered } = this.#place;
    if (revision === this.#seen.revision) return;
    const isTampered = tampered.length > this.#seen.tampered;
    this.#seen = { revision, tampered: tampered.length };
    for (const path of this.#place.foreign)
      assertGuarantee(this.#place.files.has(path), BACKUP_RULES.needed, `somebody else's file ${path} is deleted`);
    if (isTampered) this.#results.clear();
    const before = this.backups;
    this.backups = await this.#restoreAll();
    if (isTampered) return;
    for (const [name, { objects, restored }] of this.backups)
      for (const [id, was] of before.get(name)?.objects === objects ? before.get(name)!.restored : []) {
        const isKept = restored.has(id) && restored.get(id)!.takenMs >= was.takenMs;
        assertGuarantee(
          isKept || this.#wasTampered(id),
          BACKUP_RULES.needed,
          `${name} could restore ${id}, and cannot now`,
        );
      }
    const volumes = this.#cluster.volumes.claimed.map(({ id }) => id);
    for (const id of [...volumes, ...this.#cluster.loadedDigests]) {
      const had = countStates(before, id);
      const has = countStates(this.backups, id);
      const message = `the backups had ${had} states of ${id} and have ${has}, although ${keep} are to be kept`;
      assertGuarantee(has >= Math.min(had, keep) || this.#wasTampered(id), BACKUP_RULES.lastStates, message);
    }
  }

  /** Checks that the backup of this time lacks nothing. Before `isHealed`, damage that nobody has read yet may hide. */
  checkGood(goodAt: string, isHealed = false): void {
    const backup = this.backups.values().find(({ atMs }) => atMs === Date.parse(goodAt));
    if (!isHealed && this.#place.tampered.length > 0) return;
    const rule = isHealed ? BACKUP_RULES.recovery : BACKUP_RULES.exact;
    // The status is written after the pruning, so it may still name a backup that a newer one has replaced.
    assertGuarantee(backup !== undefined || !isHealed, rule, `the good backup of ${goodAt} cannot be opened`);
    for (const id of backup === undefined ? [] : [...backup.objects.volumes, ...backup.objects.images]) {
      const { isWhole = false, takenMs = 0 } = backup!.restored.get(id) ?? {};
      const isFresh = takenMs >= backup!.objects.takenMs - FRESH_MS;
      assertGuarantee(isWhole && isFresh, rule, `the backup of ${goodAt} is called good, and lacks ${id}`);
    }
  }

  /** Checks that the place has `keep` backups of the cluster, and no file that their restores do not read. */
  async checkNothingUnneeded(keep: number): Promise<void> {
    this.#opened.clear();
    this.#results.clear();
    const { size } = await this.#restoreAll();
    assertGuarantee(size === keep, BACKUP_RULES.recovery, `${size} backups are left, although ${keep} are to be kept`);
    const left = [...this.#place.files.keys()].filter(
      (path) => path.includes(this.#cluster.id) && !this.#opened.has(path) && !this.#place.foreign.has(path),
    );
    assertGuarantee(left.length === 0, BACKUP_RULES.recovery, `no backup needs ${left.slice(0, 5).join(', ')}`);
  }

  /** A backup whose own files were damaged may lose what it named, even if some of that would have been readable. */
  #wasTampered(id: string): boolean {
    const folder = this.#cluster.images.has(id) ? '-images/' : `/${id}/`;
    return this.#place.tampered.some((path) => path.includes(folder) || !/-(volumes|blocks|images)\//.test(path));
  }

  async #restoreAll(): Promise<Map<string, SeenBackup>> {
    const backups = new Map<string, SeenBackup>();
    for (const name of await this.#target.list()) {
      const atMs = backupTimeFromName(this.#cluster.id, name);
      if (atMs === undefined) continue;
      const file = await this.#unlessTampered(name, async () => await openBackup(await this.#target.open(name)));
      if (file === undefined) continue;
      const objects = this.#cluster.backedUp[file.header.term]!;
      const restored = new Map<string, Restored>();
      const images = await this.#images.open(this.#backupAt(atMs));
      for (const id of [...objects.volumes, ...objects.images]) {
        const result = await this.#unlessTampered(`${id} of ${name}`, () =>
          this.#cluster.images.has(id) ? this.#restoreImage(images, id) : this.#restoreVolume(atMs, id),
        );
        if (result !== undefined) restored.set(id, result);
      }
      await this.#checkGroups(name, { atMs, objects });
      for (const claim of objects.unrestored) {
        const isComplete = (await findManifest(this.#backupAt(atMs)))?.isComplete === true;
        assertGuarantee(
          !isComplete,
          BACKUP_RULES.exact,
          `${name} is called complete, and a restore had deleted ${claim}`,
        );
      }
      backups.set(name, { atMs, objects, restored });
    }
    return backups;
  }

  /** Checks that a restore gives a Pod both claims with the same commit, or neither, and both if the backup is complete. */
  async #checkGroups(name: string, { atMs, objects }: Pick<SeenBackup, 'atMs' | 'objects'>): Promise<void> {
    const reader = this.#volumes.contents(this.#backupAt(atMs));
    const find = withGroupCheck((id) => reader.find(id), objects.groups);
    const isComplete = objects.groups.length > 0 && (await findManifest(this.#backupAt(atMs)))?.isComplete === true;
    for (const group of objects.groups) {
      const commits: (number | undefined)[] = [];
      for (const id of group) {
        const content = await find(id);
        const isFit = content?.mixture === undefined || !isComplete || this.#place.tampered.length > 0;
        assertGuarantee(isFit, BACKUP_RULES.moment, `${name} is called complete, and ${id} does not fit its group`);
        const isTaken = content !== undefined && (content.damage ?? content.mixture) === undefined;
        commits.push(
          isTaken ? this.#cluster.volumes.all.get(id)!.history.get(content.cutAt)?.pages[COMMIT_PAGE] : undefined,
        );
      }
      const message = `${name} restores ${group.join(' and ')} with the commits ${commits.map(String).join(' and ')}`;
      assertGuarantee(new Set(commits).size === 1, BACKUP_RULES.moment, message);
    }
  }

  async #unlessTampered<T>(what: string, read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await read();
    } catch (error) {
      if (!isKontikiError(error, 'BACKUP_BROKEN') && !isKontikiError(error, 'BACKUP_ABSENT')) throw error;
      assertGuarantee(this.#place.tampered.length > 0, BACKUP_RULES.needed, `${what}: ${errorMessageOf(error)}`);
      return undefined;
    }
  }

  #backupAt(atMs: number): Parameters<ImageBackups['open']>[0] {
    return { place: this.#target, clusterId: this.#cluster.id, time: formatBackupTimestamp(atMs), ...SIM_BACKUP_KEY };
  }

  async #restoreVolume(atMs: number, id: string): Promise<Restored | undefined> {
    const content = await this.#volumes.contents(this.#backupAt(atMs)).find(id);
    if (content === undefined) return undefined;
    const { cutAt, bytes, damage } = content;
    const key = `${id} ${cutAt} ${bytes} ${damage}`;
    if (this.#results.has(key)) return this.#results.get(key);
    this.#results.set(key, undefined);
    const reader = this.#volumes.contents({ ...this.#backupAt(atMs), isPartial: damage !== undefined });
    const loss = await reader.fill(id, { id: 'restored', bytes, copies: 1, shared: false });
    const snapshot = this.#cluster.volumes.all.get(id)!.history.get(cutAt);
    assertGuarantee(
      snapshot !== undefined,
      BACKUP_RULES.exact,
      `${id} is restored as of ${cutAt}, a state it never had`,
    );
    const lost = this.#compare(id, snapshot);
    const isSaid = lost === 0 || (damage !== undefined && loss !== undefined);
    assertGuarantee(isSaid, BACKUP_RULES.exact, `${id} is restored without ${lost} blocks, and nothing says so`);
    const restored = { state: cutAt, takenMs: snapshot.takenMs, isWhole: lost === 0 };
    this.#results.set(key, restored);
    return restored;
  }

  /** Compares the restored pages with a snapshot, and returns how many are reported as lost. */
  #compare(id: string, { pages, record }: SimVolumeSnapshot): number {
    const what = `${id} as of ${record.at}`;
    const restored = this.#pages;
    assertGuarantee(restored.length === pages.length, BACKUP_RULES.exact, `${what} is restored with another size`);
    const { everLost } = this.#cluster.volumes.all.get(id)!;
    let lost = 0;
    for (let page = 0; page < pages.length; page += 1) {
      if (restored[page] === pages[page]) continue;
      assertGuarantee(restored[page] === LOST_PAGE, BACKUP_RULES.exact, `page ${page} of ${what} has other bytes`);
      assertGuarantee(
        everLost.has(page) || this.#wasTampered(id),
        BACKUP_RULES.needed,
        `page ${page} of ${what} is gone`,
      );
      lost += 1;
    }
    return lost;
  }

  async #restoreImage(reader: BackupImageReader, digest: string): Promise<Restored | undefined> {
    if (!reader.digests.has(digest)) return undefined;
    await reader.install(simImageOf(digest));
    const isSame = Buffer.compare(this.#archive, this.#cluster.images.get(digest)!.archive) === 0;
    assertGuarantee(isSame, BACKUP_RULES.exact, `the image ${digest} is restored with other bytes`);
    return { state: digest, takenMs: Infinity, isWhole: true };
  }
}

function countStates(backups: ReadonlyMap<string, SeenBackup>, id: string): number {
  const all = [...backups.values()].flatMap(({ restored }) => restored.get(id) ?? []);
  return new Set(all.filter(({ isWhole }) => isWhole).map(({ state }) => state)).size;
}
