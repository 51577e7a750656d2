/** What each fault of a node consists of: conditions on its links or its disk, and an action on its process. Pure. */
import type { FaultRequest } from '#src/base/fault-request.ts';
import type { FaultKindWith } from '#src/base/fault-table.ts';
import type { NodeFaultCondition, NodeProcessFault } from '#src/base/ports/node-fault-tools.ts';
import { podFaultRefusal } from './targets.ts';

export interface NodeFaultPlan {
  /** `members` are at the other end of the links. If absent: all. */
  conditions(request: FaultRequest, members: readonly string[] | undefined): NodeFaultCondition[];
  /** The words of its report, as in "delayed 3 syncs". */
  verb: string;
  noun: string;
  /** What a keeper outside the process does. `watch` starts a node again that exits because it cannot trust its disk. */
  process?: NodeProcessFault['action'];
  /** When the victim counts for no quorum. */
  takesVote: 'always' | 'on all links' | 'never';
}

const onLinks = (verb: string, conditionOf: (request: FaultRequest) => NodeFaultCondition, ways = [false, true]) => ({
  verb,
  noun: 'message',
  conditions(request: FaultRequest, members: readonly string[] | undefined): NodeFaultCondition[] {
    const condition = conditionOf(request);
    return ways.flatMap(
      (isIncoming) => members?.map((to) => ({ ...condition, isIncoming, to })) ?? { ...condition, isIncoming },
    );
  },
});

const heldBack = (ways?: boolean[]) => onLinks('held back', () => ({ kind: 'mute' }), ways);

/** The lease of such a fault only leaves the shared ports. Its keeper acts, and reports. */
const STOPPED = { conditions: () => [], verb: 'stopped', noun: 'process', takesVote: 'always' } as const;

const failingDisk = (kind: NodeFaultCondition['kind'], verb: string, noun: string): NodeFaultPlan => ({
  conditions: () => [{ kind }],
  verb,
  noun,
  process: 'watch',
  takesVote: 'always',
});

/** `drain` acts through the API (drain.ts). */
const PLANS: Readonly<Record<Exclude<FaultKindWith<'nodes'>, 'drain'>, NodeFaultPlan>> = {
  kill: { ...STOPPED, process: 'kill' },
  pause: { ...STOPPED, process: 'pause' },
  power: { ...heldBack(), process: 'kill', takesVote: 'always' },
  lose: { ...heldBack(), process: 'kill', takesVote: 'always' },
  isolate: { ...heldBack(), takesVote: 'on all links' },
  deaf: { ...heldBack([true]), takesVote: 'on all links' },
  mute: { ...heldBack([false]), takesVote: 'on all links' },
  cut: { ...heldBack(), takesVote: 'never' },
  split: { ...heldBack(), takesVote: 'never' },
  'slow-link': {
    ...onLinks('delayed', ({ byMs, jitterMs }) => ({ kind: 'slow-link', amount: byMs, jitterMs })),
    takesVote: 'never',
  },
  'lossy-link': { ...onLinks('lost', ({ loss }) => ({ kind: 'lossy-link', amount: loss })), takesVote: 'never' },
  'slow-disk': {
    conditions: ({ byMs }) => [{ kind: 'slow-disk', amount: byMs }],
    verb: 'delayed',
    noun: 'sync',
    takesVote: 'never',
  },
  'hung-disk': failingDisk('hung-disk', 'held back', 'sync'),
  'full-disk': failingDisk('full-disk', 'failed', 'write'),
  'disk-errors': failingDisk('disk-errors', 'failed', 'write'),
};

/** A node of a later release may name a kind that this one lacks. */
export const findNodeFaultPlan = (kind: string): NodeFaultPlan | undefined =>
  Object.hasOwn(PLANS, kind) ? PLANS[kind as keyof typeof PLANS] : undefined;

/** @throws POD_FAULT_REFUSED. */
export function nodeFaultPlanOf(kind: string): NodeFaultPlan {
  const plan = findNodeFaultPlan(kind);
  if (plan === undefined) throw podFaultRefusal(`this node knows no fault '${kind}' of nodes; upgrade it first`);
  return plan;
}
