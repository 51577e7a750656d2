/**
 * The API for restoring one namespace, at /cluster/v1 (docs/restore.md): it returns a plan first, and runs it on request. The
 * node that can reach the backup does the work. Rehearsals use the same code (../check/rehearsals.ts).
 *   GET  backups        lists the backups at the schedule's destination
 *   POST backups        writes one at once, in addition to the scheduled ones
 *   POST backups/new-place: asks for a backup, even if the place has changed
 *   POST backups/verify {}: starts to read all their files; {node}: its progress
 *   POST restores       {namespace, …}: returns a plan with its id; {run: ID}: starts it
 *   POST restores/look  {id}: its progress, or a plan that was pending
 *   POST restores/cluster  {place}: continues the restore of the whole cluster (cluster-restore.ts); {}: its progress
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import type { VolumeCopyCandidateNode } from '#src/volumes/records/placement.ts';
import { findRestoreObstacles } from '../check/restorable.ts';
import { chooseBackupReader } from './choose-reader.ts';
import { readNamespaceBackups } from './namespace-backup.ts';
import { openBackup } from '../format/backup.ts';
import {
  CLUSTER_RESTORE_FORGOTTEN,
  CLUSTER_RESTORE_RETRY_ADVICE,
  isRestoreRunning,
  readClusterRestore,
} from './cluster-restore-record.ts';
import { type ClusterRestoreProgress, type ClusterRestoreResult, runClusterRestore } from './cluster-restore.ts';
import { BackupCatalogReader, isCompleteBackup } from '../format/catalog.ts';
import { withBackupHold } from '../format/holds.ts';
import { describeLacks } from '../format/manifest.ts';
import { BACKUP_VERIFY_RPC, type BackupVerifyRequest } from '../write/writer.ts';
import type { BackupAtPlace, ImageBackups } from '../image-backups.ts';
import { expectedPlaceIdentity } from '../place-history.ts';
import { type BackupPlaceOpener, locateBackups } from '../places/locate.ts';
import type { BackupPlace } from '../places/place.ts';
import { PlannedRestores } from './planned-restores.ts';
import { isPlaceOf, readBackupStatusRecord, recordedContentOf } from '../record.ts';
import { withNamespaceImages } from './restore-images.ts';
import {
  type BackupListResponse,
  checkRestoreRequest,
  type PendingPlanResponse,
  planIdIn,
  type PlannedRestoreResponse,
  type RestoreRequest,
} from './restore-requests.ts';
import { chooseNamespaceSource, describeStoredBackup, type RestoreSourceContext } from './restore-source.ts';
import {
  planPreRestoreStateDeletion,
  planRestore,
  planRestoreUndo,
  type PreparedRestore,
  type RestoreClusterAccess,
  type RestoreOptions,
} from './restore.ts';
import {
  BACKUP_NOW_RPC,
  type BackupNowRequest,
  backupPlaceOf,
  type BackupSettings,
  checkBackupPlace,
  checkBackupSettings,
  readS3Credentials,
} from '../settings.ts';
import type { BackupTarget } from '../places/target.ts';
import type { VolumeBackupService } from '../volume-backups.ts';
import { backupName, parseBackupName, parseBackupTimestamp } from '../format/backup-names.ts';

const RESTORE_RPC = 'backups.restore';
const ASK_MS = 300_000;
const NOW_MS = 30_000;
/** How long the node that runs a restore may be silent before the restore is given up. */
const SILENT_MS = 30_000;
const SIZES_AT_ONCE = 16;
/** What a backup without a manifest lacks. */
const UNFINISHED = 'volumes or images: it is running, or was interrupted';
/** The remedies for a cluster without a schedule. */
const SCHEDULE_FIRST = "set one with 'kontiki backup schedule PLACE --key FILE'";
const NAME_A_PLACE = 'name the file or the folder with --from';

export interface RestoreServiceOptions extends RestoreClusterAccess {
  wire: Peers;
  membership: RaftMembership;
  crypto: Crypto;
  uuid: () => string;
  parse: (text: string) => unknown;
  openPlace: BackupPlaceOpener;
  volumes: Pick<VolumeBackupService, 'contents' | 'createEmpty'>;
  images: Pick<ImageBackups, 'open'>;
  replicated: () => Promise<VolumeView[]>;
  /** Returns the space that each node has for restored volumes. */
  room: () => Promise<VolumeCopyCandidateNode[]>;
  /** Returns all cluster encryption keys that this node has, in hex. */
  keys: () => string[];
  clusterId: string;
}

/** A request as it is passed to the node that can answer it. */
type Question = { list: true } | { has: string } | { plan: RestoreRequest } | { run: string } | { look: string };

export class RestoreService {
  readonly #options: RestoreServiceOptions;
  readonly #access: RestoreClusterAccess;
  readonly #planned: PlannedRestores;
  readonly #catalogs: BackupCatalogReader;
  readonly #startedMs: number;
  /** The last run of the cluster's restore in this process. */
  #clusterRun: ClusterRestoreProgress | undefined;

  constructor(options: RestoreServiceOptions) {
    this.#options = options;
    const { client, clock, controllerClient, wholeCopies } = options;
    this.#access = { client, clock, controllerClient, wholeCopies };
    this.#startedMs = options.clock.monotonicMs();
    this.#planned = new PlannedRestores(options);
    this.#catalogs = new BackupCatalogReader(options.clusterId);
    options.wire.onRequest(RESTORE_RPC, async (_from, payload) => await this.#answerHere(payload as Question));
  }

  async list(): Promise<unknown> {
    return await this.#dispatch({ list: true });
  }

  async takeNow(request: BackupNowRequest = null): Promise<object> {
    const { client, membership, wire } = this.#options;
    await this.#ownSettings(SCHEDULE_FIRST);
    if (await isRestoreRunning(client)) {
      const message = 'no backup is written until the restore of the cluster has finished';
      throw new KontikiError('RESTORE_RUNNING', `${message}. ${CLUSTER_RESTORE_RETRY_ADVICE}`, 'never');
    }
    const { leader } = membership.status();
    if (leader === undefined)
      throw new KontikiError('CLUSTER_NO_LEADER', 'there is no leader at the moment; try again', 'later');
    // A leader of an earlier release responds with null.
    return ((await wire.request(leader, BACKUP_NOW_RPC, request, { timeoutMs: NOW_MS })) as object | null) ?? {};
  }

  /** Starts to read all files on the node that writes the backups, or returns the progress on the node that `body` names. */
  async verify(body: unknown): Promise<unknown> {
    const { client, membership, wire } = this.#options;
    const { node: given } = (body ?? {}) as { node?: unknown };
    const settings = await this.#ownSettings(SCHEDULE_FIRST);
    const record = given === undefined ? await readBackupStatusRecord(client) : {};
    const node = given ?? (await this.#readerOf(settings)) ?? nodeNameOfMember(wire.self);
    const member = typeof node === 'string' ? findCurrentMember(membership.status(), node) : undefined;
    if (member === undefined)
      throw new KontikiError(
        'CLUSTER_REQUEST',
        `node is ${JSON.stringify(node)}; it must be a server of this cluster`,
        'never',
      );
    const last = record.writtenAt !== undefined &&
      isPlaceOf(record, settings) && { takenAtMs: Date.parse(record.writtenAt), content: recordedContentOf(record) };
    const identity = expectedPlaceIdentity(record, settings, nodeNameOfMember(member));
    const request: BackupVerifyRequest =
      given === undefined
        ? { settings, credentials: await readS3Credentials(client, settings), identity, ...last }
        : {};
    return await wire.request(member, BACKUP_VERIFY_RPC, request, { timeoutMs: NOW_MS });
  }

  /** Returns the progress of a restore. `body` is the request body, as described at the top of this file. */
  async look(body: unknown): Promise<unknown> {
    return await this.#dispatch({ look: planIdIn(body, 'id') });
  }

  async planOrRun(body: unknown): Promise<unknown> {
    const isPlan = (body as { run?: unknown } | null)?.run === undefined;
    return await this.#dispatch(isPlan ? { plan: checkRestoreRequest(body) } : { run: planIdIn(body, 'run') });
  }

  /** Plans a restore directly, as a rehearsal does, which also deletes what it has created. */
  async open(
    request: RestoreRequest,
    more: Partial<RestoreOptions>,
  ): Promise<{ backup: string; restore: PreparedRestore }> {
    const { client, uuid, images } = this.#options;
    const { namespace, to = namespace, keepsNew = false, keepsVolumes = false } = request;
    const wanted = {
      namespace,
      name: request.backup,
      needsVolumes: !keepsVolumes,
      isPartial: request.isPartial === true,
    };
    const { chosen, note } = await chooseNamespaceSource(await this.#sourceOf(request), wanted);
    const { name, backup, stored, contents } = chosen;
    const restore = await planRestore({
      ...this.#access,
      uuid,
      backup,
      to,
      keepsNew,
      keepsVolumes,
      claim: request.claim,
      volumes: contents,
      ...more,
    });
    if (note !== undefined) restore.plan.notes.push(note);
    const openImages = (): ReturnType<ImageBackups['open']> => images.open(stored);
    const whole = request.claim ? restore : await withNamespaceImages(restore, { client, backup, openImages });
    const readsPlace = whole.plan.volumes.some(({ fate }) => fate === 'filled') || (backup.images?.length ?? 0) > 0;
    const run: PreparedRestore['run'] = (say, wait) => this.#holding({ name, stored, say }, () => whole.run(say, wait));
    return { backup: name, restore: readsPlace ? { ...whole, run } : whole };
  }

  /** Plans the restore of a backup that this node has just written. Returns what stands in the way. */
  async findObstacles(target: BackupTarget, name: string, { volumes: hasVolumes }: BackupSettings): Promise<string[]> {
    const { clock, crypto, uuid, volumes, clusterId, room } = this.#options;
    const source = await target.open(name);
    const file = await openBackup(source);
    const context = { target, clock, crypto, volumes, keys: [], own: { clusterId, keys: this.#options.keys() } };
    const stored = describeStoredBackup(context, name, file.header);
    return await findRestoreObstacles({
      ...this.#access,
      uuid,
      room,
      readNamespaces: (names) =>
        readNamespaceBackups(file, { names, bytes: source.size, crypto, clusterKey: stored.clusterKey }),
      volumes: hasVolumes === false ? undefined : volumes.contents(stored),
    });
  }

  /** Runs `work` while no schedule prunes the backup. @throws BACKUP_ABSENT, if one has already. */
  async #holding<T>(
    { name, stored, say }: { name: string; stored: BackupAtPlace; say: (line: string) => void },
    work: () => Promise<T>,
  ): Promise<T> {
    const { clock, uuid } = this.#options;
    if (parseBackupName(name) === undefined) return await work();
    return await withBackupHold(stored, { clock, id: uuid(), say }, async () => {
      await stored.place.open(name);
      return await work();
    });
  }

  /**
   * Returns the progress of the cluster restore. If the body has `place`, it first starts a run unless one is in
   * progress.
   */
  async continueCluster(body: unknown): Promise<ClusterRestoreProgress> {
    const { client, clock, volumes, images, replicated } = this.#options;
    const { place: given, isPartial } = (body ?? {}) as { place?: unknown; isPartial?: unknown };
    if (given === undefined) return this.#clusterRun ?? { steps: [], error: CLUSTER_RESTORE_FORGOTTEN };
    const place = requirePlace(given);
    const restore = await readClusterRestore(client);
    const last = this.#clusterRun;
    if (last !== undefined && (last.end ?? last.error) === undefined) return last;
    const progress: ClusterRestoreProgress = { steps: [] };
    this.#clusterRun = progress;
    const stored = this.#openStored(place, restore.backup);
    const run = (): Promise<ClusterRestoreResult> =>
      runClusterRestore({
        client,
        clock,
        restore,
        progress,
        replicated,
        contents: async () => volumes.contents({ ...(await stored), isPartial: isPartial === true }),
        images: async () => await images.open(await stored),
        createEmpty: (to) => volumes.createEmpty(to),
      });
    const say = (line: string): void => void progress.steps.push(line);
    // A run whose volumes are all filled needs no backup, so only one that reads it fails without it.
    stored
      .then((found) => this.#holding({ name: restore.backup, stored: found, say }, run), run)
      .then(
        (end) => (progress.end = end),
        (error: unknown) => (progress.error = errorMessageOf(error)),
      );
    return progress;
  }

  async #openStored(place: BackupPlace, backup: string): Promise<BackupAtPlace> {
    const source = await this.#sourceOf({ place, backup });
    return describeStoredBackup(source, backup, (await openBackup(await source.target.open(backup))).header);
  }

  async #sourceOf({
    place,
    backup,
    keys = [],
  }: Pick<RestoreRequest, 'place' | 'backup' | 'keys'>): Promise<RestoreSourceContext> {
    const { clock, crypto, volumes, clusterId, openPlace } = this.#options;
    const target =
      place === undefined
        ? await this.#ownTarget(NAME_A_PLACE)
        : await locateBackups(openPlace, requirePlace(place), backup);
    return { target, clock, crypto, volumes, keys, own: { clusterId, keys: this.#options.keys() } };
  }

  async #ownSettings(remedy: string): Promise<BackupSettings> {
    const section = await readClusterSettingsSection(this.#options.client, 'backups');
    if (section !== undefined) return checkBackupSettings(this.#options.parse(section.text) ?? {});
    throw new KontikiError('RESTORE_NO_PLACE', `this cluster has no backup schedule: ${remedy}`, 'never');
  }

  async #ownTarget(remedy: string): Promise<BackupTarget> {
    const settings = await this.#ownSettings(remedy);
    return this.#options.openPlace(backupPlaceOf(settings, await readS3Credentials(this.#options.client, settings)));
  }

  async #dispatch(question: Question): Promise<unknown> {
    const node = await this.#nodeFor(question);
    try {
      return await this.#ask(node, question);
    } catch (error) {
      if (!('look' in question || 'run' in question) || this.#silentMs(node ?? '') < SILENT_MS) throw error;
      throw new KontikiError(
        'RESTORE_UNKNOWN',
        `${node}, which has this restore, does not answer; repeat the command`,
        'never',
        error,
      );
    }
  }

  async #ask(node: string | undefined, question: Question): Promise<unknown> {
    const { wire, membership } = this.#options;
    const member = (node === undefined ? undefined : findCurrentMember(membership.status(), node)) ?? wire.self;
    if (member === wire.self) return await this.#answerHere(question);
    return await wire.request(member, RESTORE_RPC, question, { timeoutMs: ASK_MS });
  }

  /** Returns 0 for this node. A link that has never been heard has been silent for as long as this service exists. */
  #silentMs(node: string): number {
    const { wire, membership, clock } = this.#options;
    const member = findCurrentMember(membership.status(), node) ?? wire.self;
    if (member === wire.self) return 0;
    return wire.states().find(({ name }) => name === member)?.heardAgoMs ?? clock.monotonicMs() - this.#startedMs;
  }

  /** Returns the node that holds the plan, or the directory of this cluster's backups; undefined if any node will do. */
  async #nodeFor(question: Question): Promise<string | undefined> {
    if ('run' in question) return question.run.split('/')[0];
    if ('look' in question) return question.look.split('/')[0];
    const request = 'plan' in question ? question.plan : undefined;
    if ((request?.place ?? request?.undo ?? request?.forget) !== undefined) return undefined;
    const settings = await this.#ownSettings(request === undefined ? SCHEDULE_FIRST : NAME_A_PLACE);
    return settings.directory === undefined ? undefined : await this.#readerOf(settings, request?.backup);
  }

  /** Returns a server that reaches the backup `name`, by default the last one; undefined if this one will do. */
  async #readerOf(settings: BackupSettings, name?: string): Promise<string | undefined> {
    const { client, wire, membership, clusterId } = this.#options;
    const record = await readBackupStatusRecord(client);
    const preferred = (isPlaceOf(record, settings) ? record.node : undefined) ?? settings.node ?? record.node;
    if (preferred === undefined) return undefined;
    const { voters, learners } = membership.status();
    const linked = new Set(wire.states().flatMap((link) => (link.connected ? link.name : [])));
    const reachable = [wire.self, ...[...voters, ...learners].filter((one) => linked.has(one))].map(nodeNameOfMember);
    const { directory } = settings;
    if (directory === undefined) return reachable.includes(preferred) ? preferred : undefined;
    const isHere = record.writtenAt !== undefined && isPlaceOf(record, settings);
    return await chooseBackupReader({
      preferred,
      reachable,
      directory,
      backup: name ?? (isHere ? backupName(clusterId, Date.parse(record.writtenAt!)) : undefined),
      hasBackup: async (node, has) => (await this.#ask(node, { has })) === true,
    });
  }

  async #answerHere(question: Question): Promise<unknown> {
    if ('list' in question) return await this.#listHere();
    if ('has' in question) return (await (await this.#ownTarget(SCHEDULE_FIRST)).list()).includes(question.has);
    if ('plan' in question) return await this.#planHere(question.plan);
    return 'run' in question ? this.#planned.run(question.run) : this.#planned.progressOf(question.look);
  }

  async #planHere(request: RestoreRequest): Promise<PlannedRestoreResponse | PendingPlanResponse> {
    const { wire, uuid } = this.#options;
    const { namespace: to, undo, forget, isPolled } = request;
    const make = async (): ReturnType<RestoreService['open']> => {
      if (forget) return { backup: '', restore: await planPreRestoreStateDeletion({ ...this.#access, to }) };
      if (undo === undefined) return await this.open(request, {});
      const number = undo === true ? undefined : undo;
      return { backup: '', restore: await planRestoreUndo({ ...this.#access, to, number }) };
    };
    return await this.#planned.plan(`${nodeNameOfMember(wire.self)}/${uuid()}`, make, isPolled === true);
  }

  async #listHere(): Promise<BackupListResponse> {
    const target = await this.#ownTarget(SCHEDULE_FIRST);
    const { affected = '' } = await readBackupStatusRecord(this.#options.client);
    const catalog = await this.#catalogs.read(target);
    const backups = catalog.backups.toReversed().map(({ name, time, manifest }) => ({
      name,
      takenAt: new Date(parseBackupTimestamp(time)).toISOString(),
      bytes: 0,
      ...(manifest?.isComplete === false && { lacks: describeLacks(manifest) }),
      ...(manifest === undefined && !isCompleteBackup(catalog, { time, manifest }) && { lacks: [UNFINISHED] }),
      ...(affected.includes(name) && { isDamaged: true as const }),
    }));
    for (let at = 0; at < backups.length; at += SIZES_AT_ONCE)
      await Promise.all(
        backups.slice(at, at + SIZES_AT_ONCE).map(async (one) => (one.bytes = (await target.open(one.name)).size)),
      );
    return { place: target.place, backups };
  }
}

/** @throws CLUSTER_REQUEST, which names the invalid field. */
function requirePlace(given: unknown): BackupPlace {
  try {
    return checkBackupPlace(given);
  } catch (error) {
    throw new KontikiError('CLUSTER_REQUEST', errorMessageOf(error), 'never', error);
  }
}
