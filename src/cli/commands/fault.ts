/** `kontiki fault KIND TARGET`: injects a fault, waits for its end, and prints what it did. */
import { FAULT_DIRECTIONS, type FaultRequest, parseFaultRequest } from '#src/base/fault-request.ts';
import { FAULT_OPTIONS, faultKindsWith } from '#src/base/fault-table.ts';
import { NODE_TARGET_FORMS, POD_TARGET_FORMS } from '#src/base/fault-targets.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { formatPodFaultEffect } from '#src/base/pod-faults.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import { listLiveKeepers, wakeKeeper } from '#src/drivers/node-faults/keeper-files.ts';
import type { CommandUsageForm } from '../usage-forms.ts';
import { fetchAllNodeStatuses, readAdminCredentials } from '#src/local/admin.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import { injectFault } from '#src/local/inject-fault.cjs';
import { DATA_FLAG, JSON_FLAG, readFlags, readTextFlag, UsageError } from '../usage.ts';

/** The exit code of a fault that met nothing, as of an experiment that is not judged. */
const DID_NOT_ACT = 3;

const FLAGS = {
  ...Object.fromEntries(
    Object.entries(FAULT_OPTIONS).map(([name, option]) => [name, { type: 'string', ...option } as const]),
  ),
  direction: { type: 'string', ...FAULT_OPTIONS.direction, choices: FAULT_DIRECTIONS },
  namespace: { type: 'string', ...FAULT_OPTIONS.namespace, short: 'n' },
  json: JSON_FLAG,
  data: DATA_FLAG,
} as const;

export const FAULT_USAGE_FORM: CommandUsageForm = {
  names: 'KIND TARGET',
  example: 'kontiki fault kill leader --for 20s',
  flags: FLAGS,
  notes: [
    `KIND for Pods: ${faultKindsWith('pods').join(', ')}`,
    `TARGET for Pods: ${POD_TARGET_FORMS}`,
    `KIND for nodes: ${faultKindsWith('nodes').join(', ')}`,
    `TARGET for nodes: ${NODE_TARGET_FORMS}`,
    'the KIND command runs its TARGET in a shell',
    `exit code: 0 the fault acted, 1 it was refused, ${DID_NOT_ACT} it met nothing`,
  ],
};

export async function faultCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, FLAGS, 2);
  const { json, data: _data, ...options } = flags.values;
  const [kind, target] = flags.positionals;
  const fault = { kind, target, ...options };
  const request = parseArguments(fault);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const servers = await rankServers(layout, request);
  const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = readAdminCredentials(layout);
  const cluster = {
    server: nodeApiUrl(servers[0]!),
    tls: { ca, cert, key },
    env: { ...process.env, KUBECONFIG: layout.kubeconfig },
  };
  const say = (line: string): void => void (json === true || console.log(line));
  try {
    const { id, pods, nodes, warning, ended, end } = await injectFault(cluster, fault, say);
    const victims = (nodes.length > 0 ? nodes : pods).join(' ') || request.target;
    // The node that was asked may be a victim, and then cannot see this command go. So Ctrl-C tells another, or the keepers.
    cluster.server = nodeApiUrl(servers.find(({ name }) => !nodes.includes(name)) ?? servers[0]!);
    let isInterrupted = false;
    if (request.aim !== 'pods' || request.forMs > 0)
      process.once('SIGINT', () => {
        isInterrupted = true;
        for (const keeper of nodes.flatMap((node) => listLiveKeepers(layout.data(node))))
          if (keeper.record.id === id) wakeKeeper(keeper);
        void Promise.allSettled([end()]);
      });
    say(`${request.kind}${request.forMs > 0 ? ` for ${request.forMs / 1000} s` : ''}: ${victims}`);
    if (warning !== undefined) console.error(`! ${warning}`);
    const effects = await ended;
    console.log(json === true ? JSON.stringify({ effects }) : effects.flatMap(formatPodFaultEffect).join('\n'));
    // A shell stops its script only if the command has died of the signal.
    if (isInterrupted && request.aim === 'pods') process.kill(process.pid, 'SIGINT');
    return effects.some(({ acted }) => acted) ? 0 : DID_NOT_ACT;
  } catch (error) {
    const { code = 'POD_FAULT_FAILED', message } = error as NodeJS.ErrnoException;
    throw new KontikiError(code, message, 'never', error);
  }
}

/** The best server to ask knows a leader, and is no victim, so that it sees the election. */
async function rankServers(layout: ClusterFileLayout, { target }: FaultRequest) {
  const shape = readClusterTopology(layout);
  if (shape.nodes.length === 1) return shape.nodes;
  const { answers } = await fetchAllNodeStatuses(layout, shape);
  const rankOf = ({ name }: { name: string }): number => {
    const replica = answers.get(name)?.replica;
    if (replica === undefined) return 3;
    if (replica.leader === undefined) return 2;
    return target.split(',').some((word) => word === name || word === replica.role) ? 1 : 0;
  };
  return shape.nodes.toSorted((a, b) => rankOf(a) - rankOf(b));
}

function parseArguments(fault: object): FaultRequest {
  try {
    return parseFaultRequest(fault);
  } catch (error) {
    if (!isKontikiError(error) || !(error.cause instanceof InvalidFieldError)) throw error;
    const { field, detail } = error.cause;
    throw new UsageError(`${field in FLAGS ? `--${field}` : field.toUpperCase()} ${detail}`);
  }
}
