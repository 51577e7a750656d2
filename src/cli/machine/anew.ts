/**
 * `kontiki join … --anew`: this machine's node rejoins a cluster, after its removal or after the cluster was restored
 * elsewhere. Its volumes and containers stay. Its old membership data is moved aside, not deleted: it may be the last copy of
 * something.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Identity } from '#src/cluster/identity.ts';
import { isThere } from '#src/host/cluster-files.ts';
import { AGENT_STATUS } from '#src/host/last-addresses.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { readSettingsDocument, readTextFile } from '#src/host/user-files.ts';
import { READY_DEADLINE_MS } from '../local/first-start.ts';
import type { Layout } from '../local/layout.ts';
import { waitFor } from '../local/processes.ts';
import { shellWord } from '../usage.ts';
import { nodeOfMachine, type RunningNode } from './node-of-machine.ts';

export const IDENTITY = 'identity.json';
/** What a data directory has of its membership. The identity goes last: until then a command can be repeated. */
export const OF_MEMBERSHIP = [
  ...['consensus', 'cleaned', 'federation', 'telemetry'],
  ...['lists', AGENT_STATUS],
  ...['boots', 'copy', 'birth.json', 'joining', 'join-token', 'admin.json', 'kubeconfig', 'pki.json', IDENTITY],
];

export type Joining = { server: string; token: string };

/** Faults: CLI_NO_NODE. */
export function identityIn({ directory, shapeFile }: Layout): Identity {
  const file = join(directory, IDENTITY);
  if (isThere(file)) return JSON.parse(readFileSync(file, 'utf8')) as Identity;
  const what = isThere(shapeFile) ? 'is a local cluster, whose nodes are servers' : 'has no node';
  throw new Fault('CLI_NO_NODE', `${directory} ${what}; name the data directory of a node with --data`, 'never');
}

/** Comments in the file stay. Faults: CONFIG_INVALID, CLI_CANNOT_WRITE. */
export async function writeJoining(file: string, role: 'server' | 'agent', joining: Joining): Promise<void> {
  const settings = readSettingsDocument(file).document;
  try {
    if (role === 'agent') settings.set('role', role);
    else settings.delete('role');
    settings.set('join', joining);
    await writeOutput(file, settings.toString(), { isSecret: true });
  } catch (error) {
    throw new Fault('CONFIG_INVALID', `the role cannot be written to ${file}: ${messageOf(error)}`, 'never', error);
  }
}

/** systemd does not wait for it. */
export const untilJoined = async ({ directory }: Layout): Promise<true> =>
  await waitFor('the node to join the cluster', READY_DEADLINE_MS, () =>
    Promise.resolve(isThere(join(directory, IDENTITY)) ? true : undefined),
  );

/** Returns the folder with what was put aside. */
export function putAside(directory: string, now = new Date()): string {
  const aside = join(directory, `before-join-${now.toISOString().slice(0, 19).replaceAll(':', '')}`);
  mkdirSync(aside, { mode: 0o700 });
  for (const name of OF_MEMBERSHIP)
    if (isThere(join(directory, name))) renameSync(join(directory, name), join(aside, name));
  return aside;
}

function putBack(directory: string, aside: string): void {
  for (const name of OF_MEMBERSHIP) rmSync(join(directory, name), { recursive: true, force: true });
  for (const name of readdirSync(aside)) renameSync(join(aside, name), join(directory, name));
  rmSync(aside, { recursive: true });
}

export async function joinAnew(layout: Layout, joining: Joining, asAgent: boolean): Promise<number> {
  const { directory } = layout;
  const { nodeName, role } = identityIn(layout);
  const node = await nodeHere(directory);
  const settings = readTextFile(node.settings);
  await node.stop();
  const aside = putAside(directory);
  try {
    await writeJoining(node.settings, asAgent ? 'agent' : (role ?? 'server'), joining);
    await node.start();
    await untilJoined(layout);
  } catch (error) {
    await node.stop().catch(() => undefined); // It may have ended by itself.
    putBack(directory, aside);
    await writeOutput(node.settings, settings, { isSecret: true });
    console.error(
      `  ! ${nodeName} is stopped, and its directory is unchanged; its containers keep running. Fix the following:`,
    );
    throw error;
  }
  console.log(`  ${nodeName} has rejoined with its volumes; its old membership data is in`);
  console.log(`  ${shellWord(aside)}: delete it once you have checked that nothing is missing`);
  return 0;
}

/** Faults: CLI_NO_RESTART. */
async function nodeHere(directory: string): Promise<RunningNode> {
  try {
    return await nodeOfMachine(directory);
  } catch (error) {
    if (!isFault(error, 'CLI_NO_RESTART')) throw error;
    const remedy = `start it, or by hand: stop it, remove all in ${directory} but runtime, volumes, kubelet and logs, and start it with the new join token`;
    throw new Fault(error.code, `${error.message.split(';')[0]}; ${remedy}`, 'never', error);
  }
}
