/** The copies of volumes that lie on this node: opened when a record names them, and put aside when none does any more. */
import { readdir, mkdir, rename, rm, stat, statfs, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { FromCopy, ToCopy } from '#src/volumes/replication/core.ts';
import { LocalCopy } from './local-copy.ts';
import { existsSync } from 'node:fs';
import type { CopyHead } from '#src/volumes/replication/copy.ts';
import { CopyFiles } from './copy-files.ts';
import { SCRATCH_VOLUME } from '#src/base/ports/volumes.ts';

/** A copy is put aside when the node has not named its volume for so long. */
const FORGOTTEN_MS = 60_000;
/** How often copies that were put aside are looked at. */
const CLEAN_MS = 10_000;
const EARLY_MAX = 10_000;
/** Each copy takes a step of its check so often: while regions lack checksums, and afterwards. It reads 1 MiB at most. */
const [CHECK_SOON_MS, CHECK_MS] = [250, 5000];

export interface OwnCopiesEvents {
  recordOf(id: string): VolumeRecord | undefined;
  /** False while nobody tells this process about the records. */
  isKnowing(): boolean;
  opened(id: string): void;
  /** What the copies take on the disk. */
  changed(): void;
  log(message: string): void;
}

export class OwnCopies {
  readonly #folder: string;
  readonly #on: OwnCopiesEvents;
  readonly #opening = new Map<string, Promise<LocalCopy>>();
  readonly open = new Map<string, LocalCopy>();
  readonly removed: RemovedCopies;
  /** What the writer of a volume said that is not known here yet. */
  readonly #early = new Map<string, () => void>();
  #node = '';
  #forgetting: NodeJS.Timeout | undefined;
  #cleaning: NodeJS.Timeout | undefined;
  #checking: NodeJS.Timeout | undefined;
  /** Ends when a copy that the records name no more has been put aside. */
  #forgotten: Promise<void> = Promise.resolve();

  /** `folder`: `volumes` in the data directory. */
  constructor(folder: string, on: OwnCopiesEvents) {
    this.#folder = folder;
    this.#on = on;
    this.removed = new RemovedCopies(folder);
  }

  start(): void {
    this.#cleaning = setInterval(() => {
      this.removed.clean(Date.now()).then(
        (hasDeleted) => hasDeleted && this.#on.changed(),
        (error: unknown) => this.#on.log(messageOf(error)),
      );
    }, CLEAN_MS).unref();
    this.#check(CHECK_MS);
  }

  /** Copies take their steps one after the other: at the same time, each would need memory of its own for what it reads. */
  #check(roundMs: number): void {
    const ids = [...this.open.keys()];
    const pauseMs = roundMs / Math.max(1, ids.length);
    let isLacking = false;
    const later = (): void => {
      this.#checking = setTimeout(() => {
        if (this.open.get(ids.pop() ?? '')?.check() === true) isLacking = true;
        if (ids.length > 0) later();
        else this.#check(isLacking ? CHECK_SOON_MS : CHECK_MS);
      }, pauseMs).unref();
    };
    later();
  }

  async close(): Promise<void> {
    clearTimeout(this.#forgetting);
    clearInterval(this.#cleaning);
    clearTimeout(this.#checking);
    for (const copy of this.open.values()) await copy.close();
  }

  /** Also one that is being opened. */
  async of(id: string): Promise<LocalCopy | undefined> {
    return await this.#opening.get(id)?.catch(() => undefined);
  }

  learn(record: VolumeRecord, node: string): void {
    this.#node = node;
    if (record.copies.some((copy) => copy.node === node)) void this.#open(record);
    this.#takeEarly(record.id);
  }

  async #open(record: VolumeRecord): Promise<void> {
    const { id, bytes } = record;
    const known = this.#opening.get(id);
    try {
      const opening = known ?? this.#openFiles(record);
      this.#opening.set(id, opening);
      const copy = await opening;
      await copy.grow(bytes);
      copy.cuts.learn(this.#on.recordOf(id) ?? record);
      if (this.open.has(id)) return;
      this.open.set(id, copy);
      this.#on.opened(id);
      this.#takeEarly(id);
    } catch (error) {
      this.#opening.delete(id);
      this.#on.log(`the copy of ${id} cannot be opened: ${messageOf(error)}`);
    }
  }

  async #openFiles(record: VolumeRecord): Promise<LocalCopy> {
    const { id, bytes } = record;
    await this.#forgotten;
    if (await this.removed.takeBack(record, this.#node))
      this.#on.log(`the copy of ${id} that was put aside is used again`);
    return await LocalCopy.open(join(this.#folder, 'copies', id), bytes, (message) => this.#on.log(message));
  }

  /** The node has named all volumes that concern it. */
  forgetLater(): void {
    clearTimeout(this.#forgetting);
    this.#forgetting = setTimeout(() => void this.#forget(), FORGOTTEN_MS);
    this.#forgetting.unref();
  }

  /** Copies of volumes that are deleted, or have their copies elsewhere. */
  async #forget(): Promise<void> {
    if (!this.#on.isKnowing()) return;
    const folder = join(this.#folder, 'copies');
    for (const id of await readdir(folder).catch(() => [])) {
      if (this.#on.recordOf(id)?.copies.some(({ node }) => node === this.#node) === true) continue;
      const opening = this.of(id);
      this.#opening.delete(id);
      this.open.delete(id);
      // Nobody opens it meanwhile.
      this.#forgotten = (async () => {
        await (await opening)?.close();
        await this.removed.add(id, Date.now());
      })().catch((error: unknown) => this.#on.log(`the copy of ${id} cannot be put aside: ${messageOf(error)}`));
      await this.#forgotten;
      this.#on.changed();
    }
  }

  /** From the writer of a volume, on whatever node. */
  received(from: string, id: string, message: ToCopy, answer: (message: FromCopy) => void): void {
    const record = this.#on.recordOf(id);
    const copy = this.open.get(id);
    // The copy itself refuses older writers.
    const isFromWriter = (newest: VolumeRecord): boolean =>
      message.generation < newest.generation ||
      (message.generation === newest.generation && newest.writer === from) ||
      newest.copies.some(({ node }) => node === from);
    if (record !== undefined && copy !== undefined && isFromWriter(record)) copy.receive(from, message, answer);
    // The record is still on its way here. A writer says hello once for each link.
    else if (message.type === 'hello' && this.#early.size < EARLY_MAX)
      this.#early.set(id, () => this.received(from, id, message, answer));
  }

  #takeEarly(id: string): void {
    const early = this.#early.get(id);
    this.#early.delete(id);
    early?.();
  }
}

const KEPT_MS = 24 * 60 * 60 * 1000;
/** Below this part of the disk, the oldest ones go earlier. */
const FREE_LEAST = 0.1;
/** In the folder of a copy that was made anew since: what was put aside is old. */
const OUTDATED = 'outdated';

/**
 * Copies that the records name no more, in volumes/removed/ID. A cluster that was restored from an older backup does not know the newest
 * volumes: their data must not go before somebody can notice.
 */
export class RemovedCopies {
  readonly #copies: string;
  readonly #removed: string;

  /** `folder`: `volumes` in the data directory. */
  constructor(folder: string) {
    this.#copies = join(folder, 'copies');
    this.#removed = join(folder, 'removed');
  }

  /** The copy must be closed. */
  async add(id: string, nowMs: number): Promise<void> {
    const [from, to] = [join(this.#copies, id), join(this.#removed, id)];
    // One that was never complete is of no use, and must not take the place of another.
    if (id.startsWith(SCRATCH_VOLUME) || (await isIncomplete(from))) {
      await rm(from, { recursive: true, force: true });
      return;
    }
    await mkdir(this.#removed, { recursive: true, mode: 0o700 });
    await rm(to, { recursive: true, force: true });
    await rename(from, to);
    await utimes(to, nowMs / 1000, nowMs / 1000);
  }

  /** Before the copy of this node is opened: its files come back, unless newer ones are there or the volume has gone on without them. */
  async takeBack({ id, generation, copies }: VolumeRecord, node: string): Promise<boolean> {
    const [from, to] = [join(this.#removed, id), join(this.#copies, id)];
    const head = await headOf(from);
    if (head === undefined || !(await isIncomplete(to))) return false;
    // A new writer may have begun already. It counts on this copy while the record calls it whole.
    const isWhole = copies.some((copy) => copy.node === node && copy.state === 'whole');
    if (existsSync(join(from, OUTDATED))) return false;
    if (generation > head.generation && !isWhole) {
      const { mtime } = await stat(from);
      await writeFile(join(from, OUTDATED), '');
      // It still says since when the copy is here.
      await utimes(from, mtime, mtime);
      return false;
    }
    await rm(to, { recursive: true, force: true });
    await mkdir(this.#copies, { recursive: true, mode: 0o700 });
    await rename(from, to);
    return true;
  }

  /** The room that each takes on the disk, which new volumes may have. */
  async usedBytes(): Promise<[id: string, bytes: number][]> {
    const ids = await readdir(this.#removed).catch(() => []);
    return await Promise.all(
      ids.map(async (id): Promise<[string, number]> => {
        const data = await stat(join(this.#removed, id, 'data')).catch(() => undefined);
        return [id, (data?.blocks ?? 0) * 512];
      }),
    );
  }

  /** Deletes what was put aside a day ago, and the oldest ones while the disk is nearly full. True if there was something. */
  async clean(nowMs: number, freePart = (): Promise<number> => freePartOf(this.#removed)): Promise<boolean> {
    const ids = await readdir(this.#removed).catch(() => []);
    const aside = await Promise.all(
      ids.map(async (id) => ({ id, atMs: (await stat(join(this.#removed, id))).mtimeMs })),
    );
    let hasDeleted = false;
    for (const { id, atMs } of aside.toSorted((a, b) => a.atMs - b.atMs)) {
      if (nowMs - atMs < KEPT_MS && (await freePart()) >= FREE_LEAST) continue;
      await rm(join(this.#removed, id), { recursive: true, force: true });
      hasDeleted = true;
    }
    return hasDeleted;
  }
}

async function freePartOf(folder: string): Promise<number> {
  const { bavail, blocks } = await statfs(folder);
  return bavail / blocks;
}

const headOf = async (folder: string): Promise<CopyHead | undefined> =>
  await CopyFiles.headIn<CopyHead>(folder).catch(() => undefined);

/** Nothing is there, or files that were never filled. Damaged ones may still have the data. */
const isIncomplete = async (folder: string): Promise<boolean> =>
  await CopyFiles.headIn<CopyHead>(folder).then(
    (head) => head === undefined || head.even === 0,
    () => false,
  );
