/**
 * `kontiki upgrade FILE`: installs another release on this machine's node, and rolls back if the node does not become
 * ready. The node's containers keep running. The command starts and finishes only while the cluster can tolerate the
 * loss of one more voter, so that an operator can upgrade machine by machine.
 * Read next: upgrade/guard.ts (what is checked), upgrade/installed.ts (how the program is replaced), upgrade/plan.ts
 * (`--plan`).
 */
import { execFile } from 'node:child_process';
import { join, resolve } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { STORE_COMMAND_VERSIONS } from '#src/consensus/store/codec.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readDecryptedKeyFile } from '#src/host/locked-keys.ts';
import { restartSystemdUnit } from '#src/host/supervisor.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { readAgentStatusFile } from '../../local/agent-status.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { waitFor } from '#src/local/processes.ts';
import { systemdUnitsOfDirectory } from '#src/local/installed-units.ts';
import { hasBackgroundNode, hasNodeIdentity, nodeStartAdvice } from '../../machine/machine.ts';
import { findSupervisor } from '../../machine/supervisor.ts';
import { observeOwnNode, prepareServerRestart, waitForHealthyCluster, waitForOwnNode } from '../../upgrade/guard.ts';
import { installedProgram, installRelease } from '../../upgrade/installed.ts';
import { formatDowngradeCommands, showUpgradePlan } from '../../upgrade/plan.ts';
import { readRelease, type ReleaseFile } from '../../upgrade/release-file.ts';
import { DATA_FLAG, readIntegerFlag, JSON_FLAG, NODE_DATA_FLAG, readFlags, readTextFlag } from '../../usage.ts';

const COMMAND_MS = 300_000;

export const UPGRADE_FLAGS = {
  data: NODE_DATA_FLAG,
  wait: {
    type: 'string',
    value: 'SECONDS',
    default: '120',
    meaning: 'how long to wait for a healthy cluster, and for the new release',
  },
  force: { type: 'boolean', meaning: 'even if the cluster cannot survive another failure' },
} as const;

export const UPGRADE_PLAN_FLAGS = {
  plan: { type: 'boolean', meaning: 'only show what an upgrade of all machines would do' },
  data: DATA_FLAG,
  json: JSON_FLAG,
} as const;

const printStep = (mark: string, text: string): void => console.log(`  ${mark} ${text}`);

export async function upgradeCommand(args: string[]): Promise<number> {
  if (args.includes('--plan')) return await plan(args);
  const flags = readFlags(args, UPGRADE_FLAGS, 1);
  const waitMs = readIntegerFlag(flags, 'wait', 120, { min: 1, max: 3600 }) * 1000;
  const directory = readTextFlag(flags, 'data', DATA_FLAG.default);
  // The systemd unit may run a copy of the program rather than the executable that the user invoked.
  const [program, ...others] = systemdUnitsOfDirectory(directory)[0]?.program ?? [];
  const installed = installedProgram(others.length === 0 ? program : undefined);
  const layout = clusterFileLayoutOf(directoryIn(directory));
  const release = await readRelease(resolve(flags.positionals[0] ?? ''));
  const isAgent = readAgentStatusFile(layout.directory) !== undefined;
  const guard = { layout, waitMs, isForced: flags.values['force'] === true, printStep };
  const before = await waitForOwnNode(guard);
  const server = before.state === 'server' ? before.status : undefined;
  // An agent has no Raft log, so its command version needs no check.
  if (!isAgent) requireReleaseCanReadRaftLog(release, server);
  const restart = await restarterOf(layout, installed.file);
  const formerly = before.status?.version;
  printStep(
    '✔',
    `${release.version} is intact and runs here${formerly === undefined ? '' : `; the node has ${formerly}`}`,
  );

  if (server !== undefined) await prepareServerRestart(guard, server);
  const goBack = await installRelease(installed, release);
  const beganMs = performance.now();
  try {
    await restart();
    await untilReady(layout, release.version, waitMs);
  } catch (error) {
    printStep('✘', `${release.version} did not become ready: ${errorMessageOf(error)}`);
    goBack();
    await restart();
    await untilReady(layout, formerly, waitMs);
    throw new KontikiError(
      'CLI_UPGRADE',
      `the node runs ${formerly ?? 'the old release'} again; its log says why`,
      'never',
    );
  }
  const awayMs = performance.now() - beganMs;
  printStep(
    '✔',
    `the node is ready with ${release.version} after ${(awayMs / 1000).toFixed(1)} s; the previous release is kept until the next upgrade`,
  );
  if (isAgent) {
    // Skip the health check: an agent may not query the cluster's health, and its restart does not affect the servers.
    printStep('✔', 'a server answers this agent: continue with the next machine');
    return 0;
  }
  if (guard.isForced) {
    printStep('!', "--force skips the check of the cluster's health: see 'kontiki status' before the next machine");
    return 0;
  }
  await waitForHealthyCluster(guard, 'leave the other machines as they are until that is fixed');
  printStep('✔', 'the cluster is healthy: continue with the next machine');
  return 0;
}

async function plan(args: string[]): Promise<number> {
  const flags = readFlags(args, UPGRADE_PLAN_FLAGS, 'optional');
  const [file] = flags.positionals;
  const release = file === undefined ? undefined : await readRelease(resolve(file));
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  return await showUpgradePlan(layout, readClusterTopology(layout), { release, isJson: flags.values['json'] === true });
}

function directoryIn(directory: string): string {
  if (hasNodeIdentity(directory)) return directory;
  const what = pathExistsOrThrow(join(directory, 'cluster.json'))
    ? `${directory} is a local cluster: 'kontiki down', replace the program, 'kontiki up'`
    : `${directory} has no node; name its data directory with --data`;
  throw new KontikiError('CLI_NO_NODE', what, 'never');
}

/**
 * Checks that the release can read all commands in the node's Raft log. An unresponsive node is assumed to have used
 * the highest command version of the current program.
 * @throws CLI_DATA_FORMAT.
 */
export function requireReleaseCanReadRaftLog(
  release: ReleaseFile,
  node: Pick<KontikiNodeStatus, 'replica'> | undefined,
): void {
  const used = node?.replica.commandVersion ?? STORE_COMMAND_VERSIONS.max;
  if (release.commandVersionMax >= used) return;
  const message = `${release.version} reads command versions up to ${release.commandVersionMax}, and the data of this node has version ${used}`;
  const remedy = `${formatDowngradeCommands(used, release.commandVersionMax)} first; see 'Downgrade' in docs/upgrade.md`;
  throw new KontikiError('CLI_DATA_FORMAT', `${message}; ${remedy}`, 'never');
}

/**
 * Returns a function that restarts the node, through its systemd unit or in the way that `kontiki up --host` and
 * `kontiki join` started it.
 * @throws CLI_NO_RESTART, KEY_FILE.
 */
async function restarterOf({ directory }: ClusterFileLayout, program: string): Promise<() => Promise<void>> {
  const unit = (await findSupervisor(directory))?.unit;
  if (unit !== undefined) return async () => await restartSystemdUnit(unit);
  if (!hasBackgroundNode(directory)) {
    const message = `the node in ${directory} was started by hand, or does not run: no systemd unit can restart it`;
    throw new KontikiError(
      'CLI_NO_RESTART',
      `${message}; stop it and replace the program; then ${nodeStartAdvice(directory)}`,
      'never',
    );
  }
  // Check in advance that pki.json can be decrypted. A node that this command starts needs the operator's key to
  // decrypt it, whether it runs the new release or is rolled back to the old one.
  const keys = join(directory, 'pki.json');
  if (pathExistsOrThrow(keys)) readDecryptedKeyFile(keys, createCrypto());
  return async () => {
    if ((await dataDirectoryHolderPid(directory)) !== undefined)
      await call(program, ['down', '--keep', '--data', directory]);
    await call(program, ['up', '--data', directory]);
  };
}

async function call(program: string, args: string[]): Promise<void> {
  await new Promise<void>((done, fail) => {
    execFile(program, args, { timeout: COMMAND_MS }, (error, _stdout, stderr) => {
      if (error === null) done();
      else fail(new KontikiError('CLI_RESTART', stderr.trim() || error.message, 'later', error));
    });
  });
}

async function untilReady(layout: ClusterFileLayout, version: string | undefined, waitMs: number): Promise<void> {
  let last = 'it does not answer';
  try {
    await waitFor('the restart', waitMs, async () => {
      const { status } = await observeOwnNode(layout);
      const running = status?.version ?? version;
      if (status !== undefined) last = status.unready ?? `it still runs ${running}`;
      return status?.ready === true && (version === undefined || running === version) ? true : undefined;
    });
  } catch (error) {
    throw new KontikiError('CLI_TIMEOUT', `${errorMessageOf(error)}: ${last}`, 'later', error);
  }
}
