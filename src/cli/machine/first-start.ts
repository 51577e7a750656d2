/**
 * The first start of this machine's node: `kontiki up --host` bootstraps a new cluster, and `kontiki join` joins an
 * existing cluster.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { createGitIgnoredDirectory, pathExistsOrThrow, writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { MAY_BOOTSTRAP_FILE } from '#src/node/membership/founding.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { dataFlagSuffix, quoteShellWord } from '../usage.ts';
import { chooseSupervisor, type SupervisorPreferences } from './install.ts';
import { hasNodeIdentity } from './machine.ts';
import type { NodeSettingsFile } from './preflight.ts';
import { applyFirstStartSettings, editNodeSettingsFile, removeJoinTokenFromSettings } from './settings-file.ts';
import { checkHostBeforeStart, createStartupStatusPrinter, startNodeAndWait } from './start.ts';
import { findSupervisor, settingsFileOf, whileNodeStopped } from './supervisor.ts';

const TOKEN_SECONDS = 3600;
const TIMEOUT_MS = 15_000;

/**
 * Sets up and starts a new node. If the start fails before the node is a member, neither settings nor a systemd unit
 * remain. `onReady` runs before the join command is printed.
 * @throws CLI_NODE_THERE, CLI_PREFLIGHT.
 */
export async function startNewNode(
  directory: string,
  settings: NodeSettingsFile,
  { onReady, ...wish }: SupervisorPreferences & { onReady?: () => Promise<void> },
): Promise<number> {
  await requireEmpty(directory);
  const line = createStartupStatusPrinter();
  const choice = await chooseSupervisor(directory, wish);
  const { supervisor } = choice;
  const file = settingsFileOf(supervisor);
  await createGitIgnoredDirectory(directory);
  // Stop any existing node first: a node without data may be in a restart loop and holding the ports.
  await (await findSupervisor(directory))?.stop();
  await checkHostBeforeStart(directory, { first: settings }, line);

  const permit = join(directory, MAY_BOOTSTRAP_FILE);
  const undoSteps: (() => Promise<void>)[] = [];
  let address: string | undefined;
  try {
    undoSteps.push(await choice.install());
    await whileNodeStopped(supervisor, async () => {
      undoSteps.push(await editNodeSettingsFile(file, (document) => applyFirstStartSettings(document, settings)));
      if (settings.join === undefined) await writePrivateFileAtomically(permit, '');
      else rmSync(permit, { force: true });
    });
    address = await startNodeAndWait(supervisor, { line, why: choice.why, joinedThrough: settings.join?.server });
  } catch (error) {
    if (hasNodeIdentity(directory)) throw error;
    await supervisor.stop().catch(() => undefined); // The unit may not exist yet.
    rmSync(permit, { force: true });
    for (const undo of undoSteps.toReversed()) await undo();
    throw error;
  }
  await removeJoinTokenFromSettings(file);
  await onReady?.();
  if (address === undefined) return 0;
  const layout = clusterFileLayoutOf(directory);
  const { token } = (await requestWithFailover(layout, readClusterTopology(layout), {
    method: 'POST',
    path: '/cluster/v1/join-tokens',
    body: { lifeSeconds: TOKEN_SECONDS },
    timeoutMs: TIMEOUT_MS,
  })) as { token: string };
  line(' ', 'next', 'on another machine, within an hour:');
  console.log(`kontiki join ${token}@${address}`);
  return 0;
}

/** Checks that the directory holds no cluster or node yet. @throws CLI_NODE_THERE. */
async function requireEmpty(directory: string): Promise<void> {
  const there = (what: string): KontikiError => new KontikiError('CLI_NODE_THERE', `${directory} has ${what}`, 'never');
  if (pathExistsOrThrow(clusterFileLayoutOf(directory).shapeFile))
    throw there('a local cluster; name another directory with --data');
  if (!hasNodeIdentity(directory)) return;
  if ((await findSupervisor(directory)) === undefined)
    throw there(`the data of a node; 'kontiki server --data ${quoteShellWord(directory)} --name NAME' starts it again`);
  throw there(
    `a node already; 'kontiki up${dataFlagSuffix(directory)}' starts it again, and --anew rejoins it with its volumes`,
  );
}
