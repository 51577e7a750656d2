/**
 * `kontiki restore --cluster`: restores the objects and volumes of a backup on a new machine after all machines were
 * lost. It builds the node's data directory, starts the node, and has the node fill the volumes. Running the command
 * again resumes an interrupted restore.
 * Read next: src/backups/cluster-restore-plan.ts, src/backups/cluster-restore.ts.
 */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { backupKeyId } from '#src/backups/backup-key.ts';
import { openBackup, type BackupHeader } from '#src/backups/backup.ts';
import { backupVolumeTimestamp, chooseBackupWithVolumes, findLatestBackups } from '#src/backups/choose-backup.ts';
import {
  planClusterRestore,
  type ClusterRestorePlan,
  type VolumeRestoreOutcome,
} from '#src/backups/cluster-restore-plan.ts';
import type { ClusterRestoreProgress, ClusterRestoreResult } from '#src/backups/cluster-restore.ts';
import { createDirectoryBackupTarget } from '#src/backups/directory-target.ts';
import { loadStoreFromBackup } from '#src/backups/read-store.ts';
import { createS3BackupTarget } from '#src/backups/s3-target.ts';
import { createBackupDecryptor } from '#src/backups/encrypted-values.ts';
import type { BackupTarget } from '#src/backups/target.ts';
import { findVolumeBackupIndex } from '#src/backups/volume-backups.ts';
import { assert, Fault, isFault } from '#src/base/fault.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createGitIgnoredDirectory, pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import { isNodeName, NODE_NAME_REQUIREMENT_TEXT } from '#src/node/settings/config.ts';
import { applyWithoutConsensus } from '#src/node/recovery/rebuild.ts';
import { formatTextTable } from '../help.ts';
import { requestWithFailover } from '../local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology, type ClusterFileLayout } from '../local/layout.ts';
import { buildFirstNodeSettings, hasBackgroundNode } from '../machine/machine.ts';
import { startNodeAtAddress } from '../machine/moved.ts';
import {
  chooseNodeDataDirectory,
  NEW_NODE_FLAGS,
  readPortAndRuntimeFlags,
  supervisorPreferencesOf,
} from '../machine/node-flags.ts';
import { runHostPreflightChecks } from '../machine/preflight.ts';
import { buildRestoredNode, type RestoredNode } from '../machine/restored-node.ts';
import { readNodeSettingsFile } from '../machine/settings-file.ts';
import { startNode } from '../machine/start.ts';
import { findSupervisor, requireSupervisor } from '../machine/supervisor.ts';
import { withUserInvocation } from '../self.ts';
import {
  ADDRESS_FLAGS,
  dataFlagSuffix,
  readHostFlag,
  type ParsedFlags,
  readFlags,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import {
  promptForConfirmation,
  readRestoreKeys,
  formatMebibytes,
  parseBackupSource,
  type RestoreSource,
} from './restore-source.ts';

/** The marker file in a data directory that this command created. It contains the name of the backup. */
const MARKER = 'restored-from';
const ANSWER_MS = 30_000;
const POLL_MS = 500;
const PROGRESS_MS = 5000;
const UNREADY_SHOWN_MAX = 20;

export const RESTORE_CLUSTER_FLAGS = {
  cluster: { type: 'boolean', meaning: 'restore the whole cluster on this machine, after the loss of all machines' },
  from: {
    type: 'string',
    value: 'PLACE',
    meaning: 'required: the folder of the backups, a file in it, or https://HOST/BUCKET/PREFIX/',
  },
  key: { type: 'string', value: 'FILE', meaning: "the cluster's key, from 'kontiki secrets key FILE'" },
  backup: { type: 'string', value: 'FILE', meaning: 'the name of a backup there (default: the newest)' },
  name: { type: 'string', value: 'NODE', meaning: 'the name of the node (default: the one that wrote the backup)' },
  host: ADDRESS_FLAGS.host,
  ...NEW_NODE_FLAGS,
  'dry-run': { type: 'boolean', meaning: 'only show the plan' },
  yes: { type: 'boolean', meaning: 'do not ask for confirmation' },
} as const;

interface Loaded extends ClusterRestorePlan {
  backup: string;
  header: BackupHeader;
  clusterKey: string;
  store: KeyValueStore;
  node: string;
}

export async function restoreCluster(args: string[]): Promise<number> {
  const flags = readFlags(args, RESTORE_CLUSTER_FLAGS);
  const from = readTextFlag(flags, 'from', '');
  if (from === '') throw new UsageError('--cluster needs --from, the folder or bucket of the backups');
  const source = parseBackupSource(from, readTextFlag(flags, 'backup', ''));
  const layout = clusterFileLayoutOf(
    chooseNodeDataDirectory(flags, supervisorPreferencesOf(flags, readHostFlag(flags))),
  );
  const { directory } = layout;
  const begun = begunIn(directory);
  if (begun !== undefined) {
    if ((source.backup ?? begun) !== begun)
      throw new Fault('CLI_NOT_EMPTY', `${directory} is restored from ${begun}; name a new directory`, 'never');
    console.log(`${directory} has the objects of ${begun}; its restore continues with the volumes and the final check`);
    if (flags.values['dry-run'] === true) return 0;
  } else {
    const address = { host: readHostFlag(flags), ...readPortAndRuntimeFlags(flags) };
    const loaded = await loadBackup(source, flags);
    const node = { name: loaded.node, ...address };
    for (const line of describePlan(loaded, { ...node, directory })) console.log(line);
    if (flags.values['dry-run'] === true) return loaded.lacks.length === 0 ? 0 : 1;
    if (flags.values['yes'] !== true && !(await promptForConfirmation('restore the cluster on this machine?'))) {
      console.error('nothing was changed; to do it, add --yes');
      return 1;
    }
    await prepare(directory, loaded, node);
  }
  console.log('');
  if ((await dataDirectoryHolderPid(directory)) === undefined) {
    const supervisor = await requireSupervisor(directory);
    // A hand-written unit may have no settings file.
    const host = readNodeSettingsFile(supervisor.settings).api?.host;
    await (host === undefined || host === WILDCARD_LISTEN_ADDRESS
      ? startNode(supervisor)
      : startNodeAtAddress(supervisor, supervisorPreferencesOf(flags, host)));
  }
  return report(await follow(layout, source), directory);
}

/**
 * Returns the backup from which the node in this directory was restored, or undefined if the node has not been built
 * yet. Faults: CLI_NOT_EMPTY.
 */
function begunIn(directory: string): string | undefined {
  if (!pathExistsOrThrow(directory)) return undefined;
  if (!statSync(directory).isDirectory())
    throw new Fault('CLI_NOT_EMPTY', `${directory} is a file; name a new directory with --data`, 'never');
  const entries = contentsOf(directory);
  // The node is fully built if its settings exist, since they are written last, or if `runtime` exists, which a node
  // creates when it first runs.
  const isBuilt = hasBackgroundNode(directory) || entries.includes('runtime');
  if (entries.includes(MARKER)) return isBuilt ? readFileSync(join(directory, MARKER), 'utf8').trim() : undefined;
  if (entries.length === 0) return undefined;
  const message = `${directory} is not empty, and a restore never overwrites a node; name a new directory with --data`;
  throw new Fault('CLI_NOT_EMPTY', message, 'never');
}

/** Lists a directory, ignoring the entries of an empty disk and the leftovers of an interrupted marker write. */
const contentsOf = (directory: string): string[] =>
  readdirSync(directory).filter(
    (name) => name !== GIT_IGNORE && name !== 'lost+found' && (name === MARKER || !name.includes(MARKER)),
  );

function targetOf({ place }: RestoreSource): BackupTarget {
  if ('directory' in place) return createDirectoryBackupTarget(createDisk(place.directory), place.directory);
  const credentials = { accessKeyId: place.id, secretAccessKey: place.secret, region: place.s3.region };
  return createS3BackupTarget({
    settings: place.s3,
    credentials,
    http: createHttp(),
    crypto: createCrypto(),
    clock: createClock(),
  });
}

/** Loads the backup and plans the restore. Faults: BACKUP_*, RESTORE_UNCLEAR. */
async function loadBackup(source: RestoreSource, flags: ParsedFlags): Promise<Loaded> {
  const name = readTextFlag(flags, 'name', '');
  if (name !== '' && !isNodeName(name))
    throw new UsageError(`--name is '${name}'; it must be ${NODE_NAME_REQUIREMENT_TEXT}`);
  const { keys = [] } = readRestoreKeys(readTextFlag(flags, 'key', ''), readTextFlag(flags, 'from', ''));
  const target = targetOf(source);
  const random = createRandom();

  async function load(backup: string): Promise<Loaded> {
    const { header, body } = await openBackup(await target.open(backup)).catch((error: unknown) => {
      if (!isFault(error, 'BACKUP_BROKEN')) throw error;
      const message = `${error.message.replace('this file', backup)}; name an older one with --backup`;
      throw new Fault(error.code, message, 'never', error);
    });
    const clusterKey = header.clusterKey ?? keys.find((key) => backupKeyId(key) === header.keyId);
    if (clusterKey === undefined) {
      const why = keys.length === 0 ? 'is encrypted' : 'has another key, of another cluster or from after a rotation';
      const remedy = "--key names the file that 'kontiki secrets key FILE' wrote, or pki.json of one of its nodes";
      throw new Fault('BACKUP_KEY', `${backup} ${why}; ${remedy}`, 'never');
    }
    const store = await loadStoreFromBackup(body());
    const stored = { place: target, clusterId: header.clusterId, time: backupVolumeTimestamp(backup, header) };
    const node = name || header.node;
    const plan = await planClusterRestore({
      store,
      open: createBackupDecryptor(store, createCrypto(), clusterKey),
      backup,
      find: async (id) => (await findVolumeBackupIndex(stored, id))?.header,
      node,
      uuid: () => random.uuid(),
      nowMs: Date.now(),
    });
    return { ...plan, backup, header, clusterKey, store, node };
  }

  const names =
    source.backup === undefined ? await findLatestBackups(target, { keys, nowMs: Date.now() }) : [source.backup];
  const { chosen, note } = await chooseBackupWithVolumes(names, load, await load(names[0]!));
  const others = names.filter((one) => one !== chosen.backup);
  if (note !== undefined) chosen.notes.push(note);
  else if (others.length > 0)
    chosen.notes.push(`the key also opens older backups of other clusters, for --backup: ${others.join(', ')}`);
  if (isInFuture(chosen.header.takenAtMs, Date.now()))
    chosen.notes.push("the backup is dated in the future: check this machine's clock first");
  return chosen;
}

function describePlan(plan: Loaded, node: RestoredNode & { directory: string }): string[] {
  const { backup, header, namespaces, objectCount, volumes, notes } = plan;
  const rows = volumes.map((one) => [one.claim, ...describeFate(one)]);
  return [
    `the cluster ${header.clusterId}, as it was at ${new Date(header.takenAtMs).toISOString().slice(0, 19)}Z (${backup})`,
    `${objectCount} objects in the namespaces ${namespaces.join(', ')}`,
    `it starts with one node, ${node.name} at ${node.host}:${node.port}, in ${node.directory}`,
    ...(rows.length === 0 ? [] : ['', formatTextTable([['VOLUME', 'CONTENT', ''], ...rows]), '']),
    ...notes.map((note) => withUserInvocation(`note: ${note}`)),
  ];
}

function describeFate(one: VolumeRestoreOutcome): [string, string] {
  if (one.fate === 'filled')
    return [formatMebibytes(one.content.usedBytes), `as it was at ${one.content.cutAt.slice(0, 19)}Z`];
  return [
    { empty: 'empty', deleted: 'deleted', lost: 'NOT IN THE BACKUP', untouched: 'stays as it is' }[one.fate],
    one.why,
  ];
}

async function prepare(directory: string, loaded: Loaded, node: RestoredNode): Promise<void> {
  const { backup, header, clusterKey, store, operations } = loaded;
  await createGitIgnoredDirectory(directory);
  await (await findSupervisor(directory))?.stop();
  // Detect a wrong address or a port in use before the address is written into certificates.
  await runHostPreflightChecks(directory, undefined, buildFirstNodeSettings(node));
  if ((await dataDirectoryHolderPid(directory)) !== undefined || begunIn(directory) !== undefined)
    throw new Fault('CLI_NOT_EMPTY', `another command is using ${directory}; wait for that one`, 'later');
  for (const name of contentsOf(directory)) if (name !== MARKER) rmSync(join(directory, name), { recursive: true });
  await writeOutputFile(join(directory, MARKER), `${backup}\n`, { isSecret: true });
  const knownRevision = store.revision;
  applyWithoutConsensus(store, header.term + 1, operations, 'restore');
  assert(store.revision > knownRevision, `the store has refused the ${operations.length} changes of the restore`);
  await buildRestoredNode(directory, { store, header, clusterKey, knownRevision, node });
}

/** Shows the restore's progress until it finishes. Ctrl-C stops only this command; the node continues the restore. */
async function follow(layout: ClusterFileLayout, { place }: RestoreSource): Promise<ClusterRestoreResult> {
  const shape = readClusterTopology(layout);
  // Use only this machine's node, because other nodes cannot read files on this machine.
  const own = { ...shape, nodes: shape.nodes.slice(0, 1) };
  const again = 'repeat the command to continue';
  const requestProgress = async (body: object): Promise<ClusterRestoreProgress> => {
    const request = { method: 'POST', path: '/cluster/v1/restores/cluster', body, timeoutMs: ANSWER_MS };
    return (await requestWithFailover(layout, own, request).catch((error: unknown) => {
      throw isFault(error, 'CLI_NO_ANSWER')
        ? new Fault(error.code, `the node does not answer; ${again}`, 'later', error)
        : error;
    })) as ClusterRestoreProgress;
  };
  console.log('');
  let printedCount = 0;
  let printedMs = performance.now();
  for (let progress = await requestProgress({ place }); ; progress = await requestProgress({})) {
    const { steps, filling, end, error } = progress;
    for (const step of steps.slice(printedCount)) console.log(`  ${step}`);
    printedCount = steps.length;
    if (end !== undefined) return end;
    if (error !== undefined) throw new Fault('RESTORE_FAILED', `${error}; ${again}`, 'later');
    if (filling !== undefined && performance.now() - printedMs >= PROGRESS_MS) {
      console.log(
        `  filling ${filling.claim}: ${formatMebibytes(filling.doneBytes)} of ${formatMebibytes(filling.usedBytes)}`,
      );
      printedMs = performance.now();
    }
    await sleep(POLL_MS);
  }
}

function report({ restored, failed, lost, exposed, unready }: ClusterRestoreResult, directory: string): number {
  const isWhole = failed.length + lost.length === 0;
  const hidden = unready.length - UNREADY_SHOWN_MAX;
  const volumes = `${restored} ${restored === 1 ? 'volume' : 'volumes'}`;
  const pods = unready.length === 0 ? 'all Pods are ready' : 'some Pods are not ready';
  const lines = [
    '',
    ...[...failed, ...lost].map((one) => `NOT RESTORED ${one}`),
    ...unready.slice(0, UNREADY_SHOWN_MAX).map((one) => `not ready: ${one}`),
    ...(hidden > 0 ? [`not ready: ${hidden} more`] : []),
    `the cluster is restored${isWhole ? '' : ' in part'}: its objects and ${volumes}; ${pods}`,
    ...(failed.length > 0
      ? [
          'no backup is written until the restore has finished: remove the cause, or delete that claim and its volume, and repeat the command',
        ]
      : []),
    ...(lost.length > 0
      ? ['Pods wait for claims whose data is not in the backup: delete such a claim and its Pods to start empty']
      : []),
    ...(exposed.length > 0 ? [`these volumes lack copies until more machines have joined: ${exposed.join(', ')}`] : []),
    withUserInvocation(
      `to add a machine, get a token with 'kontiki token create${dataFlagSuffix(directory)}', and run 'kontiki join' there`,
    ),
  ];
  for (const line of lines) console.log(line);
  return isWhole && unready.length === 0 ? 0 : 1;
}
