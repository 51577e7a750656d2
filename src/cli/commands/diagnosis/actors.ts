/** `kontiki actors`: the live actors of every node, with their state, last decision and last transitions. */
import { describeLifecycleState, describeStateMachineDecision } from '#src/base/state-texts.ts';
import { formatTransitionStep } from '#src/health/why/print.ts';
import { noNodeRespondsError, readAdminCredentials, sendRequestToNode } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, readTextFlag } from '../../usage.ts';

export const ACTORS_COMMAND_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };

interface ActorRow {
  node: string;
  kind: string;
  namespace: string;
  name: string;
  state: string;
  lifecycleState?: string;
  guards?: string[];
  actions?: string[];
  waitsFor: string;
  transitions: { at: string; event: string; from: string; to: string; cause?: string }[];
}

/** A Pod's machine is `running` as soon as it supervises its containers, also while none of them has started. */
const describeActorState = ({
  kind,
  state,
  lifecycleState = state,
  waitsFor,
}: Pick<ActorRow, 'kind' | 'state' | 'lifecycleState' | 'waitsFor'>): string =>
  kind === 'pod' && lifecycleState === 'running' && waitsFor !== ''
    ? 'starting containers'
    : describeLifecycleState(kind, lifecycleState);

export async function actorsCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, ACTORS_COMMAND_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const shape = readClusterTopology(layout);
  const credentials = readAdminCredentials(layout);
  const answers = await Promise.all(
    shape.nodes.map((node) => sendRequestToNode(credentials, node, { method: 'GET', path: '/cluster/v1/actors' })),
  );
  const rows = answers.flatMap((answer) => (answer as { actors: ActorRow[] } | undefined)?.actors ?? []);
  const isSilent = answers.every((answer) => answer === undefined);
  if (flags.values['json']) {
    console.log(JSON.stringify({ actors: rows }, null, 2));
    return isSilent ? 1 : 0;
  }
  if (isSilent) throw noNodeRespondsError(layout, shape);
  for (const row of rows) {
    console.log(
      `${row.node}  ${row.kind} ${row.namespace ? `${row.namespace}/` : ''}${row.name}  ${describeActorState(row)}${row.waitsFor ? `  waits for ${row.waitsFor}` : ''}`,
    );
    const decision = describeStateMachineDecision(row);
    if (decision !== '') console.log(`      last decision: ${decision}`);
    for (const step of row.transitions.slice(-3)) console.log(`      ${formatTransitionStep(row.kind, step)}`);
  }
  if (rows.length === 0) console.log('no active actors: no object has pending work');
  return 0;
}
