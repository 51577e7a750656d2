/** Below each node, its election timer as a bar that runs down, and a button that makes it run out. */
import type { JSX } from 'preact';
import type { ClusterScene, SceneNode } from '#src/dashboard/live/live.ts';
import type { Traffic } from '#src/lab/playground/traffic.ts';
import { RaftWord } from '../live/words.tsx';
import { commandPlayer } from './simulator.ts';

/** All bars have one scale, so that the shortest is the next to run out. It is the longest timer of an idle cluster. */
const SCALE_MS_MIN = 750;
const STOPPED = {
  leading: 'a leader has none',
  down: 'not running',
  frozen: 'frozen',
  diskHangs: 'waits for the disk',
};

type Timer = Traffic['timers'][string];

export function ElectionTimers({ scene, traffic }: { scene: ClusterScene; traffic: Traffic | undefined }): JSX.Element {
  const lengths = Object.values(traffic?.timers ?? {}).map((timer) => (timer.state === 'running' ? timer.lengthMs : 0));
  const scaleMs = Math.max(SCALE_MS_MIN, ...lengths);
  return (
    <>
      <div class="live-heading">
        <h2>
          <RaftWord name="Election timer">Election timers</RaftWord>
        </h2>
        <span class="soft">
          {describeIgnoredPreVote(scene) ?? (
            <>
              each <RaftWord name="Heartbeat">heartbeat</RaftWord> refills them; at 0, a node tries to become the leader
            </>
          )}
        </span>
      </div>
      <div class="live-row">
        {scene.nodes.map((node) => (
          <NodeTimer key={node.name} node={node} timer={traffic?.timers[node.name]} scaleMs={scaleMs} />
        ))}
      </div>
    </>
  );
}

/** A timeout under a working leader has no visible result, which would look like a broken button. */
function describeIgnoredPreVote({ nodes, leader }: ClusterScene): JSX.Element | undefined {
  const answering = nodes.flatMap(({ report, silent }) => (silent === undefined && report ? [report] : []));
  const asker = answering.find(({ role }) => role === 'preCandidate');
  const loyal = answering.filter((report) => report.leader === leader?.name);
  if (leader === undefined || asker === undefined || loyal.length <= leader.voters.length / 2) return undefined;
  return (
    <b class="timer-note">
      {asker.name} cannot win while a majority still hears {leader.name}
    </b>
  );
}

/** `timer` is undefined while the run is too fast to draw it. */
function NodeTimer(props: { node: SceneNode; timer: Timer | undefined; scaleMs: number }): JSX.Element {
  const { node, timer, scaleMs } = props;
  const state = timer?.state ?? guessTimerState(node);
  const percentOf = (ms: number): string => `${(ms / scaleMs) * 100}%`;
  return (
    <div class="timer">
      {timer?.state === 'running' ? (
        <div
          role="meter"
          aria-label={`Election timer of ${node.name}`}
          aria-valuemin={0}
          aria-valuemax={timer.lengthMs}
          aria-valuenow={Math.floor(timer.leftMs)}
          aria-valuetext={`${Math.floor(timer.leftMs)} of ${timer.lengthMs} ms left`}
          style={{ '--left': percentOf(timer.leftMs), '--length': percentOf(timer.lengthMs) }}
        >
          {Math.floor(timer.leftMs)} ms
        </div>
      ) : (
        <p class="soft">
          <span class="hidden">{node.name}: </span>
          {state === 'running' ? 'too fast to see' : STOPPED[state]}
        </p>
      )}
      {state === 'running' && (
        <button
          type="button"
          aria-label={`Time out ${node.name}`}
          title={`Makes the timer of ${node.name} run out now`}
          onClick={() => commandPlayer({ type: 'act', action: { type: 'timeout', node: node.name } })}
        >
          Time out
        </button>
      )}
    </div>
  );
}

function guessTimerState({ report, silent, faults }: SceneNode): Timer['state'] {
  if (silent !== undefined) return 'down';
  if (faults.some(({ kind }) => kind === 'pause')) return 'frozen';
  return report?.role === 'leader' ? 'leading' : 'running';
}
