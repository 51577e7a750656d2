/**
 * The API for restoring one namespace, at /cluster/v1 (docs/operations.md): it returns a plan first, and runs it on request. The
 * node that can reach the backup does the work. Rehearsals use the same code (rehearsals.ts).
 *   GET  backups        lists the backups at the schedule's destination
 *   POST backups        writes one at once, in addition to the scheduled ones
 *   POST restores       {namespace, …}: returns a plan with its id; {run: ID}: starts it
 *   POST restores/look  {id}: its progress
 *   POST restores/cluster  {place}: continues the restore of the whole cluster (cluster-restore.ts); {}: its progress
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Client } from '#src/client/client.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import { openBackup, type BackupHeader } from './backup.ts';
import { backupKeyId } from './backup-key.ts';
import {
  chooseBackupWithVolumes,
  findLatestBackups,
  backupVolumeTimestamp,
  type BackupVolumePresence,
} from './choose-backup.ts';
import { CLUSTER_RESTORE_RETRY_ADVICE, isRestoreRunning, readClusterRestore } from './cluster-restore-record.ts';
import { runClusterRestore, type ClusterRestoreProgress } from './cluster-restore.ts';
import { isCoveredByBackups } from './coverage.ts';
import type { NamespaceBackup } from './namespace-backup.ts';
import { isVolumeClaimItem } from './namespace.ts';
import { listUnreadyWorkloads } from './readiness.ts';
import { backupTimeFromName } from './write-and-prune.ts';
import { readBackupStatusRecord } from './record.ts';
import {
  planPreRestoreStateDeletion,
  planRestore,
  planRestoreUndo,
  readNamespaceBackup,
  type RestorePlan,
  type PreparedRestore,
  type RestoreOptions,
  type VolumeContents,
} from './restore.ts';
import { checkBackupSettings, type BackupSettings, readS3Credentials, BACKUP_NOW_RPC } from './settings.ts';
import type { BackupTarget } from './target.ts';
import type { VolumeBackupService } from './volume-backups.ts';
import type { BackupWriteRequest } from './writer.ts';

const METHOD = 'backups.restore';
const ASK_MS = 300_000;
const NOW_MS = 30_000;
const HELD_MAX = 16;
const STEPS_MAX = 1000;
/**
 * The time after which a restore stops waiting and reports the Pods that are still not ready, since some never will be.
 */
const READY_MS = 300_000;
const POLL_MS = 1000;
const NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

export interface RestoreRequest {
  namespace: string;
  /** The namespace's name in this cluster; by default the same as in the backup. */
  to?: string;
  /**
   * The location of the backups, if it is not this cluster's destination. A directory is on the node that receives the
   * request.
   */
  place?:
    | { directory: string }
    | { s3: { endpoint: string; bucket: string; prefix: string; region: string }; id: string; secret: string };
  /** The name of the backup file; by default the newest. */
  backup?: string;
  /** The encryption keys of another cluster, in hex. */
  keys?: string[];
  keepsNew?: boolean;
  keepsVolumes?: boolean;
  /** Restores a saved state instead of a backup: the state before the last restore, or the one with this number. */
  undo?: true | number;
  /** Deletes the saved states instead of restoring anything. */
  forget?: true;
}

export interface PlannedRestoreResponse {
  id: string;
  backup: string;
  plan: RestorePlan;
}

export interface RestoreProgress {
  steps: string[];
  /** The result of the restore; absent while it is running. */
  end?: { troubles: string[]; unready: string[]; ms: number };
  /** The error that ended the restore early. */
  error?: string;
}

export interface BackupListResponse {
  place: string;
  backups: { name: string; takenAt: string; bytes: number }[];
}

export interface RestoreService {
  list(): Promise<unknown>;
  takeNow(): Promise<object>;
  /** Returns the progress of a restore. `body` is the request body, as described at the top of this file. */
  look(body: unknown): Promise<unknown>;
  planOrRun(body: unknown): Promise<unknown>;
  continueCluster(body: unknown): Promise<ClusterRestoreProgress>;
  /** Plans a restore directly, for a rehearsal, which also deletes what it has created. */
  open(request: RestoreRequest, more: Partial<RestoreOptions>): Promise<{ backup: string; restore: PreparedRestore }>;
}

interface Loaded extends BackupVolumePresence {
  name: string;
  backup: NamespaceBackup;
  contents: VolumeContents;
}

interface Held {
  restore: PreparedRestore;
  progress?: RestoreProgress;
}

export function createRestoreService(options: {
  wire: Peers;
  membership: RaftMembership;
  client: Client;
  clock: Clock;
  crypto: Crypto;
  uuid: () => string;
  parse: (text: string) => unknown;
  targetOf: (request: Pick<BackupWriteRequest, 'settings' | 'credentials'>) => BackupTarget;
  volumes: VolumeBackupService;
  replicated: () => Promise<VolumeView[]>;
  /** Returns all cluster encryption keys that this node has, in hex. */
  keys: () => string[];
  clusterId: string;
}): RestoreService {
  const { wire, membership, client, clock, crypto, volumes, clusterId } = options;
  const held = new Map<string, Held>();
  let clusterRun: ClusterRestoreProgress | undefined;

  async function ownSettings(): Promise<BackupSettings> {
    const settings = await readClusterSettingsSection(client, 'backups');
    if (settings !== undefined) return checkBackupSettings(options.parse(settings.text) ?? {});
    const remedy = 'name the file or the folder with --from';
    throw new Fault('RESTORE_NO_PLACE', `this cluster has no backup schedule: ${remedy}`, 'never');
  }

  /** Returns the node that can access this cluster's backups; undefined if any node can. */
  async function nodeFor({ directory, node }: BackupSettings): Promise<string | undefined> {
    if (directory === undefined) return undefined;
    const writer = node ?? (await readBackupStatusRecord(client)).node;
    return writer === undefined ? undefined : findCurrentMember(membership.status(), writer);
  }

  async function targetFor({ place }: Pick<RestoreRequest, 'place'>): Promise<BackupTarget> {
    if (place === undefined) {
      const settings = await ownSettings();
      return options.targetOf({ settings, credentials: await readS3Credentials(client, settings) });
    }
    const common = { schedule: '@daily' };
    if ('directory' in place)
      return options.targetOf({ settings: checkBackupSettings({ ...common, ...place }), credentials: undefined });
    const { s3, id: accessKeyId, secret: secretAccessKey } = place;
    const unused = { secret: 'none', key: 'none' };
    const settings = checkBackupSettings({ ...common, s3: { ...s3, accessKeyId: unused, secretAccessKey: unused } });
    return options.targetOf({ settings, credentials: { accessKeyId, secretAccessKey, region: s3.region } });
  }

  function keyFor({ clusterKey, keyId, clusterId: from }: BackupHeader, given: readonly string[] = []): string {
    const known = [...given, ...options.keys()];
    const found = clusterKey ?? known.find((key) => backupKeyId(key) === keyId);
    if (found !== undefined) return found;
    const message =
      given.length === 0
        ? `the backup is from the cluster ${from}, and this one does not have its key: name the file with --key`
        : `the backup is from the cluster ${from}, and the file that --key names has another key`;
    throw new Fault('BACKUP_KEY', `${message}; 'kontiki secrets key FILE' writes it there`, 'never');
  }

  async function open(
    request: RestoreRequest,
    more: Partial<RestoreOptions>,
  ): Promise<{ backup: string; restore: PreparedRestore }> {
    const { to = request.namespace, keepsNew = false, keepsVolumes = false } = request;
    const target = await targetFor(request);
    const own = { clusterId, keys: options.keys() };
    const names =
      request.backup === undefined
        ? await findLatestBackups(target, { keys: request.keys ?? [], own, nowMs: clock.wallMs() })
        : [request.backup];
    const load = (name: string): Promise<Loaded> => loadNamespace(target, name, request);
    const loadOther = (name: string): Promise<Loaded | undefined> =>
      load(name).catch((error: unknown) => {
        if (isFault(error, 'RESTORE_NO_NAMESPACE')) return undefined;
        throw error;
      });
    const { chosen, note } = await chooseBackupWithVolumes(keepsVolumes ? [] : names, loadOther, await load(names[0]!));
    const { name, backup, contents } = chosen;
    const given = { client, clock, uuid: options.uuid, backup, to, keepsNew, keepsVolumes, volumes: contents };
    const restore = await planRestore({ ...given, ...more });
    if (note !== undefined) restore.plan.notes.push(note);
    return { backup: name, restore };
  }

  function contentsOf(target: BackupTarget, name: string, header: BackupHeader, keys?: string[]): VolumeContents {
    const time = backupVolumeTimestamp(name, header);
    return volumes.contents({ place: target, clusterId: header.clusterId, clusterKey: keyFor(header, keys), time });
  }

  async function loadNamespace(target: BackupTarget, name: string, request: RestoreRequest): Promise<Loaded> {
    const file = await openBackup(await target.open(name));
    const clusterKey = keyFor(file.header, request.keys);
    const backup = await readNamespaceBackup(file, { name: request.namespace, crypto, clusterKey });
    const contents = contentsOf(target, name, file.header, request.keys);
    const has: string[] = [];
    const lacks: string[] = [];
    for (const { object } of backup.objects.filter(isVolumeClaimItem)) {
      const claim = object as PersistentVolumeClaim;
      const volume = backup.volumes.get(claim.spec?.volumeName ?? '');
      if (volume === undefined || !isCoveredByBackups(claim, volume)) continue;
      const content = await contents.find(volume.spec?.csi?.volumeHandle ?? '');
      (content === undefined ? lacks : has).push(volume.metadata.name ?? '');
    }
    return { name, backup, contents, has, lacks };
  }

  /**
   * Returns the progress of the cluster restore. If the body has `place`, it first starts a run unless one is in
   * progress.
   */
  async function continueCluster(body: unknown): Promise<ClusterRestoreProgress> {
    const { place } = (body ?? {}) as Pick<RestoreRequest, 'place'>;
    if (place === undefined) return clusterRun ?? { steps: [], error: 'the node has restarted' };
    if (typeof place !== 'object' || place === null)
      throw new Fault('CLUSTER_REQUEST', `place is ${JSON.stringify(place)}; it must have directory or s3`, 'never');
    const restore = await readClusterRestore(client);
    const target = await targetFor({ place });
    if (clusterRun !== undefined && (clusterRun.end ?? clusterRun.error) === undefined) return clusterRun;
    const progress: ClusterRestoreProgress = { steps: [] };
    clusterRun = progress;
    runClusterRestore({
      client,
      clock,
      restore,
      progress,
      async contents() {
        const { header } = await openBackup(await target.open(restore.backup));
        return contentsOf(target, restore.backup, header);
      },
      createEmpty: (to) => volumes.createEmpty(to),
      replicated: options.replicated,
    }).then(
      (end) => (progress.end = end),
      (error: unknown) => (progress.error = errorMessageOf(error)),
    );
    return progress;
  }

  async function plan(request: RestoreRequest): Promise<PlannedRestoreResponse> {
    const { namespace: to, undo, forget } = request;
    const isLocal = (undo ?? forget) !== undefined;
    const local = async (): Promise<PreparedRestore> =>
      await (forget
        ? planPreRestoreStateDeletion({ client, clock, to })
        : planRestoreUndo({ client, clock, to, number: undo === true ? undefined : undo }));
    const { backup, restore } = isLocal ? { backup: '', restore: await local() } : await open(request, {});
    const id = `${nodeNameOfMember(wire.self)}/${options.uuid()}`;
    held.set(id, { restore });
    for (const [old, { progress }] of held) {
      if (held.size <= HELD_MAX) break;
      if (progress === undefined || progress.end !== undefined || progress.error !== undefined) held.delete(old);
    }
    return { id, backup, plan: restore.plan };
  }

  function heldAs(id: string): Held {
    const found = held.get(id);
    if (found !== undefined) return found;
    throw new Fault('RESTORE_UNKNOWN', 'this plan is no longer known: the node has restarted; plan it again', 'never');
  }

  function run(id: string): RestoreProgress {
    const one = heldAs(id);
    if (one.progress !== undefined) return one.progress;
    const progress: RestoreProgress = { steps: [] };
    one.progress = progress;
    const beganMs = clock.monotonicMs();
    const reportStep = (step: string): void => void (progress.steps.length < STEPS_MAX && progress.steps.push(step));
    const work = async (): Promise<void> => {
      let unready: string[] = [];
      const troubles = await one.restore.run(reportStep, async () => {
        progress.steps.push('waits for the Pods');
        unready = await untilReady(one.restore.plan.to);
      });
      progress.end = { troubles, unready, ms: Math.round(clock.monotonicMs() - beganMs) };
    };
    work().catch((error: unknown) => (progress.error = errorMessageOf(error)));
    return progress;
  }

  async function untilReady(namespace: string): Promise<string[]> {
    const untilMs = clock.monotonicMs() + READY_MS;
    for (;;) {
      const unready = await listUnreadyWorkloads(client, namespace);
      if (unready.length === 0 || clock.monotonicMs() > untilMs) return unready;
      await pause(clock, POLL_MS);
    }
  }

  async function list(): Promise<BackupListResponse> {
    const target = await targetFor({});
    const names = (await target.list())
      .filter((name) => backupTimeFromName(clusterId, name) !== undefined)
      .toSorted()
      .toReversed();
    const backups = names.map(async (name) => ({
      name,
      takenAt: new Date(backupTimeFromName(clusterId, name) ?? 0).toISOString(),
      bytes: (await target.open(name)).size,
    }));
    return { place: target.place, backups: await Promise.all(backups) };
  }

  type Question = { list: true } | { plan: RestoreRequest } | { run: string } | { look: string };

  async function here(question: Question): Promise<unknown> {
    if ('list' in question) return await list();
    if ('plan' in question) return await plan(question.plan);
    if ('run' in question) return run(question.run);
    return heldAs(question.look).progress ?? { steps: [] };
  }
  wire.onRequest(METHOD, async (_from, payload) => await here(payload as Question));

  async function dispatch(question: Question): Promise<unknown> {
    const id = 'run' in question ? question.run : 'look' in question ? question.look : undefined;
    const isOwn =
      'list' in question ||
      ('plan' in question && (question.plan.place ?? question.plan.undo ?? question.plan.forget) === undefined);
    const node = id === undefined ? undefined : findCurrentMember(membership.status(), id.split('/')[0] ?? '');
    const member = node ?? (isOwn ? await nodeFor(await ownSettings()) : undefined) ?? wire.self;
    return member === wire.self
      ? await here(question)
      : await wire.request(member, METHOD, question, { timeoutMs: ASK_MS });
  }

  async function takeNow(): Promise<object> {
    await ownSettings();
    if (await isRestoreRunning(client))
      throw new Fault(
        'RESTORE_RUNNING',
        `no backup is written until the restore of the cluster has finished. ${CLUSTER_RESTORE_RETRY_ADVICE}`,
        'never',
      );
    const { leader } = membership.status();
    if (leader === undefined)
      throw new Fault('CLUSTER_NO_LEADER', 'there is no leader at the moment; try again', 'later');
    // A leader of an earlier release responds with null.
    return ((await wire.request(leader, BACKUP_NOW_RPC, null, { timeoutMs: NOW_MS })) as object | null) ?? {};
  }

  return {
    open,
    list: () => dispatch({ list: true }),
    takeNow,
    continueCluster,
    look: async (body) => await dispatch({ look: idIn(body, 'id') }),
    async planOrRun(body) {
      const isPlan = (body as { run?: unknown } | null)?.run === undefined;
      return await (isPlan ? dispatch({ plan: checked(body) }) : dispatch({ run: idIn(body, 'run') }));
    },
  };
}

function idIn(given: unknown, field: string): string {
  const id = (given as Record<string, unknown> | null)?.[field];
  if (typeof id === 'string') return id;
  throw new Fault('CLUSTER_REQUEST', `${field}: the id of a plan is needed`, 'never');
}

/** Validates a restore request. Faults: CLUSTER_REQUEST, which names the invalid field. */
function checked(given: unknown): RestoreRequest {
  const request = (given ?? {}) as RestoreRequest;
  for (const field of ['namespace', 'to'] as const) {
    const value = request[field] ?? (field === 'to' ? request.namespace : undefined);
    if (typeof value !== 'string' || !NAME.test(value))
      throw new Fault(
        'CLUSTER_REQUEST',
        `${field} is ${JSON.stringify(value)}; it must be the name of a namespace`,
        'never',
      );
    if (value === 'kube-system')
      throw new Fault(
        'CLUSTER_REQUEST',
        "kube-system cannot be restored alone: 'kontiki snapshot restore' restores the whole cluster",
        'never',
      );
  }
  const { backup, undo, forget } = request;
  if (undo !== undefined && undo !== true && !Number.isSafeInteger(undo))
    throw new Fault(
      'CLUSTER_REQUEST',
      `undo is ${JSON.stringify(undo)}; it must be true or the number of a saved state`,
      'never',
    );
  if (forget !== undefined && (forget !== true || undo !== undefined))
    throw new Fault(
      'CLUSTER_REQUEST',
      `forget is ${JSON.stringify(forget)}; it must be true, and without undo`,
      'never',
    );
  if (backup !== undefined && (typeof backup !== 'string' || backup === '' || /(^|\/)\.\.(\/|$)/.test(backup)))
    throw new Fault('CLUSTER_REQUEST', `backup is ${JSON.stringify(backup)}; it must be the name of a file`, 'never');
  return request;
}
