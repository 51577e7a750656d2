/** The servers with their roles, terms and votes, and the links between them. */
import type { ComponentChildren, JSX } from 'preact';
import { describeVictimState } from '#src/dashboard/live/fault-buttons.ts';
import type { ClusterScene, NodeReport, SceneNode } from '#src/dashboard/live/live.ts';
import { type LinkState, linkStateOf, votersFor } from '#src/dashboard/live/summary.ts';
import { termClassOf } from './names.ts';
import { RaftWord, type RaftWordName } from './words.tsx';

/**
 * The half ellipse that joins two of `count` columns. `left` and `width` are percentages of the picture's width. It rises by
 * the style's `--rise` for each column that it spans.
 */
export function linkArcOf(columns: [number, number], count: number): { left: number; width: number; span: number } {
  const span = Math.abs(columns[0] - columns[1]);
  // Short links begin nearer to the edges of their nodes, so that they lie inside the long ones.
  const inset = 0.3 / span ** 2;
  return {
    left: ((Math.min(...columns) + 0.5 + inset) / count) * 100,
    width: ((span - 2 * inset) / count) * 100,
    span,
  };
}

export function LinkPicture(props: { scene: ClusterScene; children?: ComponentChildren }): JSX.Element {
  const { nodes, leader } = props.scene;
  const links = nodes.flatMap((a, from) =>
    nodes.slice(from + 1).map((b, between) => {
      const { left, width, span } = linkArcOf([from, from + 1 + between], nodes.length);
      const state = linkStateOf(a, b);
      return {
        name: `${a.name} to ${b.name}`,
        state,
        tone: linkToneOf(state, [a.name, b.name].includes(leader?.name ?? '')),
        style: { left: `${left}%`, width: `${width}%`, height: `calc(${span} * var(--rise))` },
      };
    }),
  );
  return (
    <div
      class={`live-links ${termClassOf(leader?.term ?? 0)}`}
      role="img"
      aria-label={`Links: ${links.map(({ name, state }) => `${name} ${state}`).join(', ')}`}
    >
      {links.map(({ name, state, tone, style }) => (
        <div key={name} class={tone} style={style}>
          {state !== 'up' && <span>{state === 'cut' || state === 'down' ? `✕ ${state}` : state}</span>}
        </div>
      ))}
      {props.children}
    </div>
  );
}

function linkToneOf(state: LinkState, isOfLeader: boolean): string {
  if (state === 'up') return isOfLeader ? 'leading' : '';
  return state === 'unknown' ? 'unknown' : 'broken';
}

export function NodeCards({ scene }: { scene: ClusterScene }): JSX.Element {
  return (
    <div class="live-row">
      {scene.nodes.map((node) => (
        <NodeCard key={node.name} node={node} scene={scene} />
      ))}
    </div>
  );
}

function NodeCard({ node, scene }: { node: SceneNode; scene: ClusterScene }): JSX.Element {
  const { name, report, silent, faults } = node;
  const known = silent === undefined ? report : undefined;
  const isDown = faults.some(({ kind }) => kind === 'kill' || kind === 'power');
  return (
    <article
      class={`live-node ${termClassOf(report?.term ?? 0)} is-${known?.role ?? 'silent'}${faults.length > 0 ? ' is-hit' : ''}`}
      aria-label={name}
    >
      <header>
        <h2>{name}</h2>
        <b>{known ? <RaftWord name={roleOf(known)} /> : isDown ? 'Down' : 'Unreachable'}</b>
        {known && (
          <span class="live-term">
            <RaftWord name="Term">term {known.term}</RaftWord>
          </span>
        )}
      </header>
      <p>
        {known ? standingOf(known, votersFor(node, scene)) : `${silent}${report ? '; its log is as last seen' : ''}`}
      </p>
      {faults.map((fault, at) => (
        <p key={at} class="live-fault">
          {describeVictimState(fault)} · {Math.ceil((fault.endMs - scene.nowMs) / 1000)}&nbsp;s&nbsp;left
        </p>
      ))}
    </article>
  );
}

const ROLES = {
  leader: 'Leader',
  follower: 'Follower',
  candidate: 'Candidate',
  preCandidate: 'Pre-candidate',
} as const;
const roleOf = ({ name, role, voters }: NodeReport): RaftWordName =>
  role === 'follower' && !voters.includes(name) ? 'Learner' : ROLES[role];

function standingOf({ name, role, leader, votedFor, voters }: NodeReport, votes: readonly string[]): string {
  // The first leader was elected before the others joined.
  if (role === 'leader') return votes.length > 1 ? `elected by ${votes.join(', ')}` : 'orders all writes';
  if (role === 'candidate') return `has ${votes.length} of ${voters.length} votes: ${votes.join(', ')}`;
  if (role === 'preCandidate') return 'asks if it could win a new term';
  const vote = votedFor === undefined || votedFor === name ? '' : `voted for ${votedFor}, `;
  return vote + (leader === undefined ? 'knows no leader' : `follows ${leader}`);
}
