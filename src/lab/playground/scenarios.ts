/**
 * The playground's guided tutorials. Each step acts, runs the simulation until a condition on the cluster holds, and
 * then explains it. So a tutorial needs no particular seed. Each begins on a new cluster of three nodes, which n1
 * leads.
 */
import type { ClusterScene, LiveAction, SceneNode } from '#src/dashboard/live/live.ts';
import { logCellOf, strandedEntriesOf } from '#src/dashboard/live/log-rows.ts';
import type { PlayerSpeed } from './messages.ts';
import type { PlaygroundAction } from './script.ts';
import type { Traffic } from './traffic.ts';

export const PLANTED_BUG = 'ack-before-sync';

export interface ScenarioStep {
  button: string;
  actions?: PlaygroundAction[];
  /** How fast the step plays; by default in real time. */
  speed?: PlayerSpeed;
  /** The step also ends when a check fails. */
  until: (scene: ClusterScene, traffic: Traffic) => boolean;
  explanation: string;
}

export interface Scenario {
  title: string;
  introduction: string;
  hasBug?: true;
  /** Its steps hold only if no time passes between them, so playing on begins the next step. */
  isTimed?: true;
  steps: ScenarioStep[];
}

const ALL = ['n1', 'n2', 'n3'];
const HEAL: LiveAction[] = [{ type: 'heal' }];
const fault = (kind: string, node: string, forMs = 120_000) => ({ type: 'fault', kind, node, forMs }) as const;
const first = ({ nodes }: ClusterScene): SceneNode => nodes[0]!;
const hasSuccessor = ({ leader }: ClusterScene): boolean =>
  leader !== undefined && leader.name !== 'n1' && leader.commitIndex === leader.lastIndex;
const haveEqualLogs = ({ nodes, leader }: ClusterScene): boolean =>
  nodes.every(({ report, silent }) => silent === undefined && report?.commitIndex === leader?.lastIndex);
const readyPods = ({ objects }: ClusterScene) => objects.pods.filter(({ phase }) => phase === 'ready');
const readyVersions = (scene: ClusterScene): number => new Set(readyPods(scene).map(({ owner }) => owner)).size;
/** The number of messages with this label that are far enough from their senders to be read. */
const countFlying = ({ flying }: Traffic, label: string): number =>
  flying.filter((one) => one.label === label && one.progress > 0.2).length;
/** True if messages with this label fly, and none is still at its sender. */
const areAllFlying = (traffic: Traffic, label: string): boolean =>
  countFlying(traffic, label) >= Math.max(1, traffic.flying.filter((one) => one.label === label).length);

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  election: {
    title: 'An election',
    introduction: 'n1 leads. The others follow it for as long as they hear from it.',
    steps: [
      {
        button: 'Power off n1',
        actions: [fault('power', 'n1')],
        speed: 'slowMotion',
        until: ({ nodes }) => nodes.some(({ report }) => report?.role === 'candidate'),
        explanation:
          'The heartbeats of n1 have stopped. The first follower whose election timer ran out has asked, as a pre-candidate, whether it could win. Now it is a candidate: it has begun a new term and voted for itself.',
      },
      {
        button: 'Count the votes',
        speed: 'slowMotion',
        until: hasSuccessor,
        explanation:
          'Two votes of three are a majority. The new leader has committed an empty entry to begin its term.',
      },
      {
        button: 'Start n1 again',
        actions: HEAL,
        until: haveEqualLogs,
        explanation:
          'n1 has learned of the higher term. It follows the new leader, and has copied the entries that it missed.',
      },
    ],
  },
  'split-vote': {
    title: 'A split vote',
    isTimed: true,
    introduction:
      'The bar of each follower is its election timer. If it runs out, the follower tries to become the leader. Each heartbeat of n1 fills it again.',
    steps: [
      {
        button: 'Watch a heartbeat',
        speed: 'slowMotion',
        // With an entry on its way, the cut could leave one follower with the longer log, and that one would win.
        until: (scene, traffic) =>
          countFlying(traffic, 'reply') === 2 &&
          scene.nodes.every(({ report }) => report?.lastIndex === scene.leader?.lastIndex),
        explanation: 'n2 and n3 have each got a heartbeat. They have restarted their timers, and answer n1.',
      },
      {
        button: 'Cut off n1',
        actions: [fault('isolate', 'n1')],
        speed: 'slowMotion',
        until: (_, { held }) => held.filter(({ from }) => from === 'n1').length === 2,
        explanation:
          'The messages of n1 no longer get through, so the timers run down. Their lengths are random: usually one runs out well before the other, and that node wins.',
      },
      {
        button: 'Time out n2 and n3 together',
        actions: [
          { type: 'timeout', node: 'n2' },
          { type: 'timeout', node: 'n3' },
        ],
        speed: 'slowMotion',
        until: (_, traffic) => areAllFlying(traffic, 'pre-vote?'),
        explanation:
          'Both are pre-candidates: each asks whether it would get a vote, before it begins a new term. Neither hears a leader, so each will say that it would.',
      },
      {
        button: 'Let them stand',
        speed: 'slowMotion',
        until: ({ nodes }, traffic) =>
          nodes.filter(({ report }) => report?.role === 'candidate').length === 2 && areAllFlying(traffic, 'vote?'),
        explanation:
          'Both are candidates in the same term. Each has voted for itself, and needs one more vote. But a node has only one vote in a term.',
      },
      {
        button: 'Count the votes',
        speed: 'slowMotion',
        until: (_, traffic) => countFlying(traffic, 'vote?') === 0 && areAllFlying(traffic, 'no'),
        explanation:
          'The vote is split: each refuses the other, so this term gets no leader. n1 has heard nothing of it, and still believes that it leads. The timers run again, with new random lengths.',
      },
      {
        button: 'Wait for a timer',
        speed: 'slowMotion',
        until: hasSuccessor,
        explanation:
          'One timer ran out before the other, and that node has won a later term. A split vote costs time, and no data.',
      },
    ],
  },
  overwrite: {
    title: 'A cut-off leader',
    introduction:
      'An entry counts only when a majority has it. What happens to one that gets no further than the leader?',
    steps: [
      {
        button: 'Cut off n1 and write to it',
        actions: [{ ...fault('isolate', 'n1'), withWrite: true }],
        until: (scene) => strandedEntriesOf(first(scene), scene).length > 0,
        explanation:
          'n1 still believes that it leads, and has appended the write. The entry is uncommitted, so the client has to wait.',
      },
      {
        button: 'Let the others elect',
        speed: 5,
        until: (scene) =>
          // The request and its failure. Until then the node would propose the write again.
          scene.timeline.filter(({ type }) => type === 'user').length === 2 &&
          logCellOf(first(scene), first(scene).report!.commitIndex + 1, scene).is === 'conflicting',
        explanation:
          'The logs have diverged: the majority has committed another entry at the same index. The client has got an error. n1 stays a pre-candidate: it begins no new term until a majority would vote for it.',
      },
      {
        button: 'Heal the partition',
        actions: HEAL,
        until: (scene) => first(scene).discarded.length > 0 && haveEqualLogs(scene),
        explanation:
          'n1 has overwritten its entry with the leader’s. The write was never acknowledged, so no promise is broken.',
      },
    ],
  },
  rollout: {
    title: 'A rollout loses its leader',
    introduction: 'The controllers run on the leader. They replace the Pods of a Deployment one at a time.',
    steps: [
      {
        button: 'Roll out hello',
        actions: [{ type: 'rollout', node: 'n1', namespace: 'default', name: 'hello' }],
        until: (scene) => readyVersions(scene) === 2,
        explanation: 'The Deployment has a second ReplicaSet, whose first Pod is ready. The rollout has only begun.',
      },
      {
        button: 'Kill the leader',
        actions: [fault('kill', 'n1', 3000)],
        speed: 0.2,
        until: hasSuccessor,
        explanation:
          'The controllers died with n1. The new leader starts its own, which know only what the log has recorded.',
      },
      {
        button: 'Let it go on',
        speed: 2,
        until: (scene) => readyVersions(scene) === 1 && scene.objects.pods.length === 3,
        explanation:
          'The new controllers have continued where the old ones stopped. All three Pods belong to the new ReplicaSet.',
      },
    ],
  },
  'lost-node': {
    title: 'A lost node',
    introduction: 'Each node runs one Pod of hello, and renews a Lease to show that it is alive.',
    steps: [
      {
        button: 'Power off n3',
        actions: [fault('power', 'n3')],
        speed: 4,
        until: ({ objects }) => objects.nodes.some(({ isReady }) => !isReady),
        explanation: 'The leader has heard nothing from n3 for several seconds, and has marked its Node as not ready.',
      },
      {
        button: 'Wait for the Pod to move',
        speed: 4,
        until: (scene) => readyPods(scene).filter(({ node }) => node !== 'n3').length === 3,
        explanation:
          'The Pod on n3 was evicted. Its ReplicaSet has created another, which the scheduler has bound to a living node.',
      },
      {
        button: 'Start n3 again',
        actions: HEAL,
        until: ({ objects }) => objects.nodes.every(({ isReady }) => isReady) && objects.pods.length === 3,
        explanation: 'n3 is back, and has removed its old Pod. Pods do not move back by themselves.',
      },
    ],
  },
  bug: {
    title: 'A planted bug',
    hasBug: true,
    introduction:
      'These nodes acknowledge an entry before it is on their disks. That goes unnoticed until the power fails.',
    steps: [
      {
        button: 'Stall the disks and deploy',
        actions: [...ALL.map((node) => fault('hung-disk', node, 1000)), { type: 'deploy', node: 'n1', name: 'shop' }],
        until: (scene) => haveEqualLogs(scene) && scene.objects.pods.length === 6,
        explanation:
          'The Deployment shop and its Pods count as committed, although no disk has them. Correct nodes would still be waiting.',
      },
      {
        button: 'Cut the power of all nodes',
        actions: ALL.map((node) => fault('power', node, 1500)),
        until: () => false,
        explanation:
          'Committed entries are lost, and the check has caught that at once. Switch the bug off to replay the same actions without it.',
      },
    ],
  },
};
