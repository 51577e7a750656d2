/** Starts this machine's node through its supervisor, waits until it serves, and prints what it has observed. */
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { USED_JOIN_TOKEN_PLACEHOLDER } from '#src/cluster/join.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readSystemdUnitState } from '#src/host/supervisor.ts';
import { MAY_BOOTSTRAP_FILE } from '#src/node/membership/founding.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { fetchAllNodeStatuses } from '#src/local/admin.ts';
import { readAgentStatusFile } from '../local/agent-status.ts';
import { NODE_READY_DEADLINE_MS } from '../local/first-start.ts';
import { printHealth } from '../local/health-lines.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { detectContainerEngine, describeDiskSync } from '#src/local/preflight.ts';
import { printRuntimes } from '../local/runtime-lines.ts';
import { waitFor } from '#src/local/processes.ts';
import { KONTIKI_INVOCATION, withUserInvocation } from '#src/local/self.ts';
import { dataFlagSuffix, quoteShellWord } from '../usage.ts';
import { noSystemdUnitReason } from './install.ts';
import { hasNodeIdentity } from './machine.ts';
import type { NodeSettingsFile } from './preflight.ts';
import { readNodeSettingsFile } from './settings-file.ts';
import type { Supervisor } from './supervisor.ts';
import { isFileLocked } from '#src/host/locked-keys.ts';

type Line = (mark: string, name: string, text: string) => void;

/** Returns a function that prints status lines. Each ✔ line shows the time elapsed since this call. */
export function createStartupStatusPrinter(): Line {
  const begunMs = performance.now();
  return (mark, name, text) => {
    const seconds = mark === '✔' ? `   ${((performance.now() - begunMs) / 1000).toFixed(1)} s` : '';
    console.log(`  ${mark} ${name.padEnd(11)} ${text}${seconds}`);
  };
}

/**
 * Starts a node that already has settings; a running node is left alone. `why` is the reason why it has no systemd
 * unit.
 * @throws CLI_EMPTY_NODE, CLI_PREFLIGHT, CLI_NODE_DIED, CLI_TIMEOUT.
 */
export async function startNode(supervisor: Supervisor, why?: string): Promise<void> {
  requireDataOrJoinToken(supervisor);
  const line = createStartupStatusPrinter();
  await checkHostBeforeStart(supervisor.directory, { file: supervisor.settings }, line);
  await startNodeAndWait(supervisor, { line, why });
}

/** Checks that the node can start. @throws CLI_EMPTY_NODE if it has lost its data and has no way to join. */
export function requireDataOrJoinToken({ directory, settings }: Supervisor): void {
  if (hasNodeIdentity(directory) || pathExistsOrThrow(join(directory, MAY_BOOTSTRAP_FILE))) return;
  const joining = readNodeSettingsFile(settings).join;
  if (joining !== undefined && joining.token !== USED_JOIN_TOKEN_PLACEHOLDER) return;
  const data = dataFlagSuffix(directory);
  throw new KontikiError(
    'CLI_EMPTY_NODE',
    `this machine has a node, but ${directory} has none of its data. If its disk is not mounted, mount it; ` +
      `if the disk is lost, run 'kontiki join TOKEN@HOST:PORT${data}' (see 'A lost disk' in docs/repair.md); ` +
      `for a new cluster, run 'kontiki up --host ADDRESS --fresh${data}'`,
    'never',
  );
}

/**
 * Runs the preflight checks with `first`, the settings of a first start, or `file`, the settings file of a node that
 * has run before.
 * @throws CLI_PREFLIGHT.
 */
export async function checkHostBeforeStart(
  directory: string,
  { first, file }: { first?: NodeSettingsFile; file?: string | undefined },
  line: Line,
): Promise<void> {
  const sync = describeDiskSync(directory, { isNew: first !== undefined });
  line('✔', 'preflight', `node ${process.versions.node} · ${sync}`);
  const { runHostPreflightChecks } = await import('./preflight.ts');
  await runHostPreflightChecks(directory, file, first);
}

/** Starts the node and waits until it is ready. Returns the address of its API, or undefined for an agent. */
export async function startNodeAndWait(
  supervisor: Supervisor,
  { line, why, joinedThrough }: { line: Line; why?: string | undefined; joinedThrough?: string | undefined },
): Promise<string | undefined> {
  const { directory, settings } = supervisor;
  const isFirst = !hasNodeIdentity(directory);
  const isAgent = readNodeSettingsFile(settings).role === 'agent' || readAgentStatusFile(directory) !== undefined;
  const pid = await supervisor.start();
  let address: string | undefined;
  if (isAgent) {
    await untilAgentRuns(supervisor, { pid, isFirst });
    printAgent(directory, pid, line);
    await printSupervisor(supervisor, why, line);
    await printRuntime(supervisor, line);
    await printHealth(() => Promise.resolve([readAgentStatusFile(directory) ?? []].flat()), line);
  } else {
    const status = await untilReady(supervisor);
    address = status.apis?.[status.name] ?? '';
    const through = joinedThrough === undefined ? '' : `, joined through ${joinedThrough.replace('https://', '')}`;
    line('✔', 'node', `${status.name} serves the API at https://${address} (pid ${status.pid})${through}`);
    line('✔', 'cluster', `leader ${status.replica.leader ?? '-'}; ${sharesOf(status)}`);
    await printSupervisor(supervisor, why, line);
    await printRuntime(supervisor, line);
    await printHealth(async () => [await untilReady(supervisor)], line);
  }
  if (isAgent) return undefined;
  const { kubeconfig } = clusterFileLayoutOf(directory);
  const usage =
    pathExistsOrThrow(kubeconfig) && isFileLocked(kubeconfig)
      ? `locked with this machine's key; '${KONTIKI_INVOCATION} kubeconfig${dataFlagSuffix(directory)}' prints it for kubectl`
      : `export KUBECONFIG=${quoteShellWord(kubeconfig)}`;
  line(' ', 'kubeconfig', usage);
  line(' ', 'try', `${KONTIKI_INVOCATION} status${dataFlagSuffix(directory)}`);
  return address;
}

async function printRuntime({ directory, settings }: Supervisor, line: Line): Promise<void> {
  const node = { directory, nodes: [{ name: '', data: directory }], setting: readNodeSettingsFile(settings).runtime };
  printRuntimes(node, await detectContainerEngine(), line);
}

async function printSupervisor(supervisor: Supervisor, why: string | undefined, line: Line): Promise<void> {
  const { unit, settings, directory } = supervisor;
  if (unit !== undefined) {
    const files = `data in ${directory}${settings === undefined ? '' : `, settings in ${settings}`}`;
    if ((await readSystemdUnitState(unit)).isEnabled)
      line('✔', 'systemd', `${unit.name} starts the node at boot; ${files}`);
    else line('!', 'systemd', `${unit.name} does not start at boot; 'systemctl enable ${unit.name}' changes that`);
    return;
  }
  const host = readNodeSettingsFile(settings).api?.host ?? '127.0.0.1';
  const reason = why ?? noSystemdUnitReason({ host, isBackground: false });
  const data = ` --data ${quoteShellWord(directory)}`;
  const text =
    reason === undefined
      ? `the node does not start at boot; 'kontiki up --host ${host}${data}' gives it to systemd`
      : `run 'kontiki up${data}' after a reboot: the node has no unit, since ${reason}`;
  line(' ', 'reboot', withUserInvocation(text));
}

/** Waits until an agent is running. An agent that has joined before runs its Pods even while no server responds. */
async function untilAgentRuns(
  supervisor: Supervisor,
  { pid, isFirst }: { pid: number; isFirst: boolean },
): Promise<void> {
  await waitFor('the start of this agent', NODE_READY_DEADLINE_MS, async () => {
    await supervisor.requireAlive();
    const status = readAgentStatusFile(supervisor.directory);
    // Check that the status file was written by the running process. If the unit starts `kontiki.js`, its main process
    // is not the node process, so the pid that holds the data directory's lock is accepted too.
    const isOfNow =
      status !== undefined && [pid, await dataDirectoryHolderPid(supervisor.directory)].includes(status.pid);
    return isOfNow && (status.ready || !isFirst) ? true : undefined;
  });
}

function printAgent(directory: string, pid: number, line: Line): void {
  const { name, server, apis } = readAgentStatusFile(directory) ?? { name: '', server: undefined, apis: {} };
  line('✔', 'agent', `${name} runs Pods (pid ${pid}), connected to ${server ?? 'no server yet'}`);
  const [first] = Object.values(apis);
  line(
    ' ',
    'kubeconfig',
    `an agent has none; 'kontiki kubeconfig' on a server (https://${first ?? 'HOST:PORT'}) prints one`,
  );
}

function sharesOf({ replica }: KontikiNodeStatus): string {
  const isVoter = replica.voters.includes(replica.self);
  const count = `${replica.voters.length} voter${replica.voters.length === 1 ? '' : 's'}`;
  return isVoter ? `${count}, this node among them` : `${count}; this node is a standby until its vote is needed`;
}

async function untilReady(supervisor: Supervisor): Promise<KontikiNodeStatus> {
  const layout = clusterFileLayoutOf(supervisor.directory);
  return await waitFor('the start of this node', NODE_READY_DEADLINE_MS, async () => {
    await supervisor.requireAlive();
    if (!pathExistsOrThrow(layout.kubeconfig) || !hasNodeIdentity(layout.directory)) return undefined;
    const shape = readClusterTopology(layout);
    const [own] = shape.nodes;
    const { answers } = await fetchAllNodeStatuses(layout, { ...shape, nodes: own === undefined ? [] : [own] });
    // Also wait until the cluster has recorded this node's API address, which the next machine needs to join. The first
    // node may be ready a moment earlier.
    return [...answers.values()].find(({ ready, name, apis }) => ready && apis?.[name] !== undefined);
  });
}
