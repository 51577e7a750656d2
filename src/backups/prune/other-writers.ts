/**
 * Finds the work of other servers at the place itself. A writer that is cut off, or frozen, goes on with its backup while
 * another stands in for it, and neither can ask the other. No manifest names the files of a running backup, so each would
 * delete the other's. But a backup's own file is written before any of its content, and its header names the server.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { backupTimeFromName } from '../format/backup-names.ts';
import { readBackupHeader } from '../format/backup.ts';
import { type BackupCatalog, isCompleteBackup } from '../format/catalog.ts';
import { readOrFindDamage } from '../format/damage.ts';
import { manifestFolderOf } from '../format/manifest.ts';
import type { BackupTarget } from '../places/target.ts';

/** A backup waits five hours for its uploads. After that its server counts as dead, which must not fill the place. */
const RUNNING_MS_MAX = 6 * 3_600_000;

/** What the other servers have answered (../write/place-turns.ts). */
export interface OtherServersAtPlace {
  isActive: boolean;
  /** The nodes without an answer. */
  silent: string[];
}

export class OtherWriters {
  readonly #clusterId: string;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The incomplete backups by name: who wrote each, and when it was first seen while a server was silent. */
  #incomplete = new Map<string, { node: string | undefined; seenMs: number }>();

  constructor(clusterId: string, clock: Pick<Clock, 'monotonicMs'>) {
    this.#clusterId = clusterId;
    this.#clock = clock;
  }

  /** Returns true if one of the silent nodes may still be adding to a backup. */
  async mayBeWriting(target: BackupTarget, catalog: BackupCatalog, silent: readonly string[]): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    const backups = silent.length === 0 ? [] : catalog.backups.filter((backup) => !isCompleteBackup(catalog, backup));
    const incomplete = new Map<string, { node: string | undefined; seenMs: number }>();
    for (const { name } of backups)
      incomplete.set(name, this.#incomplete.get(name) ?? { node: await this.#writerOf(target, name), seenMs: nowMs });
    this.#incomplete = incomplete;
    return incomplete
      .values()
      .some(({ node = '', seenMs }) => silent.includes(node) && nowMs - seenMs < RUNNING_MS_MAX);
  }

  /**
   * Call it between listing files and deleting them. If it passes, the listing has no file of a backup that `catalog` lacks.
   * @throws BACKUP_PLACE_BUSY.
   */
  async requireNoNewBackup(target: BackupTarget, catalog: BackupCatalog): Promise<void> {
    const known = new Set(catalog.backups.map(({ name }) => name));
    const isNew = (name: string): boolean =>
      !known.has(name) && backupTimeFromName(this.#clusterId, name) !== undefined;
    const begun = (await target.list()).find(isNew);
    if (begun !== undefined)
      throw new KontikiError(
        'BACKUP_PLACE_BUSY',
        `another server has begun ${begun}; a later backup deletes the rest`,
        'later',
      );
  }

  async #writerOf(target: BackupTarget, name: string): Promise<string | undefined> {
    const of = manifestFolderOf({ place: target, clusterId: this.#clusterId });
    const reading = await readOrFindDamage(of, async () => await readBackupHeader(await target.open(name)));
    return reading.state === 'read' ? reading.value?.header.node : undefined;
  }
}
