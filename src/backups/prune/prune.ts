/**
 * Removes the backups that the retention no longer keeps, and then what only they needed.
 * Read next: retention.ts (which backups stay), collect.ts (their content).
 */
import { assert, errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { type BackupCatalog, BackupCatalogReader, type CatalogedBackup, isCompleteBackup } from '../format/catalog.ts';
import { type BackupCollection, BackupDamage, collectBackupContent, removeEach } from './collect.ts';
import { markedAsDamaged } from '../format/damage.ts';
import { HoldWatcher } from '../format/holds.ts';
import { manifestFolderOf, manifestsAmong, readManifestUnlessDamaged } from '../format/manifest.ts';
import { type OtherServersAtPlace, OtherWriters } from './other-writers.ts';
import { retainedBackups, type RetentionRule } from './retention.ts';
import { type BackupTarget, removeUnlockedFiles } from '../places/target.ts';

const HOUR_MS = 3_600_000;
/**
 * Unneeded content is looked for rarely, because that costs what is stored and not what has changed: hourly, and with more
 * files than this proportionally less often, but at least with each nightly backup.
 */
const COLLECT = { filesPerHour: 5000, hoursMax: 20 };
/** So few files fit on one page of a bucket's listing, and each upload looks for them itself. */
const FEW_FILES = 1000;

export interface PrunedBackups {
  /** What is left. */
  catalog: BackupCatalog;
  damage: BackupDamage;
  /** The number of backups that stay only because of their locks. */
  lockedCount: number;
  /** The first error that kept something from being removed. */
  trouble?: string | undefined;
}

export interface BackupPrunerOptions {
  clusterId: string;
  clock: Pick<Clock, 'monotonicMs'>;
  /** Without it, the content of volumes and images is left alone. */
  snapshotsOf?: BackupCollection['snapshotsOf'];
  /** Is called first. Asks whether another server writes a backup to this place, whose files no manifest names yet. */
  askOthers?: (target: BackupTarget) => Promise<OtherServersAtPlace>;
  /** A lower limit than FEW_FILES, for the simulator. */
  fewFiles?: number | undefined;
}

export class BackupPruner {
  readonly #options: BackupPrunerOptions;
  readonly #catalogs: BackupCatalogReader;
  readonly #holds: HoldWatcher;
  readonly #others: OtherWriters;
  /** The last collection of content. Its time is on the monotonic clock. */
  #collected: { place: string; atMs: number; damage: BackupDamage; fileCount: number } | undefined;

  constructor(options: BackupPrunerOptions) {
    this.#options = options;
    this.#catalogs = new BackupCatalogReader(options.clusterId);
    this.#holds = new HoldWatcher(options.clock);
    this.#others = new OtherWriters(options.clusterId, options.clock);
  }

  /** Makes the next pruning look at all content, as when damage was found or space is short. */
  collectSoon(): void {
    this.#collected = undefined;
  }

  /** How long work that lists all files at the place should pause. */
  get pauseMs(): number {
    const hours = (this.#collected?.fileCount ?? 0) / COLLECT.filesPerHour;
    return Math.min(COLLECT.hoursMax, Math.max(1, Math.floor(hours))) * HOUR_MS;
  }

  /** Returns true if the place has many files, and those of its newest backup were all there not long ago. */
  vouchesFor(place: string): boolean {
    return !this.#isDue(place) && this.#collected!.fileCount > (this.#options.fewFiles ?? FEW_FILES);
  }

  #isDue(place: string): boolean {
    return this.#collected?.place !== place || this.#options.clock.monotonicMs() - this.#collected.atMs >= this.pauseMs;
  }

  /** @throws those of the place, if it cannot be listed. A failure to delete is in the result. */
  async prune(target: BackupTarget, rule: RetentionRule): Promise<PrunedBackups> {
    const { askOthers } = this.#options;
    const last = this.#collected?.place === target.place ? this.#collected : undefined;
    const isCollecting = this.#isDue(target.place);
    if (isCollecting) this.#catalogs.forget();
    const { isActive = false, silent = [] } = (await askOthers?.(target)) ?? {};
    const before = await this.#catalogs.read(target, this.#holds);
    if (rule.newest !== undefined && !before.backups.some(({ time }) => time === rule.newest))
      throw new Error('the listing does not have the new backup');
    const pruned = { catalog: before, damage: last?.damage ?? new BackupDamage(), lockedCount: 0 };
    // The other server prunes when it has finished.
    if (before.backups.length === 0 || isActive) return pruned;
    if (await this.#others.mayBeWriting(target, before, silent)) return pruned;

    const kept = retainedBackups(before, rule);
    const complete = before.backups.filter((backup) => isCompleteBackup(before, backup));
    assert(kept.has(rule.newest ?? [...kept][0] ?? ''), `the retention does not keep the newest backup ${rule.newest}`);
    assert(complete.length === 0 || complete.some(({ time }) => kept.has(time)), 'no complete backup would be left');
    try {
      const old = before.backups.filter(({ time }) => !kept.has(time)).map(({ name }) => name);
      const locked = new Set(await removeUnlockedFiles(target, old));
      const backups = before.backups.filter(({ name, time }) => kept.has(time) || locked.has(name));
      Object.assign(pruned, { catalog: { ...before, backups }, lockedCount: locked.size });
      const beforeDeleting = (): Promise<void> => this.#others.requireNoNewBackup(target, before);
      const run = { backups, newest: rule.newest ?? backups.at(-1)?.time ?? '', beforeDeleting };
      return { ...pruned, ...(isCollecting && (await this.#collect(target, run))) };
    } catch (error) {
      return { ...pruned, trouble: errorMessageOf(error) };
    }
  }

  async #collect(
    target: BackupTarget,
    {
      backups,
      newest,
      beforeDeleting,
    }: { backups: CatalogedBackup[]; newest: string; beforeDeleting: () => Promise<void> },
  ): Promise<Partial<PrunedBackups>> {
    const { clock, clusterId, snapshotsOf } = this.#options;
    if (snapshotsOf === undefined) return {};
    const of = manifestFolderOf({ place: target, clusterId });
    // A restore may have begun since the catalog was read (../format/holds.ts).
    const names = await target.names(of.folder);
    await beforeDeleting();
    const holds = this.#holds.activeAmong(names);
    const held = new Set(holds.map((name) => name.split('.')[0]!));
    const manifests = manifestsAmong(names);
    const kept = backups.map(({ time, manifest }) => ({ time, manifest }));
    for (const time of held.difference(new Set(kept.map((backup) => backup.time)))) {
      const name = manifests.get(time);
      kept.push({ time, manifest: name === undefined ? undefined : await readManifestUnlessDamaged(of, name) });
    }
    const { damage, trouble, fileCount } = await collectBackupContent({
      place: target,
      clusterId,
      kept,
      held,
      snapshotsOf,
      beforeDeleting,
    });
    const marked = markedAsDamaged(names);
    for (const { name, time, manifest } of backups) {
      const isUnreadable = manifest === undefined && manifests.has(time);
      if (isUnreadable) damage.files.add(`${of.folder}/${manifests.get(time)}`);
      if (marked.has(name)) damage.files.add(name);
      if (isUnreadable || marked.has(name)) damage.backups.add(time);
    }
    const needed = new Set([...holds, ...kept.map(({ time }) => manifests.get(time))]);
    const isMarkOfKept = (mark: string): boolean => backups.some(({ name }) => mark.startsWith(name));
    await removeEach(
      of,
      names.filter((name) => !needed.has(name) && !isMarkOfKept(name)),
    );
    // The next backup builds on the newest, so it must look for what that lacks.
    const isSound = trouble === undefined && !damage.backups.has(newest);
    this.#collected = isSound ? { place: target.place, atMs: clock.monotonicMs(), damage, fileCount } : undefined;
    return { damage, trouble };
  }
}
