/**
 * `kontiki recover`: creates a new single-member cluster from a surviving data directory when quorum is permanently
 * lost. It first shows what each directory contains and what would be lost, then makes a backup copy of the chosen one.
 * The members of the old cluster cannot rejoin.
 */
import { existsSync, realpathSync } from 'node:fs';
import { createInterface } from 'node:readline/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDataplane } from '#src/drivers/dataplane/dataplane.ts';
import { createRandom } from '#src/drivers/random.ts';
import { readSystemdUnitState } from '#src/host/supervisor.ts';
import { nodeIpInPodCidr } from '#src/kubelet/addresses.ts';
import {
  type DataDirectoryState,
  inspectDataDirectory,
  isRecoveryAmbiguous,
  mostCompleteDirectory,
  recoverAsNewCluster,
} from '#src/node/recovery/recover.ts';
import {
  copyDurably,
  LOST_NODES_ADVICE,
  type OpenedDataDirectory,
  openStoppedNodeDirectory,
  createErrorsOnlyLog,
} from '../../local/data-directory.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { readNodeIdentityFile } from '../../machine/anew.ts';
import { findNodeDataDirectory } from '#src/local/default-data.ts';
import { hasNodeIdentity, nodeStartAdvice } from '../../machine/machine.ts';
import { findSupervisor, type Supervisor } from '../../machine/supervisor.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { JSON_FLAG, quoteShellWord, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { observeClusterLiveness } from './recover-guard.ts';
import {
  buildRecoveryReport,
  formatRecoveryTable,
  QUORUM_SURVIVES_MESSAGE,
  type RecoveryReport,
} from './recover-report.ts';

export const RECOVER_FLAGS = {
  use: { type: 'string', value: 'DIR', meaning: 'recover from this directory instead of the most complete one' },
  yes: { type: 'boolean', meaning: 'do not ask for confirmation' },
  force: { type: 'boolean', meaning: 'even if a quorum could be restarted or is running elsewhere' },
  json: JSON_FLAG,
} as const;

interface Choice {
  /** The data directory from which the new cluster is created. If undefined, the most complete directory is used. */
  use: string | undefined;
  yes: boolean;
  force: boolean;
  isJson: boolean;
}

/** The result of `kontiki recover`, as `--json` prints it. */
interface Outcome {
  directories: RecoveryReport['rows'];
  voters: string[];
  /** True if the surviving nodes form a quorum and could simply be started. */
  isQuorum: boolean;
  /** Sentences that describe which data is lost and what the recovery did. */
  notes: string[];
  /** The data directory chosen for recovery: the directory given with `--use`, or else the most complete directory. */
  chosen: string;
  /** The new cluster, and the backup copy that was made first. Absent if nothing was changed. */
  recovered?: { cluster: string; node: string; copy: string };
}

export async function recoverCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, RECOVER_FLAGS, 'any');
  // Each directory is opened once: a second attempt would find the lock that this command already holds.
  const named = flags.positionals.length > 0 ? flags.positionals : [findNodeDataDirectory() ?? []].flat();
  const directories = [...new Set(named.map(realPathOf))];
  if (directories.length === 0) throw new UsageError('name the surviving data directories');
  const given = readTextFlag(flags, 'use', '');
  const use = given === '' ? undefined : realPathOf(given);
  if (use !== undefined && !directories.includes(use))
    throw new UsageError(`--use is '${given}'; it must be one of the given directories`);
  const opened: OpenedDataDirectory[] = [];
  const isSet = (name: keyof typeof RECOVER_FLAGS): boolean => flags.values[name] === true;
  const paused: Supervisor[] = [];
  try {
    for (const directory of directories) {
      paused.push(...(await pauseUnit(directory, isSet('force'))));
      opened.push(await openStoppedNodeDirectory(directory));
    }
    return await recover(opened, { use, yes: isSet('yes'), force: isSet('force'), isJson: isSet('json') });
  } finally {
    for (const { disk } of opened) await disk.unlock();
    for (const supervisor of paused) await supervisor.start();
  }
}

/**
 * Stops the directory's systemd unit if it is active, and returns it; systemd could otherwise restart even a failing
 * node at any moment.
 * @throws CLI_CLUSTER_LIVES, so that a node of a working cluster is not stopped needlessly.
 */
async function pauseUnit(directory: string, force: boolean): Promise<Supervisor[]> {
  const supervisor = hasNodeIdentity(directory) ? await findSupervisor(directory) : undefined;
  if (supervisor?.unit === undefined || !(await readSystemdUnitState(supervisor.unit)).isActive) return [];
  const cluster = force
    ? undefined
    : await observeClusterLiveness(directory, readNodeIdentityFile(clusterFileLayoutOf(directory)));
  if (cluster !== undefined && cluster.state !== 'lost') {
    const message =
      cluster.state === 'unknown'
        ? cluster.why
        : `this cluster is running, and ${cluster.leader} leads it, so there is nothing to recover; if this node fails, let it rejoin (see 'A lost disk' in docs/repair.md)`;
    throw new KontikiError('CLI_CLUSTER_LIVES', `${message}; to create a second cluster anyway, add --force`, 'never');
  }
  await supervisor.stop();
  return [supervisor];
}

async function recover(opened: OpenedDataDirectory[], choice: Choice): Promise<number> {
  const { use } = choice;
  const clusters = new Set(opened.map(({ identity }) => identity.clusterId));
  if (clusters.size > 1) {
    const whose = opened.map(({ path, identity }) => `${path} of ${identity.clusterId}`).join(', ');
    throw new KontikiError('CLI_FOREIGN', `these are directories of different clusters: ${whose}`, 'never');
  }
  const held: DataDirectoryState<OpenedDataDirectory>[] = [];
  const unread: string[] = [];
  for (const one of opened) {
    try {
      held.push(await inspectDataDirectory(one));
    } catch (error) {
      unread.push(`${one.path}: ${errorMessageOf(error)}`);
    }
  }
  const best = use === undefined ? mostCompleteDirectory(held) : held.find((one) => one.opened.path === use);
  if (best === undefined) {
    const message = `${use === undefined ? 'no directory can' : `${use} cannot`} be read: ${unread.join('; ')}`;
    throw new KontikiError(
      'CLI_NOTHING_LEFT',
      `${message}. Restore a backup instead ('kontiki snapshot restore')`,
      'never',
    );
  }
  const report = buildRecoveryReport(held, unread, best);
  const notes: string[] = [];
  const printLine = (line: string): void => void (choice.isJson ? notes.push(line.trim()) : console.log(line));
  if (!choice.isJson) console.log(formatRecoveryTable(report));
  for (const line of report.lines) printLine(line);
  let recovered: Outcome['recovered'];
  if (await isWanted({ best, held, unread, isQuorum: report.isQuorum }, choice, printLine))
    recovered = await beginFrom(best, held, printLine);
  else printLine('nothing was changed');
  if (choice.isJson) {
    const { rows: directories, voters, isQuorum } = report;
    const outcome: Outcome = { directories, voters, isQuorum, notes, chosen: best.opened.path };
    console.log(JSON.stringify({ ...outcome, ...(recovered && { recovered }) }, null, 2));
  }
  return recovered === undefined ? 1 : 0;
}

type PrintLine = (line: string) => void;

/**
 * Decides whether to go ahead and create a new cluster.
 * @throws CLI_QUORUM_LEFT, CLI_CLUSTER_LIVES, and CLI_WHICH if `--yes` would confirm an unsafe choice.
 */
async function isWanted(
  found: {
    best: DataDirectoryState<OpenedDataDirectory>;
    held: DataDirectoryState<OpenedDataDirectory>[];
    unread: string[];
    isQuorum: boolean;
  },
  { use, yes, force, isJson }: Choice,
  say: PrintLine,
): Promise<boolean> {
  const { best, held, unread, isQuorum } = found;
  if (isQuorum && !force) {
    if (yes)
      throw new KontikiError('CLI_QUORUM_LEFT', `${QUORUM_SURVIVES_MESSAGE}; to recover anyway, add --force`, 'never');
    return false;
  }
  const cluster = force ? undefined : await observeClusterLiveness(best.opened.path, best.opened.identity);
  if (cluster !== undefined && cluster.state !== 'lost') {
    const lives =
      cluster.state === 'unknown'
        ? cluster.why
        : `this cluster is still running without these directories, and ${cluster.leader} leads it: start the node again, or let it rejoin (see 'A lost disk' in docs/repair.md)`;
    if (yes)
      throw new KontikiError('CLI_CLUSTER_LIVES', `${lives}; to create a second cluster anyway, add --force`, 'never');
    say(`\n${lives}`);
    return false;
  }
  const isOpen = use === undefined && (unread.length > 0 || isRecoveryAmbiguous(best, held));
  if (isOpen) say('\ndamage may hide which directory is newest; choose one with --use DIR');
  if (isOpen && yes)
    throw new KontikiError(
      'CLI_WHICH',
      `--yes alone is not enough here; add --use ${quoteShellWord(best.opened.path)}, or another`,
      'never',
    );
  if (yes) return true;
  const { nodeName } = best.opened.identity;
  if (process.stdin.isTTY && !isJson) return await agreed(nodeName);
  say(
    `\nto make ${nodeName} a new cluster of one, add ${isOpen ? `--use ${quoteShellWord(best.opened.path)} ` : ''}--yes`,
  );
  return false;
}

async function beginFrom(
  best: DataDirectoryState<OpenedDataDirectory>,
  held: DataDirectoryState<OpenedDataDirectory>[],
  say: PrintLine,
): Promise<NonNullable<Outcome['recovered']>> {
  const { path, identity } = best.opened;
  const copy = `${path}.before-recover-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}`;
  if (existsSync(copy)) throw new KontikiError('CLI_FILE_EXISTS', `${copy} already exists; move it away`, 'never');
  // Make a backup copy first, because the next steps modify the original.
  copyDurably(path, copy);
  say(`copied to ${copy}`);
  const ports = { log: createErrorsOnlyLog(), random: createRandom(), crypto: createCrypto(), clock: createClock() };
  const fresh = await recoverAsNewCluster(best, held, ports);
  await removeOldNetwork(identity);
  say(
    `${identity.nodeName} is the only voter of cluster ${fresh.clusterId} now; ${withUserInvocation(nodeStartAdvice(path))}`,
  );
  say('agents reconnect within a minute if this node has the address of a former server');
  say('to rejoin the other servers with their volumes, run on each:');
  say(`  kontiki join TOKEN@HOST:PORT --anew    (the token is in ${path}/join-token)`);
  say(LOST_NODES_ADVICE);
  return { cluster: fresh.clusterId, node: identity.nodeName, copy };
}

/**
 * Removes the packet rules that killed nodes left behind. The new cluster uses the same addresses, and where it has no
 * rule of its own (a Service without Pods), an old rule would send clients to the wrong Pod. The new cluster's Pods are
 * reconnected afterwards.
 */
async function removeOldNetwork({ clusterId, podCidr, ranges }: StoredNodeIdentity): Promise<void> {
  try {
    const { dataplane } = await createDataplane({ log: createErrorsOnlyLog() });
    const network = { clusterPodCidr: ranges.pods, serviceCidr: ranges.services };
    await dataplane.prepareNode({ clusterId, podCidr, nodeIp: nodeIpInPodCidr(podCidr), ...network });
    await dataplane.removeAll();
  } catch (error) {
    const remedy = 'a reboot removes them';
    console.error(
      `rules of the old cluster in the network of this machine were not removed: ${errorMessageOf(error)}; ${remedy}`,
    );
  }
}

/**
 * Resolves symbolic links, so that different paths to one directory are recognized as the same. A missing directory is
 * rejected later.
 */
function realPathOf(directory: string): string {
  try {
    return realpathSync(directory);
  } catch {
    return directory;
  }
}

async function agreed(nodeName: string): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  try {
    const answer = await terminal.question(`\nmake ${nodeName} a new cluster of one? Type yes: `);
    return answer.trim() === 'yes';
  } finally {
    terminal.close();
  }
}
