/**
 * This machine as one node of a cluster of several machines: `kontiki up --host` starts one, and `kontiki join` joins one.
 * The node runs in the background. Its data directory also holds its settings, so that a later start needs no flags.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import type { NodeConfig } from '#src/node/config.ts';
import type { NodeStatus } from '#src/node/node.ts';
import { isThere, makeClusterDirectory } from '#src/host/cluster-files.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { Fault } from '#src/base/fault.ts';
import { askAll, askAny } from '../local/admin.ts';
import { agentStatusIn } from '../local/agent-status.ts';
import { endProcess, spawnServer, waitFor } from '../local/processes.ts';
import { READY_DEADLINE_MS, requireAlive } from '../local/first-start.ts';
import { layoutOf, readCluster, type Layout } from '../local/layout.ts';
import { diskSyncP99, findEngine } from '../local/preflight.ts';
import { isAgentSettings } from '../joined.ts';
import { KONTIKI } from '../self.ts';
import type { Settings } from './preflight.ts';
import { shellWord } from '../usage.ts';
import { printHealth } from '../local/health-lines.ts';

const TOKEN_SECONDS = 3600;
const TIMEOUT_MS = 15_000;
export const STOP_GRACE_MS = 20_000;
const IDENTITY = 'identity.json';

/** The files of a node whose data directory is the given one. */
export function layoutOfMachine(directory: string): Layout {
  const layout = layoutOf(directory);
  const within = (name: string) => () => join(layout.directory, name);
  const [settings, log, pid] = ['settings.yaml', 'node.log', 'node.pid'].map(within) as [
    () => string,
    () => string,
    () => string,
  ];
  return { ...layout, settings, log, pid, data: () => layout.directory };
}

/** Whether a node of this machine was started there before. */
export const isMachine = (directory: string): boolean => isThere(layoutOfMachine(directory).settings(''));

export function settingsFor(options: {
  name: string;
  host: string;
  port: number;
  peerPort: number;
  runtime: NodeConfig['runtime'];
  join?: { server: string; token: string };
  isAgent?: boolean;
  /** '' : the servers' own. */
  clientAddress?: string;
}): Settings {
  const { name, host, port, peerPort, runtime, join: joining, isAgent = false, clientAddress = '' } = options;
  return {
    name,
    ...(isAgent ? { role: 'agent' } : {}),
    api: { host, port },
    peer: { host, port: peerPort, advertise: `${host}:${peerPort}` },
    runtime,
    ...(clientAddress === '' ? {} : { network: { clientAddress } }),
    ...(joining === undefined ? {} : { join: joining }),
  };
}

/** Starts the node, and returns when it serves. Without settings it starts with those of its first start. */
export async function startMachine(directory: string, settings?: Settings): Promise<number> {
  const layout = layoutOfMachine(directory);
  const begunMs = performance.now();
  const line = (mark: string, name: string, text: string): void => {
    const seconds = mark === '✔' ? `   ${((performance.now() - begunMs) / 1000).toFixed(1)} s` : '';
    console.log(`  ${mark} ${name.padEnd(11)} ${text}${seconds}`);
  };
  if (settings !== undefined) requireEmpty(layout);
  await makeClusterDirectory(layout.directory);
  const { text: engine } = await findEngine();
  const sync = diskSyncP99(layout.directory).toFixed(1);
  line('✔', 'preflight', `node ${process.versions.node} · ${engine} · disk sync p99 ${sync} ms`);
  const { preflightMachine } = await import('./preflight.ts');
  await preflightMachine(layout.directory, layout.settings(''), settings);
  if (settings !== undefined) await writeOutput(layout.settings(''), stringify(settings), { isSecret: true });

  const node = settings?.name ?? 'of this machine';
  const isAgent = isAgentSettings(layout.settings(node));
  const isFirst = !isThere(join(layout.directory, IDENTITY));
  const pid = await spawnServer(layout, node);
  const status = await (isAgent ? untilAgentRuns(layout, node, { pid, isFirst }) : untilReady(layout, node)).catch(
    async (error: unknown) => {
      // A failed first start, for example with an expired token, must not block the next one.
      if (settings !== undefined && !isThere(join(layout.directory, IDENTITY))) {
        await endProcess(layout, node, STOP_GRACE_MS);
        rmSync(layout.settings(node), { force: true });
      }
      throw error;
    },
  );
  if (status === 'agent') {
    printAgent({ layout, line, pid });
    await printHealth(() => Promise.resolve([agentStatusIn(layout.directory) ?? []].flat()), line);
    return 0;
  }
  const through =
    settings?.join === undefined ? '' : `, joined through ${settings.join.server.replace('https://', '')}`;
  line(
    '✔',
    'node',
    `${status.name} serves the API at https://${status.apis?.[status.name] ?? ''} (pid ${pid})${through}`,
  );
  line('✔', 'cluster', `leader ${status.replica.leader ?? '-'}; ${sharesOf(status)}`);
  await printHealth(async () => [await untilReady(layout, node)], line);

  const address = status.apis?.[status.name] ?? '';
  const where = shellWord(layout.directory);
  line(' ', 'kubeconfig', `export KUBECONFIG=${shellWord(layout.kubeconfig)}`);
  line(' ', 'try', `${KONTIKI} status --data ${where}`);
  if (settings === undefined) return 0;
  const { token } = (await askAny(layout, readCluster(layout), {
    method: 'POST',
    path: '/cluster/v1/join-tokens',
    body: { lifeSeconds: TOKEN_SECONDS },
    timeoutMs: TIMEOUT_MS,
  })) as { token: string };
  line(' ', 'next', 'on another machine, within an hour:');
  console.log(`kontiki join ${token}@${address}`);
  return 0;
}

/** An agent that has joined before runs its Pods also while no server answers. */
async function untilAgentRuns(
  layout: Layout,
  node: string,
  { pid, isFirst }: { pid: number; isFirst: boolean },
): Promise<'agent'> {
  return await waitFor('the start of this agent', READY_DEADLINE_MS, async () => {
    requireAlive(layout, node);
    const status = await Promise.resolve(agentStatusIn(layout.directory));
    return status?.pid === pid && (status.ready || !isFirst) ? 'agent' : undefined;
  });
}

function printAgent({
  layout,
  line,
  pid,
}: {
  layout: Layout;
  line: (mark: string, name: string, text: string) => void;
  pid: number;
}): void {
  const { name, server, apis } = agentStatusIn(layout.directory) ?? { name: '', server: undefined, apis: {} };
  line('✔', 'agent', `${name} runs Pods (pid ${pid}), connected to ${server ?? 'no server yet'}`);
  const [first] = Object.values(apis);
  line(
    ' ',
    'kubeconfig',
    `an agent has none; 'kontiki kubeconfig' on a server (https://${first ?? 'HOST:PORT'}) prints one`,
  );
}

/** Faults: CLI_NODE_THERE. */
function requireEmpty({ directory, shapeFile }: Layout): void {
  const [what, remedy] = isThere(shapeFile)
    ? ['a local cluster', 'name another directory with --data']
    : isMachine(directory)
      ? ['a node already', `'kontiki up --data ${directory}' starts it again, and --anew rejoins it with its volumes`]
      : isThere(join(directory, IDENTITY))
        ? ['the data of a node', `'kontiki server --data ${directory} --name NAME' starts it again`]
        : [];
  if (what !== undefined) throw new Fault('CLI_NODE_THERE', `${directory} has ${what}; ${remedy}`, 'never');
}

function sharesOf({ replica }: NodeStatus): string {
  const isVoter = replica.voters.includes(replica.self);
  const count = `${replica.voters.length} voter${replica.voters.length === 1 ? '' : 's'}`;
  return isVoter ? `${count}, this node among them` : `${count}; this node is a standby until its vote is needed`;
}

async function untilReady(layout: Layout, node: string): Promise<NodeStatus> {
  return await waitFor('the start of this node', READY_DEADLINE_MS, async () => {
    requireAlive(layout, node);
    if (!isThere(layout.kubeconfig) || !isThere(join(layout.directory, IDENTITY))) return undefined;
    const shape = readCluster(layout);
    const [own] = shape.nodes;
    const { answers } = await askAll(layout, { ...shape, nodes: own === undefined ? [] : [own] });
    // A first node may be ready a moment before the cluster knows its address, which the next machine needs.
    return [...answers.values()].find(({ ready, name, apis }) => ready && apis?.[name] !== undefined);
  });
}
