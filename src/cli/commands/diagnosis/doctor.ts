/** `kontiki doctor`: diagnoses problems on the machines of a cluster, or on this machine before it has a node. */
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import type { DoctorReport } from '#src/health/examination.ts';
import { isKontikiError, type KontikiError, errorMessageOf } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readAdminCredentials, requestWithFailover, sendRequestToNode } from '#src/local/admin.ts';
import { readAgentStatusFile } from '../../local/agent-status.ts';
import { hasKubectl, HOW_TO_GET_KUBECTL } from '#src/local/kubectl.ts';
import {
  clusterFileLayoutOf,
  readClusterTopology,
  type ClusterFileLayout,
  type ClusterTopology,
} from '#src/local/layout.ts';
import { formatDiagnosticLines, groupDiagnosticsByHosts, hasDiagnosticErrors } from '../../machine/findings.ts';
import { hasNodeIdentity, hasSupervisor, nodeStartAdvice } from '../../machine/machine.ts';
import { findSupervisor } from '../../machine/supervisor.ts';
import { DATA_FLAG, dataFlagSuffix, JSON_FLAG, readFlags, readTextFlag } from '../../usage.ts';
import { readProblemsFile } from '#src/host/problems-file.ts';
import { readSystemdUnitState } from '#src/host/supervisor.ts';
import { diagnoseHealthReport } from '#src/health/findings.ts';
import { fetchClusterStatus, type ClusterStatus } from './status.ts';

/** The timeout for examining all members. Several are examined in parallel, and each may take a few seconds. */
const TIMEOUT_MS = 60_000;
const OWN_TIMEOUT_MS = 10_000;
const HERE = 'this machine';
/** Error codes which mean that no node can be queried. The command then examines this machine itself. */
const ALONE = ['CLI_NO_CLUSTER', 'CLI_NO_ANSWER', 'CLI_NO_KUBECONFIG', 'CLI_AGENT'];

export const DOCTOR_FLAGS = {
  data: DATA_FLAG,
  json: JSON_FLAG,
  quiet: { type: 'boolean', meaning: 'show only warnings and errors' },
} as const;

export async function doctorCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, DOCTOR_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const { nodes, own } = await examined(layout);
  for (const finding of await bootFindings(layout)) (nodes[own] ??= []).push(finding);
  // The nodes' container has no kubectl, and does not see the user's.
  if (nodeContainerName() === undefined && !hasSupervisor(layout.directory) && !hasKubectl())
    (nodes[own] ??= []).push({ check: 'kubectl', level: 'warning', measured: 'not found', remedy: HOW_TO_GET_KUBECTL });
  const all = Object.values(nodes).flat();
  if (flags.values['json'] === true) console.log(JSON.stringify({ nodes }, null, 2));
  else print(nodes, own, flags.values['quiet'] === true);
  return hasDiagnosticErrors(all) ? 1 : 0;
}

/**
 * Collects the diagnostic results of all machines for `kontiki doctor`. `own` is the key of this machine's results in
 * `nodes`.
 */
async function examined(layout: ClusterFileLayout): Promise<{ nodes: DoctorReport['nodes']; own: string }> {
  // Examine this machine first, because no other machine can find out why its node is unresponsive.
  const here = await examineSilentNode(layout);
  try {
    const shape = readClusterTopology(layout);
    const request = { method: 'GET', path: '/cluster/v1/examination', body: undefined, timeoutMs: TIMEOUT_MS };
    const { nodes } = (await requestWithFailover(layout, shape, request)) as DoctorReport;
    // Query the members that do not respond to the other nodes directly, since this machine may still be able to reach
    // them.
    const silent = shape.nodes.filter(({ name }) => nodes[name]?.some(({ check }) => check === 'answers'));
    const asked = { method: 'GET', path: '/cluster/v1/examination?own', timeoutMs: OWN_TIMEOUT_MS };
    await Promise.all(
      silent.map(async (node) => {
        const said = (await sendRequestToNode(readAdminCredentials(layout), node, asked)) as DoctorReport | undefined;
        if (said !== undefined) nodes[node.name]?.push(...(said.nodes[node.name] ?? []));
      }),
    );
    for (const { name, problems } of await agentProblems(layout, shape))
      nodes[name] ??= diagnoseHealthReport({ problems });
    const own = shape.partial ? (shape.nodes[0]?.name ?? HERE) : HERE;
    // Drop the reports that other nodes cannot reach this node: for a stopped node they do not indicate a port or
    // network problem.
    if (here !== undefined) return { nodes: { ...withoutPathsTo(own, nodes), [own]: here }, own };
    return { nodes, own };
  } catch (error) {
    if (!isKontikiError(error) || !ALONE.includes(error.code)) throw error;
    const isExplained = here !== undefined && error.code === 'CLI_NO_CLUSTER';
    const cluster = isExplained || error.code === 'CLI_AGENT' ? [] : [clusterFinding(error)];
    const findings = [...cluster, ...(here ?? (await examineAlone(layout)))];
    return { nodes: { ...lastKnown(layout), [HERE]: findings }, own: HERE };
  }
}

/**
 * Examines this machine if its node is unresponsive. Returns undefined if the data directory does not belong to a
 * single node, or if that node is running and examines the machine itself.
 */
async function examineSilentNode(layout: ClusterFileLayout): Promise<DiagnosticFinding[] | undefined> {
  const { directory } = layout;
  if (pathExistsOrThrow(layout.shapeFile) || !(hasSupervisor(directory) || hasNodeIdentity(directory)))
    return undefined;
  const isRunning = (await dataDirectoryHolderPid(directory)) !== undefined;
  if (isRunning && (readAgentStatusFile(directory) !== undefined || (await ownNodeAnswers(layout)))) return undefined;
  const supervisor = await findSupervisor(directory);
  const { diagnoseChangedHostAddress } = await import('../../machine/preflight.ts');
  const moved = await diagnoseChangedHostAddress(directory, supervisor?.settings).catch(
    (error: unknown): DiagnosticFinding[] => [{ check: 'settings', level: 'error', measured: errorMessageOf(error) }],
  );
  const last = (await supervisor?.lastLogLines(1)) ?? '';
  const log = supervisor?.unit === undefined ? 'its log' : `'journalctl -u ${supervisor.unit.name}'`;
  const node: DiagnosticFinding = {
    check: 'node',
    level: 'error',
    measured: isRunning ? "this machine's node runs, but does not answer" : "this machine's node is not running",
    ...(last === '' ? {} : { effect: `its last log line: ${last}` }),
    remedy: isRunning ? `see ${log}` : `${nodeStartAdvice(directory)}; if it exits again, see ${log}`,
  };
  return [...moved, node, ...(await examineAlone(layout))];
}

/** Warns if the node could be started at boot but is not configured to be. */
async function bootFindings({ directory }: ClusterFileLayout): Promise<DiagnosticFinding[]> {
  const supervisor = hasSupervisor(directory) ? await findSupervisor(directory) : undefined;
  if (supervisor === undefined) return [];
  const warning = { check: 'boot', level: 'warning', measured: "this machine's node does not start at boot" } as const;
  const { unit } = supervisor;
  if (unit !== undefined)
    return (await readSystemdUnitState(unit)).isEnabled
      ? []
      : [{ ...warning, remedy: `systemctl enable ${unit.name}` }];
  const { lastApiHostOf } = await import('../../machine/preflight.ts');
  const { noSystemdUnitReason } = await import('../../machine/install.ts');
  const host = lastApiHostOf(directory);
  if (host === undefined || noSystemdUnitReason({ host, isBackground: false }) !== undefined) return [];
  return [{ ...warning, remedy: `'kontiki up --host ${host}${dataFlagSuffix(directory)}' gives it to systemd` }];
}

async function ownNodeAnswers(layout: ClusterFileLayout): Promise<boolean> {
  if (!hasNodeIdentity(layout.directory) || !pathExistsOrThrow(layout.kubeconfig)) return false;
  const [own] = readClusterTopology(layout).nodes;
  const request = { method: 'GET', path: '/cluster/v1/status', timeoutMs: OWN_TIMEOUT_MS };
  return own !== undefined && (await sendRequestToNode(readAdminCredentials(layout), own, request)) !== undefined;
}

function withoutPathsTo(node: string, nodes: DoctorReport['nodes']): DoctorReport['nodes'] {
  const paths = ['ports of', 'packets to', 'link to'].map((check) => `${check} ${node}`);
  return Object.fromEntries(
    Object.entries(nodes).map(([name, findings]) => [name, findings.filter(({ check }) => !paths.includes(check))]),
  );
}

const agentProblems = async (layout: ClusterFileLayout, shape: ClusterTopology): Promise<ClusterStatus['health']> =>
  (await fetchClusterStatus(layout, shape)).health.filter(({ problems = [] }) => problems.length > 0);

/** Returns the last health status that this machine's nodes saved to disk, for use when no node responds. */
function lastKnown({ directory }: ClusterFileLayout): DoctorReport['nodes'] {
  const agent = readAgentStatusFile(directory);
  if (agent !== undefined) return { [agent.name]: diagnoseHealthReport(agent) };
  const inner = existsSync(join(directory, 'cluster.json')) ? readdirSync(directory) : [];
  const all = ['', ...inner].map(
    (name) => [`${name || 'this node'}, when it last ran`, readProblemsFile(join(directory, name))] as const,
  );
  return Object.fromEntries(
    all.flatMap(([name, problems]) => (problems.length === 0 ? [] : [[name, diagnoseHealthReport({ problems })]])),
  );
}

/**
 * Converts the reason why no node could be queried into a `kontiki doctor` result. Having no cluster is not an error,
 * because machines are also examined before a cluster is created.
 */
const clusterFinding = ({ code, message }: KontikiError): DiagnosticFinding =>
  code === 'CLI_NO_CLUSTER'
    ? { check: 'cluster', level: 'ok', measured: 'none yet; these are the results for this machine' }
    : { check: 'cluster', level: 'error', measured: message };

async function examineAlone({ directory }: ClusterFileLayout): Promise<DiagnosticFinding[]> {
  const { diagnoseThisHost } = await import('../../machine/preflight.ts');
  return await diagnoseThisHost(nearestOf(directory));
}

/** Returns the directory if it exists, otherwise its nearest existing ancestor. */
function nearestOf(directory: string): string {
  let nearest = directory;
  while (!existsSync(nearest)) nearest = dirname(nearest);
  return nearest;
}

function print(nodes: DoctorReport['nodes'], own: string, isQuiet: boolean): void {
  const all = Object.values(nodes).flat();
  const width = Math.max(...all.map(({ check }) => check.length));
  const ownFirst = [...groupDiagnosticsByHosts(nodes)].toSorted(([a], [b]) => Number(b === own) - Number(a === own));
  for (const [name, findings] of ownFirst) {
    const shown = findings.filter(({ level }) => !isQuiet || level === 'error' || level === 'warning');
    if (shown.length === 0) continue;
    console.log(name);
    for (const finding of shown) for (const line of formatDiagnosticLines(finding, width)) console.log(line);
  }
  const count = (level: DiagnosticFinding['level']): number => all.filter((finding) => finding.level === level).length;
  const errors = count('error');
  const warnings = count('warning');
  const unknown = count('unknown');
  const open = unknown === 0 ? '' : `; ${unknown} not measured`;
  if (errors + warnings === 0) console.log(`${isQuiet ? '' : '\n'}no errors or warnings${open}`);
  else
    console.log(`\n${errors} error${errors === 1 ? '' : 's'}, ${warnings} warning${warnings === 1 ? '' : 's'}${open}`);
}
