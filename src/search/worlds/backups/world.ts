/**
 * A simulation of months of a cluster's backups (`--world backups`). Users change volumes, images and settings and
 * restore, while the backup destination, the nodes, their clocks and the volumes fail. After each step every backup is
 * restored and compared.
 * Read next: checks.ts (the invariants), cluster.ts (what is real and what is a model), place.ts, bucket.ts.
 */
import { findLatestBackups } from '#src/backups/restore/choose-backup.ts';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { withBackupHold } from '#src/backups/format/holds.ts';
import { BACKUP_NOW_RPC, type BackupSettings } from '#src/backups/settings.ts';
import { formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { booleanValidator, enumValidator, integerRangeValidator, optionalValidator } from '#src/base/validators.ts';
import { assertGuarantee, createModelBasedWorld, modelBasedCaseSchema, pickWithPrng } from '#src/search/modelled.ts';
import type { ModelBasedTestSetup, ModelBasedTestStep, ModelTestedComponent } from '#src/search/modelled.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { SIM_BUCKET_LOCK_MS, SimBucket } from './bucket.ts';
import { BACKUP_RULES, SimBackupChecks } from './checks.ts';
import { SIM_BACKUP_KEY, SIM_BACKUP_SERVERS, SimBackupCluster, type SimBackupSurroundings } from './cluster.ts';
import { SIM_PLACE_KINDS, SimBackupPlace, type SimPlaceKind } from './place.ts';
import { LOST_PAGE, type SimBackedUpVolume, SimBackedUpVolumes } from './volumes.ts';

const WEIGHTS = {
  wait: 48,
  'begin-backup': 16,
  write: 24,
  create: 4,
  'create-pod': 6,
  'unreadable-volume': 4,
  grow: 2,
  delete: 4,
  restore: 6,
  'load-image': 4,
  'remove-image': 2,
  schedule: 2,
  retention: 2,
  move: 1,
  drill: 1,
  full: 2,
  slow: 4,
  away: 2,
  unmount: 3,
  'read-only': 2,
  'foreign-file': 4,
  scatter: 4,
  'lose-file': 2,
  'change-byte': 4,
  elect: 4,
  crash: 4,
  'clock-jump': 2,
  'lose-block': 4,
  'lose-snapshot': 1,
  'roll-back': 4,
  'volume-away': 4,
  'image-away': 2,
  mend: 6,
};
type Kind = keyof typeof WEIGHTS;

interface BackupSizes {
  place: SimPlaceKind;
  /** True if the first volume needs several packs. */
  isLarge: boolean;
  hasEarlierVolumeProcess: boolean;
  /** A lower limit on a volume's snapshots than the shipped one, so that a short outage reaches it. */
  snapshotsMax?: number;
  /** Likewise for the size of a range, its packs, and the files that each upload still lists. */
  hasSmallRanges?: boolean;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const DAILY = { schedule: '0 3 * * *', everyMs: DAY_MS };
const SCHEDULES = [
  DAILY,
  DAILY,
  { schedule: '*/5 * * * *', everyMs: 5 * MINUTE_MS },
  { schedule: '0 */6 * * *', everyMs: 6 * HOUR_MS },
  { schedule: '0 3 * * 0', everyMs: 7 * DAY_MS },
];
const RETENTIONS: Partial<BackupSettings>[] = [
  { keep: 1 },
  { keep: 2 },
  { keep: 3 },
  { keep: 3 },
  {},
  { keepDays: 2, keep: 8 },
  { keep: 2, keepDaily: 4 },
];
const POLLS_PER_BACKUP = 4;
const PAGES = { small: 48, large: 4200 };
const CLAIMS_MAX = 3;
/** The last uploaded one, one that can resume, and on each server those of an attempt, an upload and the next upload. */
const OWNED_SNAPSHOTS_MAX = 2 + 3 * SIM_BACKUP_SERVERS.length;
const SCALED_LIMITS = { rangePages: 1024, packsPerRange: 3, fewFiles: 0 };
const SCALED_SNAPSHOTS_MAX = OWNED_SNAPSHOTS_MAX + 1;

export const BACKUPS_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, {
  place: enumValidator(SIM_PLACE_KINDS),
  isLarge: booleanValidator,
  hasEarlierVolumeProcess: booleanValidator,
  hasSmallRanges: optionalValidator(booleanValidator),
  snapshotsMax: optionalValidator(integerRangeValidator(1)),
});

export const createBackupsSimWorld = (
  createHost: () => SimHost & { close(): void },
): SearchableSimWorld<ModelBasedTestSetup<BackupSizes>, ModelBasedTestStep<Kind>> =>
  createModelBasedWorld<Kind, BackupSizes>({
    name: 'backups',
    marks: [],
    weights: WEIGHTS,
    stepsPerWalk: 40,
    drawSizes: (prng) => ({
      place: prng.chance(0.4) ? 'folder' : pickWithPrng(SIM_PLACE_KINDS, prng),
      isLarge: prng.chance(0.2),
      hasEarlierVolumeProcess: prng.chance(0.2),
      ...(prng.chance(0.5) && { snapshotsMax: SCALED_SNAPSHOTS_MAX }),
      ...(prng.chance(0.5) && { hasSmallRanges: true }),
    }),
    describe: ({ place, isLarge, hasEarlierVolumeProcess }) =>
      `3 servers; place: ${place}; ${isLarge ? 'a volume of several packs' : 'small volumes'}` +
      (hasEarlierVolumeProcess ? '; volume processes of an earlier release' : ''),
    open: (setup) => new BackupLife(setup, createHost()),
  });

class BackupLife extends SynchronousSimRunner implements ModelTestedComponent<Kind> {
  readonly world = createSimWorld();
  readonly close: () => void;
  readonly #around: SimBackupSurroundings;
  readonly #places = new Map<string, { place: SimBackupPlace; bucket: SimBucket; checks: SimBackupChecks }>();
  readonly #cluster: SimBackupCluster;
  #place: SimBackupPlace;
  #schedule: (typeof SCHEDULES)[number];
  #retention: Partial<BackupSettings>;
  /** The fewest states of a volume that any settings have promised. A backup in progress follows the earlier ones. */
  #statesKept = Infinity;
  /** When the settings, the leader or a clock last changed. */
  #changedMs = 0;
  /** Rises with each fault that may rightly fail a restore. */
  #disturbances = 0;
  #drills = 0;
  #hasJumped = false;
  /** From then on no fault begins, so a restore that still runs is not interrupted. */
  #isHealing = false;
  /** The volumes whose marks may be wrong. They lose no block, since a region with a lost block has no digest. */
  readonly #misled = new Set<SimBackedUpVolume>();
  readonly #isComparedWhole: (volume: SimBackedUpVolume) => boolean;

  constructor(setup: ModelBasedTestSetup<BackupSizes>, host: SimHost & { close(): void }) {
    super(host);
    this.close = () => host.close();
    const prng = createPrng(setup.seed);
    const simulated = createSimCrypto({ clock: this.world.clock(), prng: prng.fork('crypto') });
    const sha256 = (bytes: Uint8Array): Uint8Array => {
      const hash = host.sha256?.();
      hash?.update(bytes);
      return hash?.digest() ?? simulated.sha256(bytes);
    };
    const limits = setup.hasSmallRanges === true ? SCALED_LIMITS : undefined;
    this.#around = { world: this.world, prng, limits, crypto: { ...simulated, sha256 }, places: this.#places };
    this.#isComparedWhole = ({ pages, everLost }) =>
      !setup.hasEarlierVolumeProcess && everLost.size === 0 && pages.length <= (limits?.rangePages ?? Infinity);
    const volumes = new SimBackedUpVolumes(() => this.world.nowMs(), setup.hasEarlierVolumeProcess, setup.snapshotsMax);
    this.#cluster = new SimBackupCluster('c0ffee00', volumes, this.#around);
    this.#place = this.#addPlace(setup.place);
    this.#schedule = pickWithPrng(SCHEDULES, prng);
    this.#retention = pickWithPrng(RETENTIONS, prng);
    this.#create(prng, setup.isLarge ? PAGES.large : PAGES.small);
    this.#applySettings();
    for (const name of SIM_BACKUP_SERVERS) this.#cluster.start(name);
  }

  protected check(): void {
    // The checks restore every backup, which is too much for each event. They follow each step.
  }

  async perform(kind: Kind | 'heal', prng: Prng): Promise<string> {
    const outcome = kind === 'heal' ? await this.#heal() : await this.#act(kind, prng);
    await this.#checkAll();
    const { goodAt = 'none', error, missing, gone } = this.#cluster.status;
    const now = new Date(this.world.epochMs + this.world.nowMs()).toISOString();
    const trouble = error ?? missing ?? gone;
    return `${outcome} | at ${now}: ${this.#checks.backups.size} backups, good ${goodAt}${trouble ? `; ${trouble}` : ''}`;
  }

  get #checks(): SimBackupChecks {
    return this.#places.get(this.#place.name)!.checks;
  }

  async #act(kind: Kind, prng: Prng): Promise<string> {
    const cluster = this.#cluster;
    const { volumes } = cluster;
    const place = this.#place;
    const node = pickWithPrng(SIM_BACKUP_SERVERS, prng);
    const onVolume = (act: (volume: SimBackedUpVolume) => unknown) => (): string => {
      if (volumes.claimed.length === 0) return 'no volume';
      const volume = pickWithPrng(volumes.claimed, prng);
      act(volume);
      return volume.id;
    };
    const onImage = (change: object) => (): string => {
      const [digest] = cluster.loadedDigests;
      Object.assign(cluster.images.get(digest ?? '') ?? {}, change);
      return digest ?? 'no image';
    };
    const fault = (act: () => unknown) => (): string => {
      this.#disturbances += 1;
      return JSON.stringify(act()) ?? node;
    };
    const change = (act: () => unknown) => (): string => (act(), this.#applySettings());
    const steps: Record<Kind, () => string | Promise<string>> = {
      wait: () => this.#live(pickWithPrng([1, 1, 2, 4, 6], prng), prng),
      'begin-backup': () => this.#beginBackup(prng),
      write: onVolume((volume) => this.#write(volume, prng)),
      create: () => (volumes.claimed.length < CLAIMS_MAX ? this.#create(prng, PAGES.small) : 'enough claims'),
      'create-pod': () => this.#createPod(prng),
      'unreadable-volume': onVolume((volume) => (volume.isUnreadable = true)),
      grow: onVolume((volume) => (volume.pages = Uint32Array.of(...volume.pages, ...new Uint32Array(16)))),
      delete: onVolume((volume) => (volume.claim = undefined)),
      restore: () => this.#beginRestore(node, prng),
      'load-image': () => this.#loadImage(prng),
      'remove-image': onImage({ isLoaded: false }),
      schedule: change(() => (this.#schedule = pickWithPrng(SCHEDULES, prng))),
      retention: change(() => (this.#retention = pickWithPrng(RETENTIONS, prng))),
      move: change(() => (this.#place = this.#otherPlace(prng))),
      drill: () => this.#drill(),
      full: fault(() => (place.capacityBytes = Math.floor(place.usedBytes * pickWithPrng([0.9, 1, 1.3], prng)))),
      slow: () => `${(place.packMs = pickWithPrng([10 * MINUTE_MS, 4 * HOUR_MS, 14 * HOUR_MS], prng))} ms a pack`,
      away: fault(() => (place.isAway = true)),
      unmount: (): Promise<string> => this.#unmountForAWhile(prng),
      'read-only': fault(() => (place.isReadOnly = true)),
      'foreign-file': () => place.addForeignFile(prng),
      scatter: onVolume((volume) => this.#scatter(volume, prng)),
      'lose-file': fault(() => place.tamper('lose', prng) ?? 'no file'),
      'change-byte': fault(() => place.tamper('change', prng) ?? 'no file'),
      elect: () => this.#elect(node),
      crash: fault(() => this.#crash(node, prng)),
      'clock-jump': () => this.#jumpClocks(prng.chance(0.5) ? [node] : SIM_BACKUP_SERVERS, prng),
      'lose-block': onVolume(
        (volume) => this.#misled.has(volume) || volumes.lose(volume, prng.below(volume.pages.length)),
      ),
      'lose-snapshot': onVolume(({ snapshots }) => snapshots.forEach(({ record }) => (record.nodes = []))),
      'roll-back': onVolume((volume) => this.#rollBack(volume, prng)),
      'volume-away': onVolume((volume) => (volume.isAway = true)),
      'image-away': onImage({ isAway: true }),
      mend: () => this.#mend(),
    };
    return await steps[kind]();
  }

  // ── users ───────────────────────────────────────────────────────────────────────────────────

  #addPlace(kind: SimPlaceKind): SimBackupPlace {
    const place = new SimBackupPlace(`place-${this.#places.size}`, kind);
    const bucket = new SimBucket(place, () => this.world.epochMs + this.world.nowMs());
    const checks = new SimBackupChecks(this.#cluster, place, this.#around.crypto);
    this.#places.set(place.name, { place, bucket, checks });
    return place;
  }

  #otherPlace(prng: Prng): SimBackupPlace {
    const other = this.#places.values().find(({ place }) => place !== this.#place);
    return other?.place ?? this.#addPlace(pickWithPrng(SIM_PLACE_KINDS, prng));
  }

  #applySettings(): string {
    const { schedule, everyMs } = this.#schedule;
    const { keep = 14, keepDays } = this.#retention;
    this.#statesKept = Math.min(this.#statesKept, keepDays === undefined ? keep : 1);
    this.#cluster.pollMs = Math.min(everyMs, DAY_MS) / POLLS_PER_BACKUP;
    this.#cluster.setSchedule(this.#place, { schedule, ...this.#retention });
    this.#changedMs = this.world.nowMs();
    return JSON.stringify({ place: this.#place.kind, schedule, ...this.#retention });
  }

  #create(prng: Prng, pages: number): string {
    const { volumes } = this.#cluster;
    const volume = volumes.create(pickWithPrng(SIM_BACKUP_SERVERS, prng), new Uint32Array(pages));
    for (let page = 0; page < pages - 8; page += 1) volumes.write(volume, page);
    return volume.id;
  }

  /** Starts a Pod with a new claim for its log. Its data is on a claim that no Pod has yet, or on a new one too. */
  #createPod(prng: Prng): string {
    const { volumes } = this.#cluster;
    if (volumes.claimed.length > CLAIMS_MAX) return 'enough claims';
    const free = volumes.claimed.find(({ id }) => !volumes.groups.flat().includes(id));
    const data = free ?? volumes.all.get(this.#create(prng, PAGES.small))!;
    const log = volumes.all.get(this.#create(prng, PAGES.small))!;
    volumes.startPod(log, data);
    return `${log.id} and ${data.id}`;
  }

  #write(volume: SimBackedUpVolume, prng: Prng): void {
    const { length } = volume.pages;
    const from = prng.below(length);
    const count = prng.chance(0.1) ? length * 0.8 : 1 + prng.below(12);
    for (let at = 0; at < count; at += 1) this.#cluster.volumes.write(volume, (from + at) % length, prng.chance(0.02));
  }

  /** Writes every other page, and may empty the pages between them. */
  #scatter(volume: SimBackedUpVolume, prng: Prng): void {
    const empties = prng.chance(0.5);
    for (let page = 0; page < volume.pages.length; page += 1)
      if (page % 2 === 0 || empties) this.#cluster.volumes.write(volume, page, page % 2 === 1);
  }

  #loadImage(prng: Prng): string {
    const { images, loadedDigests } = this.#cluster;
    if (loadedDigests.length >= 2) images.get(loadedDigests[0]!)!.isLoaded = false;
    images.set(`image-${images.size}`, { archive: prng.bytes(200), isLoaded: true, isAway: false });
    return `image-${images.size - 1}`;
  }

  /** Lets the time of some scheduled backups pass, with writes between them. */
  async #live(backups: number, prng: Prng): Promise<string> {
    for (let count = 0; count < backups; count += 1) {
      for (const volume of this.#cluster.volumes.claimed) if (prng.chance(0.7)) this.#write(volume, prng);
      await this.#rest(this.#schedule.everyMs);
    }
    return `the time of ${backups} backups`;
  }

  /** Asks for a backup, and returns in its middle, so that the next steps meet it there. */
  async #beginBackup(prng: Prng): Promise<string> {
    const { servers, leader = '' } = this.#cluster;
    const calls = prng.below(pickWithPrng([8, 30, 60], prng));
    const until = this.#place.calls + calls;
    void servers
      .get(leader)
      ?.handlers.get(BACKUP_NOW_RPC)?.(leader, null)
      .catch(() => undefined);
    await this.until(() => this.#place.calls > until, MINUTE_MS);
    return `up to its call ${calls} at the place`;
  }

  /**
   * Begins the restore of a claim from the oldest backup that has it. The claim then gets the new volume, unless the restore is
   * interrupted after deleting it; `mend` repeats such a restore.
   */
  async #beginRestore(node: string, prng: Prng): Promise<string> {
    const cluster = this.#cluster;
    const server = cluster.servers.get(node);
    const { name, kind, isAway, isReadOnly, capacityBytes, tampered, files } = this.#place;
    const [[file = '', backup] = []] = this.#checks.backups;
    const ids = backup?.objects.volumes.filter((id) => backup.restored.get(id)?.isWhole) ?? [];
    if (server === undefined || backup === undefined || ids.length === 0) return 'nothing to restore';
    const old = cluster.volumes.all.get(pickWithPrng(ids, prng))!;
    const s3 = { endpoint: 'https://s3', bucket: name, prefix: '', region: 'r' };
    const place = server.openPlace(kind === 'folder' ? { directory: `/${name}` } : { s3, id: 'id', secret: 'key' });
    const stored = { place, clusterId: cluster.id, time: formatBackupTimestamp(backup.atMs), ...SIM_BACKUP_KEY };
    const disturbances = this.#disturbances;
    const mayFail = (): boolean =>
      isAway || isReadOnly || capacityBytes < Infinity || tampered.length > 0 || disturbances !== this.#disturbances;
    let hasBegun = false;
    const restore = async (): Promise<void> => {
      hasBegun = files.has(file);
      const reader = server.volumes.contents(stored);
      const { cutAt = '', bytes = 0 } = (await reader.find(old.id)) ?? {};
      const id = `pvc-restored-${prng.uint32()}`;
      await reader.fill(old.id, { id, bytes, copies: 2, shared: false });
      const pages = cluster.filled.get(id)!;
      if (pages.includes(LOST_PAGE) || String(pages) !== String(old.history.get(cutAt)?.pages))
        this.report({ kind: 'answer', message: `${old.id} of ${file} was restored with other bytes` });
      if (old.claim !== undefined && !this.#isHealing && prng.fork('interruption').chance(0.5))
        cluster.volumes.unrestored.push({ id, claim: old.claim, writer: node, pages });
      else if (old.claim !== undefined || cluster.volumes.claimed.length < CLAIMS_MAX)
        cluster.volumes.create(node, pages, old.claim);
      old.claim = undefined;
    };
    void withBackupHold(
      stored,
      { clock: server.clock, id: String(prng.uint32()), say: () => undefined },
      restore,
    ).catch((error: unknown) => {
      if (hasBegun && !mayFail())
        this.report({ kind: 'answer', message: `the running restore of ${file} fails: ${errorMessageOf(error)}` });
    });
    await this.#rest(prng.below(1000));
    return `${old.id} of ${file}, on ${node}`;
  }

  /** A cluster that was restored as a drill has the same key and settings, and so writes to the same place. */
  async #drill(): Promise<string> {
    const place = this.#place;
    const id = `d1a1100${(this.#drills += 1) % 10}`;
    const drill = new SimBackupCluster(id, new SimBackedUpVolumes(() => this.world.nowMs(), false), this.#around);
    drill.setSchedule(place, { schedule: DAILY.schedule, keep: 1 });
    drill.start('a');
    await this.#rest(MINUTE_MS);
    drill.crash('a');
    await this.#checkAll();
    if (drill.status.goodAt === undefined || this.#checks.backups.size === 0 || place.tampered.length > 0) return id;
    const target = createDirectoryBackupTarget(place.diskOf(), place.name);
    const asks = await findLatestBackups(target, { keys: [SIM_BACKUP_KEY.clusterKey], nowMs: Infinity }).then(
      () => false,
      (error: unknown) => isKontikiError(error, 'RESTORE_UNCLEAR'),
    );
    assertGuarantee(asks, BACKUP_RULES.exact, 'two clusters have written to the place, and a restore does not ask');
    return id;
  }

  // ── faults ──────────────────────────────────────────────────────────────────────────────────

  /** The first backup goes wherever the path leads, so only a folder that has had one is unmounted. */
  async #unmountForAWhile(prng: Prng): Promise<string> {
    const place = this.#place;
    if (place.kind !== 'folder' || this.#places.size > 1 || this.#cluster.status.writtenAt === undefined)
      return 'no known share';
    this.#disturbances += 1;
    const mountPoint = (place.mountPoint = new SimBackupPlace(place.name, 'folder'));
    await this.#live(2, prng);
    place.mountPoint = undefined;
    // A restore that is under way renews its hold.
    const written = [...mountPoint.files.keys()].filter((path) => !path.includes('.hold'));
    assertGuarantee(written.length === 0, BACKUP_RULES.needed, `${written.join()} went below the mount point`);
    return 'for the time of 2 backups';
  }

  #elect(node: string): string {
    this.#cluster.start(node);
    this.#cluster.elect(node);
    this.#changedMs = this.world.nowMs();
    return node;
  }

  #crash(node: string, prng: Prng): string {
    const cluster = this.#cluster;
    cluster.crash(node);
    if (prng.chance(0.6) || cluster.servers.size < 2) cluster.start(node);
    for (const volume of cluster.volumes.claimed)
      if (volume.writer === node && prng.chance(0.7)) volume.writer = pickWithPrng([...cluster.servers.keys()], prng);
    this.#changedMs = this.world.nowMs();
    return cluster.servers.has(node) ? `${node} restarts` : `${node} stays away`;
  }

  /** Only a volume with digests of one range can be rolled back unnoticed, since others are compared in turn. */
  #rollBack(volume: SimBackedUpVolume, prng: Prng): void {
    const states = [...volume.history.values()];
    const isUnnoticed = prng.chance(0.5) && this.#isComparedWhole(volume);
    if (isUnnoticed) this.#misled.add(volume);
    if (states.length > 0) this.#cluster.volumes.rollBack(volume, pickWithPrng(states, prng), isUnnoticed);
  }

  #jumpClocks(nodes: readonly string[], prng: Prng): string {
    const aheadMs =
      pickWithPrng([-20 * DAY_MS, -DAY_MS, -HOUR_MS, HOUR_MS, DAY_MS, 20 * DAY_MS], prng) + prng.below(500);
    for (const node of nodes) this.#cluster.setClockAhead(node, aheadMs);
    this.#hasJumped = true;
    return `${nodes.join(', ')} by ${Math.round(aheadMs / HOUR_MS)} h`;
  }

  /** Ends all faults. Lost blocks are overwritten, as the manual says; damaged files at the place stay. */
  #mend(): string {
    const cluster = this.#cluster;
    for (const { place } of this.#places.values())
      Object.assign(place, { capacityBytes: Infinity, isAway: false, isReadOnly: false, packMs: 0 });
    for (const node of SIM_BACKUP_SERVERS) {
      cluster.setClockAhead(node, 0);
      cluster.start(node);
    }
    for (const { id, writer, pages, claim } of cluster.volumes.unrestored.splice(0))
      cluster.volumes.create(writer, pages, claim, id);
    for (const volume of cluster.volumes.claimed) {
      volume.isAway = volume.isUnreadable = false;
      for (const page of volume.lost) cluster.volumes.write(volume, page);
    }
    for (const image of cluster.images.values()) image.isAway = false;
    this.#changedMs = this.world.nowMs();
    return 'all faults end';
  }

  // ── checks ──────────────────────────────────────────────────────────────────────────────────

  async #rest(ms: number): Promise<void> {
    await this.until(() => this.violations.length > 0, ms);
    const [first] = this.violations;
    assertGuarantee(
      first === undefined,
      first?.kind === 'answer' ? BACKUP_RULES.needed : 'No crash',
      () => first!.message,
    );
  }

  async #checkAll(): Promise<void> {
    for (const { checks } of this.#places.values()) await checks.checkPlace(this.#statesKept);
    const { goodAt, place = '' } = this.#cluster.status;
    for (const [name, { checks }] of this.#places) if (goodAt && place.includes(name)) checks.checkGood(goodAt);
    this.#checkAgeIsReported();
    for (const { id, snapshots } of this.#cluster.volumes.all.values())
      assertGuarantee(
        snapshots.size <= OWNED_SNAPSHOTS_MAX,
        BACKUP_RULES.snapshots,
        `${id} has ${snapshots.size} snapshots`,
      );
  }

  #checkAgeIsReported(): void {
    const { servers, leader = '', volumes, pollMs } = this.#cluster;
    if (this.#cluster.aheadMs.values().some((ms) => ms !== 0)) return;
    const { everyMs } = this.#schedule;
    const { log, clock, deadlines } = servers.get(leader)!;
    // The leader may notice a new claim, or new settings, only after it has waited six hours for a backup.
    const allowedMs = everyMs + Math.min(DAY_MS, Math.max(HOUR_MS, everyMs)) + 6 * HOUR_MS + 2 * pollMs + DAY_MS / 4;
    for (const { claim = '', readMs } of volumes.claimed) {
      const ageMs = this.world.nowMs() - Math.max(readMs, this.#changedMs);
      if (ageMs <= allowedMs) continue;
      const message = `${claim} has had no backup for ${Math.floor(ageMs / HOUR_MS)} h`;
      assertGuarantee(log.problems.list().length > 0, BACKUP_RULES.reported, `${message}, and no problem is listed`);
      const isAlerting = (deadlines.get(claim) ?? Infinity) < clock.wallMs();
      assertGuarantee(isAlerting, BACKUP_RULES.reported, `${message}, and no alert fires`);
    }
  }

  async #heal(): Promise<string> {
    const cluster = this.#cluster;
    this.#isHealing = true;
    await this.#checkSlowUploadEnds();
    this.#mend();
    const healedMs = this.world.epochMs + this.world.nowMs();
    const isGood = (): boolean => {
      const { goodAt = '', error, missing, missingImages, gone } = cluster.status;
      const goodMs = Date.parse(goodAt);
      const isNew = goodMs >= healedMs && goodMs <= this.world.epochMs + this.world.nowMs() + MINUTE_MS;
      return isNew && (error ?? missing ?? missingImages ?? gone) === undefined;
    };
    await this.until(isGood, 2 * this.#schedule.everyMs + 2 * DAY_MS);
    if (!isGood() && this.#confirmPlaceWithoutLastBackup()) await this.until(isGood, DAY_MS);
    assertGuarantee(
      isGood(),
      BACKUP_RULES.recovery,
      () => `no complete backup follows: ${JSON.stringify(cluster.status)}`,
    );
    await this.#checkAll();

    this.#schedule = DAILY;
    this.#retention = { keep: 2 };
    this.#applySettings();
    cluster.pollMs = DAY_MS / 2;
    // Locks must end, clocks may have dated files 20 days ahead, and damage must be found within a month.
    const isLong = this.#place.tampered.length > 0 || this.#hasJumped;
    await this.#rest(isLong ? 30 * DAY_MS : 5 * DAY_MS);
    await this.until(() => false, 2 * HOUR_MS);
    await this.#checkAll();
    this.#checks.checkGood(cluster.status.goodAt ?? '', true);
    const hasLocks = this.#place.kind.endsWith('lock');
    if (!hasLocks) await this.#checks.checkNothingUnneeded(2);
    const kept = this.#checks.backups.size;
    assertGuarantee(kept <= 2 + SIM_BUCKET_LOCK_MS / DAY_MS + 1, BACKUP_RULES.recovery, `${kept} backups are left`);
    const problems = cluster.servers.get(cluster.leader ?? '')!.log.problems.list();
    assertGuarantee(problems.length === 0, BACKUP_RULES.recovery, () => `a problem stays: ${problems[0]!.cause}`);
    for (const { id, claim, snapshots } of cluster.volumes.all.values())
      assertGuarantee(
        snapshots.size <= (claim ? 1 : 0),
        BACKUP_RULES.recovery,
        `${id} keeps ${snapshots.size} snapshots`,
      );
    return 'all faults end, and weeks pass';
  }

  /** A place that has lost its last backup, or has only ones dated ahead instead, rightly waits for the user. Returns whether it has. */
  #confirmPlaceWithoutLastBackup(): boolean {
    const { servers, leader = '', status } = this.#cluster;
    const { files, tampered } = this.#place;
    if (files.has(status.place?.split('/').at(-1) ?? '') || (tampered.length === 0 && !this.#hasJumped)) return false;
    void servers.get(leader)?.handlers.get(BACKUP_NOW_RPC)?.(leader, { isNewPlace: true });
    return true;
  }

  /** A slow place is no fault that must end: every volume gets a backup, however long its upload takes. */
  async #checkSlowUploadEnds(): Promise<void> {
    const { packMs } = this.#place;
    if (packMs === 0 || this.#place.tampered.length > 0) return;
    this.#mend();
    this.#place.packMs = packMs;
    this.#cluster.pollMs = Math.max(this.#cluster.pollMs, HOUR_MS);
    const ids = this.#cluster.volumes.claimed.map(({ id }) => id);
    const isSaved = (id: string): boolean =>
      this.#cluster.volumes.all.get(id)!.claim === undefined ||
      this.#checks.backups.values().some(({ restored }) => restored.has(id));
    for (let days = 0; days < 16 && !ids.every(isSaved); days += 1) {
      await this.#rest(DAY_MS);
      await this.#checks.checkPlace(this.#statesKept);
    }
    assertGuarantee(ids.every(isSaved), BACKUP_RULES.needed, 'an upload that never stalls has not ended after 16 days');
  }
}
