/**
 * `kontiki restore --cluster`: restores the objects, images and volumes of a backup on a new machine after all machines were
 * lost. It builds the node's data directory, starts the node, and has the node fill the volumes. Running the command
 * again resumes an interrupted restore.
 * Read next: restore-cluster-plan.ts, src/backups/restore/cluster-restore-plan.ts, src/backups/restore/cluster-restore.ts.
 */
import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { CLUSTER_RESTORE_FORGOTTEN } from '#src/backups/restore/cluster-restore-record.ts';
import type { ClusterRestoreProgress, ClusterRestoreResult } from '#src/backups/restore/cluster-restore.ts';
import { formatMebibytes } from '#src/backups/inventory.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { createGitIgnoredDirectory, pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { applyWithoutConsensus } from '#src/node/recovery/rebuild.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import { isNodeName, NODE_NAME_REQUIREMENT_TEXT } from '#src/node/settings/config.ts';
import { settingFlags } from '../node/setting-flags.ts';
import { requireLinux } from '../../container/placement.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { topologyFromFlags } from '../../local/cluster-shape.ts';
import {
  clusterFileLayoutOf,
  NODE_CONTAINER_INFO_FILE,
  readClusterTopology,
  type ClusterFileLayout,
} from '#src/local/layout.ts';
import { LOCAL_DEFAULTS_FILE, NODE_COUNT_RANGE, readLocalClusterDefaults } from '../../local/up-flags.ts';
import { buildFirstNodeSettings, hasBackgroundNode } from '../../machine/machine.ts';
import { startNodeAtAddress } from '../../machine/moved.ts';
import {
  chooseNodeDataDirectory,
  NEW_NODE_FLAGS,
  readPortAndRuntimeFlags,
  supervisorPreferencesOf,
} from '../../machine/node-flags.ts';
import { runHostPreflightChecks } from '../../machine/preflight.ts';
import { buildRestoredNode, type RestoredNode, type RestoredState } from '../../machine/restored-node.ts';
import { readNodeSettingsFile } from '../../machine/settings-file.ts';
import { startNode } from '../../machine/start.ts';
import { findSupervisor, requireSupervisor } from '../../machine/supervisor.ts';
import { withUserInvocation } from '#src/local/self.ts';
import {
  dataFlagSuffix,
  readChoiceFlag,
  readHostFlag,
  type ParsedFlags,
  readFlags,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { describeClusterRestorePlan, loadClusterBackup, type LoadedClusterBackup } from './restore-cluster-plan.ts';
import { followRestore } from './restore-progress.ts';
import {
  BUCKET_FLAGS,
  parseBackupSource,
  PARTIAL_FLAG,
  readBucketFlags,
  readRestoreKeys,
  type RestoreSource,
} from './restore-source.ts';
import { listOccupiedEntries } from './restore-directory.ts';
import { promptForConfirmation } from '../../prompt.ts';

/** The marker file in a data directory that this command created. It contains the name of the backup. */
const MARKER = 'restored-from';
const ANSWER_MS = 30_000;
/** How often the restore is begun again after its node has restarted. */
const RESTARTS_MAX = 3;
const NODE_PLACES = ['machine', 'container'] as const;
const FIRST_LOCAL_NODE = 'n1';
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
  ...BUCKET_FLAGS,
  name: { type: 'string', value: 'NODE', meaning: 'the name of the node (default: one of the lost cluster)' },
  ...settingFlags('host'),
  ...NEW_NODE_FLAGS,
  'nodes-in': {
    type: 'string',
    value: 'PLACE',
    choices: NODE_PLACES,
    meaning: 'machine, or container for a local cluster of a Docker user without root (default: machine on Linux)',
  },
  partial: PARTIAL_FLAG,
  'dry-run': { type: 'boolean', meaning: 'only show the plan' },
  yes: { type: 'boolean', meaning: 'do not ask for confirmation' },
} as const;

/** Where the restored cluster runs. */
interface Site {
  /** Says how the cluster will start, in the plan. */
  describe(loaded: LoadedClusterBackup): string;
  /** Builds the first node from the backup, unless that is done, and starts it. Returns the signal of Ctrl-C, if caught. */
  start(loaded: LoadedClusterBackup | undefined): Promise<AbortSignal | undefined>;
}

export async function restoreCluster(args: string[]): Promise<number> {
  const flags = readFlags(args, RESTORE_CLUSTER_FLAGS);
  const from = readTextFlag(flags, 'from', '');
  if (from === '') throw new UsageError('--cluster needs --from, the folder or bucket of the backups');
  const source = parseBackupSource(from, readTextFlag(flags, 'backup', ''), readBucketFlags(flags, from));
  const layout = clusterFileLayoutOf(
    chooseNodeDataDirectory(flags, supervisorPreferencesOf(flags, readHostFlag(flags))),
  );
  const { directory } = layout;
  const usual = process.platform === 'linux' && !pathExistsOrThrow(layout.containerFile) ? 'machine' : 'container';
  const isInContainer = readChoiceFlag(flags, 'nodes-in', usual, NODE_PLACES) === 'container';
  const site = isInContainer ? containerSite(layout, flags) : machineSite(directory, flags);
  const isPartial = flags.values['partial'] === true;
  const begun = begunIn(directory);
  let loaded: LoadedClusterBackup | undefined;
  if (begun === undefined) {
    const { keys = [] } = readRestoreKeys(readTextFlag(flags, 'key', ''), from);
    loaded = await loadClusterBackup(source, {
      name: isInContainer ? FIRST_LOCAL_NODE : readName(flags),
      address: readTextFlag(flags, 'host', ''),
      keys,
      isPartial,
    });
    for (const line of describeClusterRestorePlan(loaded, site.describe(loaded))) console.log(line);
    const isWhole = loaded.lacks.length === 0 && loaded.inventory.every(({ state }) => state !== 'lost');
    if (flags.values['dry-run'] === true) return isWhole ? 0 : 1;
    if (flags.values['yes'] !== true && !(await promptForConfirmation('restore the cluster on this machine?'))) {
      console.error('nothing was changed; to do it, add --yes');
      return 1;
    }
  } else {
    if ((source.backup ?? begun) !== begun)
      throw new KontikiError('CLI_NOT_EMPTY', `${directory} is restored from ${begun}; name a new directory`, 'never');
    console.log(`${directory} has the objects of ${begun}; its restore continues with the volumes and the final check`);
    if (flags.values['dry-run'] === true) return 0;
  }
  const exitCode = report(await follow(layout, { ...source, isPartial }, await site.start(loaded)));
  const join = `to add a machine, get a token with 'kontiki token create${dataFlagSuffix(directory)}', and run 'kontiki join' there`;
  console.log(isInContainer ? `export KUBECONFIG=${layout.kubeconfig}` : withUserInvocation(join));
  return exitCode;
}

function readName(flags: ParsedFlags): string {
  const name = readTextFlag(flags, 'name', '');
  if (name === '' || isNodeName(name)) return name;
  throw new UsageError(`--name is '${name}'; it must be ${NODE_NAME_REQUIREMENT_TEXT}`);
}

/** One node on this machine, which other machines can join. */
function machineSite(directory: string, flags: ParsedFlags): Site {
  requireLinux('--nodes-in machine');
  const address = { host: readHostFlag(flags), ...readPortAndRuntimeFlags(flags) };
  const remedy =
    process.getuid?.() === 0 ? 'for a server, add --host ADDRESS' : 'with Docker, add --nodes-in container';
  const warning = `\nWITHOUT --host only this machine reaches the node's API: no other can join, and no systemd unit starts it after a reboot; ${remedy}`;
  return {
    describe: ({ node }) =>
      `it starts with one node, ${node} at ${address.host}:${address.port}, in ${directory}` +
      (flags.values['host'] === undefined ? warning : ''),
    async start(loaded) {
      if (loaded !== undefined) await prepare(directory, loaded, { name: loaded.node, ...address });
      console.log('');
      if ((await dataDirectoryHolderPid(directory)) !== undefined) return undefined;
      const supervisor = await requireSupervisor(directory);
      // A hand-written unit may have no settings file.
      const host = readNodeSettingsFile(supervisor.settings).api?.host;
      await (host === undefined || host === WILDCARD_LISTEN_ADDRESS
        ? startNode(supervisor)
        : startNodeAtAddress(supervisor, supervisorPreferencesOf(flags, host)));
      return undefined;
    },
  };
}

/** A local cluster in a container, with as many nodes as the lost one had. */
function containerSite(layout: ClusterFileLayout, flags: ParsedFlags): Site {
  const wrong = ['host', 'name', 'peer-port', 'background'].find((name) => flags.values[name] !== undefined);
  if (wrong !== undefined)
    throw new UsageError(`--${wrong} is for a node on the machine, not for nodes in a container`);
  const countOf = ({ nodeCount }: LoadedClusterBackup): number =>
    Math.max(1, Math.min(nodeCount, NODE_COUNT_RANGE.max));
  return {
    describe: (loaded) =>
      `it starts as a local cluster in a container, in ${layout.directory}; nodes: ${countOf(loaded)}`,
    async start(loaded) {
      const { copyRestoredNodeInto, startRestoredClusterInContainer } = await import('../../container/restore.ts');
      console.log('');
      if (loaded === undefined)
        return await startRestoredClusterInContainer(layout, { shape: readClusterTopology(layout) });
      const { runtime = 'auto' } = flags.values;
      // Nodes in a container use its engine, and the stored topology must say so.
      const values = {
        ...flags.values,
        nodes: String(countOf(loaded)),
        runtime: runtime === 'auto' ? 'docker' : runtime,
      };
      const shape = topologyFromFlags({ ...flags, values }, readLocalClusterDefaults(LOCAL_DEFAULTS_FILE));
      const { name, apiPort: port, peerPort } = shape.nodes[0]!;
      const state = restoredStateOf(loaded, { name, host: '127.0.0.1', port, peerPort, runtime: shape.runtime });
      return await startRestoredClusterInContainer(layout, {
        shape,
        async seed(container) {
          await copyRestoredNodeInto(container, { shape, state });
          await writeMarker(layout.directory, loaded);
        },
      });
    },
  };
}

/**
 * Returns the backup from which the node in this directory was restored, or undefined if the node has not been built
 * yet.
 * @throws CLI_NOT_EMPTY.
 */
function begunIn(directory: string): string | undefined {
  if (!pathExistsOrThrow(directory)) return undefined;
  if (!statSync(directory).isDirectory())
    throw new KontikiError('CLI_NOT_EMPTY', `${directory} is a file; name a new directory with --data`, 'never');
  const entries = contentsOf(directory);
  // The node is fully built if its settings exist, since they are written last, or if `runtime` exists, which a node
  // creates when it first runs.
  const isBuilt =
    hasBackgroundNode(directory) ||
    pathExistsOrThrow(join(directory, 'runtime')) ||
    entries.includes(NODE_CONTAINER_INFO_FILE);
  if (entries.includes(MARKER)) return isBuilt ? readFileSync(join(directory, MARKER), 'utf8').trim() : undefined;
  if (entries.length === 0) return undefined;
  const message = `${directory} is not empty, and a restore never overwrites a node; name a new directory with --data`;
  throw new KontikiError('CLI_NOT_EMPTY', message, 'never');
}

/** Lists a directory, ignoring the entries of an empty disk and the leftovers of an interrupted marker write. */
const contentsOf = (directory: string): string[] =>
  listOccupiedEntries(directory).filter((name) => name === MARKER || !name.includes(MARKER));

const writeMarker = (directory: string, { backup }: LoadedClusterBackup): Promise<void> =>
  writeOutputFile(join(directory, MARKER), `${backup}\n`, { isSecret: true });

/** Applies the plan to the backup's state. */
function restoredStateOf(
  { header, clusterKey, store, operations }: LoadedClusterBackup,
  node: RestoredNode,
): RestoredState {
  const knownRevision = store.revision;
  applyWithoutConsensus(store, header.term + 1, operations, 'restore');
  assert(store.revision > knownRevision, `the store has refused the ${operations.length} changes of the restore`);
  return { store, header, clusterKey, knownRevision, node };
}

async function prepare(directory: string, loaded: LoadedClusterBackup, node: RestoredNode): Promise<void> {
  await createGitIgnoredDirectory(directory);
  await (await findSupervisor(directory))?.stop();
  // Detect a wrong address or a port in use before the address is written into certificates.
  await runHostPreflightChecks(directory, undefined, buildFirstNodeSettings(node));
  if ((await dataDirectoryHolderPid(directory)) !== undefined || begunIn(directory) !== undefined)
    throw new KontikiError('CLI_NOT_EMPTY', `another command is using ${directory}; wait for that one`, 'later');
  for (const name of contentsOf(directory)) if (name !== MARKER) rmSync(join(directory, name), { recursive: true });
  await writeMarker(directory, loaded);
  await buildRestoredNode(directory, restoredStateOf(loaded, node));
}

/** Shows the restore's progress until it finishes. Ctrl-C stops only this command; the node continues the restore. */
async function follow(
  layout: ClusterFileLayout,
  { place, isPartial }: RestoreSource & { isPartial: boolean },
  signal: AbortSignal | undefined,
): Promise<ClusterRestoreResult> {
  const shape = readClusterTopology(layout);
  // Use only this machine's node, because other nodes cannot read files on this machine.
  const own = { ...shape, nodes: shape.nodes.slice(0, 1) };
  const post = async (body: object): Promise<ClusterRestoreProgress> => {
    const request = { method: 'POST', path: '/cluster/v1/restores/cluster', body, timeoutMs: ANSWER_MS };
    return (await requestWithFailover(layout, own, request)) as ClusterRestoreProgress;
  };
  let restarts = 0;
  console.log('');
  const { end, error } = await followRestore({
    async request(isFirst) {
      const progress = await post(isFirst ? { place, isPartial } : {});
      if (progress.error !== CLUSTER_RESTORE_FORGOTTEN || restarts === RESTARTS_MAX) return progress;
      restarts += 1;
      return await post({ place, isPartial });
    },
    print: console.log,
    describeWork: ({ filling }) =>
      filling &&
      `filling ${filling.claim}: ${formatMebibytes(filling.doneBytes)} of ${formatMebibytes(filling.usedBytes)}`,
    signal,
  });
  if (end === undefined) throw new KontikiError('RESTORE_FAILED', `${error}; repeat the command to continue`, 'later');
  return end;
}

function report(result: ClusterRestoreResult): number {
  const { restored, failed, lost, exposed, unready, lostImages = [], partial = [] } = result;
  const isWhole = failed.length + lost.length + lostImages.length + partial.length === 0;
  const hidden = unready.length - UNREADY_SHOWN_MAX;
  const volumes = `${restored} ${restored === 1 ? 'volume' : 'volumes'}`;
  const pods = unready.length === 0 ? 'all Pods are ready' : 'some Pods are not ready';
  const lines = [
    '',
    ...[...failed, ...lost, ...partial, ...lostImages].map((one) => `NOT RESTORED ${one}`),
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
    ...(lostImages.length > 0
      ? [withUserInvocation("Pods wait for images that are not restored: load them with 'kontiki image load'")]
      : []),
    ...(exposed.length > 0
      ? [`these volumes lack replicas until more machines have joined: ${exposed.join(', ')}`]
      : []),
  ];
  for (const line of lines) console.log(line);
  return isWhole && unready.length === 0 ? 0 : 1;
}
