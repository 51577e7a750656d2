/** Formats the steps of the `core` world as text. Entries appear under their short names (disk.ts). */
import type { ConfigurationChange, RaftEntry, RaftMessage } from '#src/consensus/raft/types.ts';
import { raftEntryShortName } from './disk.ts';
import type { RaftSimLivenessResult } from './healing.ts';
import type { RaftSimSnapshotMessage } from './letters.ts';
import type { RaftSimMemberInput, RaftSimMemberView, RaftSimStepEffect } from './member.ts';
import type { RaftSimHealStep, RaftSimMemberAction, StaleLeaderReadStep } from './setup.ts';

export const RAFT_SIM_TRACE_LEGEND = [
  '  An entry is shown by its term: 2 is empty, 2a has a command, 2{123+4} makes n1, n2, n3 voters and n4 a learner,',
  '  and 2{124&123} changes the voters from n1, n2, n3 to n1, n2, n4. 5/2 is the entry at index 5, of term 2.',
].join('\n');

const ROLES = { follower: 'follows', preCandidate: 'asks for pre-votes', candidate: 'stands', leader: 'leads' };

const ACTIONS: Readonly<Record<RaftSimMemberAction['do'], string>> = {
  'time-out': 'times out',
  tick: 'sends heartbeats',
  'lose-leader': 'loses its link to the leader',
  'lose-link': 'loses its link to',
  'step-down': 'steps down',
  propose: 'proposes a command',
  read: 'begins a read',
  snapshot: 'takes a snapshot',
  transfer: 'hands over to',
  change: 'proposes',
  sync: 'finishes a write',
  'sync-all': 'finishes its writes in one batch',
  install: 'installs the snapshot',
  crash: 'crashes and starts',
  'tear-write': 'crashes in the middle of a write, and starts',
  'lose-write': 'starts without its last write, which the disk had called durable',
  damage: 'starts with damage at the end of its log',
};

export function describeRaftSimStep(
  input: RaftSimMemberInput | StaleLeaderReadStep,
  before: RaftSimMemberView,
  { view: after, confirmed }: RaftSimStepEffect,
): string {
  const changes = factsOf(after).filter((fact, at) => fact !== factsOf(before)[at]);
  for (const index of new Set(confirmed.map((read) => read.index))) changes.push(`answers a read at entry ${index}`);
  return `${after.id} ${eventOf(input)}${changes.length === 0 ? '' : ` → ${changes.join(', ')}`}`;
}

const NO_LOSS = 'no longer misses entries';

/**
 * Describes the state of each member after a liveness check, and the conditions that applied, which may be milder than
 * the step requested.
 */
export function describeRaftSimHealStep(
  { dropsMail, early }: RaftSimHealStep,
  { hub, down }: RaftSimLivenessResult,
  views: readonly RaftSimMemberView[],
): string {
  const conditions = [
    ...(early === undefined ? [] : [`${early} is alone for longer than it waits for a voter`]),
    ...(dropsMail === true ? ['the messages in flight are lost'] : []),
    `nothing fails any more, and ${hub === undefined ? 'all links work' : `only the links to ${hub} work`}`,
    ...(down.length === 0 ? [] : [`${down.join(' and ')} ${down.length === 1 ? 'stays' : 'stay'} down`]),
  ];
  const states = views.map((view) => `        ${stateOf(view)}${down.includes(view.id) ? ' (down)' : ''}`);
  return [conditions.join('; '), ...states].join('\n');
}

const stateOf = (view: RaftSimMemberView): string =>
  `${view.id} ${factsOf(view)
    .filter((fact) => fact !== NO_LOSS)
    .join(', ')}`;

function factsOf({ role, term, log, commit, doubt, impaired }: RaftSimMemberView): string[] {
  const loss = impaired
    ? 'knows that it lost entries'
    : doubt
      ? `in doubt up to ${doubt.index}/${doubt.term}`
      : NO_LOSS;
  return [`${ROLES[role]} in term ${term}`, `log ${log.join(' ')}`, `commit ${commit}`, loss];
}

function eventOf(input: RaftSimMemberInput | StaleLeaderReadStep): string {
  if (input.do === 'read-late') return 'is cut off, still takes itself for the leader, and gets reads';
  if (input.do === 'receive') return `gets from ${input.letter.from} ${messageOf(input.letter.message)}`;
  const object = 'to' in input ? ` ${input.to}` : 'change' in input ? ` ${changeOf(input.change)}` : '';
  return ACTIONS[input.do] + object;
}

const changeOf = (change: ConfigurationChange): string =>
  change.type === 'setVoters' ? `the voters ${change.voters.join(', ')}` : `${change.type} ${change.id}`;

const entriesOf = ({ prevIndex, entries }: { prevIndex: number; entries: RaftEntry[] }): string =>
  `[${entries.map(raftEntryShortName).join(' ')}] after entry ${prevIndex}`;

function messageOf(message: RaftMessage | RaftSimSnapshotMessage): string {
  const { term } = message;
  switch (message.type) {
    case 'vote':
      if (message.inquiry !== undefined) return 'the question where its log ends';
      return `a request for a ${message.preVote ? 'pre-vote' : 'vote'} in term ${term}`;
    case 'voteReply':
      if (message.inquiry !== undefined) return `the end of its log, ${message.lastLogIndex}/${message.lastLogTerm}`;
      return `a ${message.granted ? '' : 'refused '}${message.preVote ? 'pre-vote' : 'vote'} in term ${term}`;
    case 'missing':
      return `the missing entries ${entriesOf(message)}`;
    case 'append':
      return `the entries ${entriesOf(message)} in term ${term}`;
    case 'appendReply':
      return `${message.rejected ? 'a refusal at' : 'an acknowledgement of'} entry ${message.index} in term ${term}`;
    case 'heartbeat':
      return `a heartbeat of term ${term} with commit ${message.commitIndex}`;
    case 'snapshot':
      return `a snapshot up to entry ${message.meta.index}`;
    default:
      return `${message.type} in term ${term}`;
  }
}
