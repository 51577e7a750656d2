/**
 * `kontiki join … --anew`: rejoins this machine's node to a cluster, after it was removed or after the cluster was
 * restored elsewhere. Its volumes and containers are kept. Its old membership data is moved aside rather than deleted,
 * because it may be the last copy of some data.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { pathExistsOrThrow, writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { AGENT_STATUS_FILE } from '#src/host/last-addresses.ts';
import { AWAITS_JOIN_FILE, MAY_BOOTSTRAP_FILE } from '#src/node/membership/founding.ts';
import type { ClusterFileLayout } from '#src/local/layout.ts';
import { quoteShellWord } from '../usage.ts';
import { NODE_IDENTITY_FILE } from './machine.ts';
import { editNodeSettingsFile, removeJoinTokenFromSettings } from './settings-file.ts';
import { startNode } from './start.ts';
import { findSupervisor, settingsFileOf, whileNodeStopped } from './supervisor.ts';

/**
 * The entries of a data directory that belong to the node's cluster membership. The identity file is moved last, so
 * that an interrupted command can be repeated.
 */
export const MEMBERSHIP_FILES = [
  ...['consensus', 'cleaned', 'federation', 'telemetry'],
  ...['lists', 'ingress-key', AGENT_STATUS_FILE, MAY_BOOTSTRAP_FILE],
  ...[
    'boots',
    'copy',
    'birth.json',
    'joining',
    'join-token',
    'admin.json',
    'kubeconfig',
    'pki.json',
    NODE_IDENTITY_FILE,
  ],
];

export type JoinTarget = { server: string; token: string };

/** Reads the node's identity file from a data directory. @throws CLI_NO_NODE. */
export function readNodeIdentityFile({ directory, shapeFile }: ClusterFileLayout): StoredNodeIdentity {
  const file = join(directory, NODE_IDENTITY_FILE);
  if (pathExistsOrThrow(file)) return JSON.parse(readFileSync(file, 'utf8')) as StoredNodeIdentity;
  const what = pathExistsOrThrow(shapeFile) ? 'is a local cluster, whose nodes are servers' : 'has no node';
  throw new KontikiError('CLI_NO_NODE', `${directory} ${what}; name the data directory of a node with --data`, 'never');
}

/**
 * Configures a stopped node to join a cluster at its next start. Call it before removing the membership data, so that
 * the directory can never bootstrap a new cluster. Returns a function that undoes the change.
 * @throws CONFIG_INVALID, CLI_CANNOT_WRITE.
 */
export async function configureStoppedNodeToJoin(
  { directory, file }: { directory: string; file: string },
  role: 'server' | 'agent',
  joining: JoinTarget,
): Promise<() => Promise<void>> {
  const restoreSettings = await editNodeSettingsFile(file, (settings) => {
    if (role === 'agent') settings.set('role', role);
    else settings.delete('role');
    settings.set('join', joining);
  });
  await writePrivateFileAtomically(join(directory, AWAITS_JOIN_FILE), '');
  return async () => {
    rmSync(join(directory, AWAITS_JOIN_FILE), { force: true });
    await restoreSettings();
  };
}

/** Moves the membership files into a new subdirectory, and returns its path. */
export function archiveMembershipFiles(directory: string, now = new Date()): string {
  const aside = join(directory, `before-join-${now.toISOString().slice(0, 19).replaceAll(':', '')}`);
  mkdirSync(aside, { mode: 0o700 });
  for (const name of MEMBERSHIP_FILES)
    if (pathExistsOrThrow(join(directory, name))) renameSync(join(directory, name), join(aside, name));
  return aside;
}

function putBack(directory: string, aside: string): void {
  for (const name of MEMBERSHIP_FILES) rmSync(join(directory, name), { recursive: true, force: true });
  for (const name of readdirSync(aside)) renameSync(join(aside, name), join(directory, name));
  rmSync(aside, { recursive: true });
}

export async function rejoinCluster(layout: ClusterFileLayout, joining: JoinTarget, asAgent: boolean): Promise<number> {
  const { directory } = layout;
  const { nodeName, role } = readNodeIdentityFile(layout);
  const supervisor = await findSupervisor(directory);
  if (supervisor === undefined) throw startedByHand(directory);
  const file = settingsFileOf(supervisor);
  const { undo, aside } = await whileNodeStopped(supervisor, async () => ({
    undo: await configureStoppedNodeToJoin({ directory, file }, asAgent ? 'agent' : (role ?? 'server'), joining),
    aside: archiveMembershipFiles(directory),
  }));
  try {
    await startNode(supervisor);
  } catch (error) {
    await whileNodeStopped(supervisor, async () => {
      putBack(directory, aside);
      await undo();
    });
    console.error(
      `  ! ${nodeName} is stopped, and its directory is unchanged; its containers keep running. Fix the following:`,
    );
    throw error;
  }
  await removeJoinTokenFromSettings(file);
  console.log(`  ${nodeName} has rejoined with its volumes; its old membership data is in`);
  console.log(`  ${quoteShellWord(aside)}: delete it once you have checked that nothing is missing`);
  return 0;
}

function startedByHand(directory: string): KontikiError {
  const remedy = `stop it, remove all in ${directory} but runtime, volumes, kubelet and logs, and start it with the new join token`;
  return new KontikiError('CLI_NO_RESTART', `the node in ${directory} was started by hand; ${remedy}`, 'never');
}
