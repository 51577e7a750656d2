/** Says in a headline and a few sentences what a scene shows, and no more than its reports prove. */
import { couldLeadQuorum, judgeQuorumOfLeader, type MemberSelfReport } from '#src/health/quorum.ts';
import { describeVictimState, isPartition } from './fault-buttons.ts';
import type { ClusterScene, NodeReport, SceneNode } from './live.ts';
import { logCellOf, strandedEntriesOf } from './log-rows.ts';

export type LinkState = 'up' | 'cut' | 'down' | 'one way' | 'slow' | 'lossy' | 'unknown';

export function linkStateOf(a: SceneNode, b: SceneNode): LinkState {
  const toward = (one: SceneNode, other: SceneNode) =>
    one.faults.filter(({ peers }) => peers?.includes(other.name) ?? true);
  const onLink = [...toward(a, b), ...toward(b, a)];
  if (onLink.some(isPartition)) return 'cut';
  const faults = new Set(onLink.map(({ kind }) => kind));
  if (faults.has('kill') || faults.has('power') || faults.has('pause')) return 'down';
  if (faults.has('deaf') || faults.has('mute')) return 'one way';
  const hears = (one: SceneNode, other: SceneNode) =>
    one.silent === undefined ? one.report?.hears.includes(other.name) : undefined;
  const ways = [hears(a, b), hears(b, a)].filter((way) => way !== undefined);
  if (ways.length === 0) return 'unknown';
  if (faults.has('lossy-link')) return 'lossy';
  if (ways.includes(false)) return 'down';
  return faults.has('slow-link') ? 'slow' : 'up';
}

/** The nodes that are known to have voted for this one in its present term. */
export const votersFor = ({ name, report }: SceneNode, { nodes }: ClusterScene): string[] =>
  nodes.filter((one) => one.report?.term === report?.term && one.report?.votedFor === name).map((one) => one.name);

const WORKING_LINKS: readonly LinkState[] = ['up', 'slow', 'lossy'];

/** Whether writes commit is not decided here. The judge is that of `kontiki status`, and the scene is its evidence. */
export function summarizeScene(scene: ClusterScene): { headline: string; sentences: string[] } {
  const { leader, nodes } = scene;
  const troubles = nodes.flatMap((node) => describeTrouble(node, scene));
  const told = (headline: string, ...outlook: string[]) => ({ headline, sentences: [...troubles, ...outlook] });
  if (leader !== undefined) {
    const judged = judgeLeader(leader, scene);
    if (judged === undefined) return told(`${leader.name} is the leader`);
    const headline = judged.isWriting ? `${leader.name} is the leader` : `${leader.name} leads, but writes wait`;
    return told(headline, `${judged.survival}.`);
  }
  const answering = nodes.filter(({ silent }) => silent === undefined);
  const voters = (answering[0] ?? nodes[0])?.report?.voters ?? [];
  const quorum = Math.floor(voters.length / 2) + 1;
  const canLead = (node: SceneNode, links = WORKING_LINKS): boolean =>
    couldLeadQuorum(node.name, voters, selfReportsSeenBy(node, scene, links));
  const candidates = answering.filter((node) => node.report?.role === 'candidate' && canLead(node));
  const [candidate] = candidates;
  const rivals = candidates.filter(({ report }) => report?.term === candidate?.report?.term).map(({ name }) => name);
  if (rivals.length > 1)
    return told(`${rivals.join(' and ')} stand for election`, `Each needs ${quorum} of ${voters.length} votes.`);
  if (candidate !== undefined)
    return told(
      `${candidate.name} stands for election`,
      `${candidate.name} needs ${quorum} of ${voters.length} votes.`,
    );
  if (answering.some((node) => canLead(node)))
    return told('Waiting for a leader', 'A majority is connected, but none of the nodes that answer leads it.');
  if (nodes.some((node) => canLead(node, [...WORKING_LINKS, 'unknown'])))
    return told(
      'No leader in reach',
      'The unreachable nodes may have a leader among them; that cannot be seen from here.',
    );
  const needed =
    voters.length === 1
      ? `${voters[0]} runs and can write to its disk`
      : `${quorum} of the ${voters.length} voters reach each other and can write to their disks`;
  return told('No quorum', `No write commits until ${needed}.`);
}

/** Returns undefined for a leader of an earlier release, which does not report enough. */
function judgeLeader(leader: NodeReport, scene: ClusterScene): { isWriting: boolean; survival: string } | undefined {
  const { name, standing, voters, commitIndex } = leader;
  if (standing === undefined) return undefined;
  const status = { ...standing, self: name, voters, commitIndex };
  const own = scene.nodes.find((node) => node.name === name)!;
  const links = scene.nodes.map((node) => {
    const peers = scene.nodes.filter((other) => WORKING_LINKS.includes(linkStateOf(node, other)));
    return [node.name, new Set(peers.map((peer) => peer.name))] as const;
  });
  return judgeQuorumOfLeader(status, selfReportsSeenBy(own, scene, WORKING_LINKS), new Map(links));
}

/**
 * What `viewer` would learn if it asked each node. The reports have come by a way that no fault touches, and the members
 * need seconds to notice a fault, so the injected faults count as evidence too.
 */
function selfReportsSeenBy(
  viewer: SceneNode,
  { nodes }: ClusterScene,
  links: readonly LinkState[],
): Map<string, MemberSelfReport> {
  const reportOf = (node: SceneNode): MemberSelfReport => {
    const isUnder = (...kinds: string[]): boolean => node.faults.some(({ kind }) => kinds.includes(kind));
    if (isUnder('kill', 'power', 'pause') || (node !== viewer && !links.includes(linkStateOf(viewer, node))))
      return 'silent';
    const known = node.silent === undefined ? node.report : undefined;
    const { impaired = false, diverged = false, isDiskFull, stalled } = known?.standing ?? {};
    const hung = isUnder('hung-disk') ? 'its disk hangs' : undefined;
    const commitIndex = known?.commitIndex ?? 0;
    return { impaired, diverged, stalled: stalled ?? hung, commitIndex, ...(isDiskFull && { isDiskFull }) };
  };
  return new Map(nodes.map((node) => [node.name, reportOf(node)]));
}

function describeTrouble(node: SceneNode, scene: ClusterScene): string[] {
  const { name, faults, silent, discarded } = node;
  const states =
    faults.length === 0 && silent !== undefined ? ['unreachable'] : [...new Set(faults.map(describeVictimState))];
  const rival = strandedEntriesOf(node, scene).find(({ index }) => logCellOf(node, index, scene).is === 'conflicting');
  return [
    states.length > 0 && `${name} is ${states.join(' and ')}.`,
    rival && `${name}’s entry ${rival.index} conflicts with the majority’s log.`,
    discarded[0] && `${name} has overwritten its entry ${discarded[0].index} with the leader’s.`,
  ].filter((sentence) => typeof sentence === 'string');
}

/** The node to which a user's write is sent: the leader, or else the best that answers. */
export function writableNodeOf({ leader, nodes }: ClusterScene): string {
  const answering = nodes.filter(({ silent }) => silent === undefined);
  return (leader ?? answering.find(({ faults }) => faults.length === 0) ?? answering[0] ?? nodes[0]!).name;
}
