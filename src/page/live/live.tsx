/**
 * The live view: a function of one scene, for a running cluster and for the playground. Each node is a column, with its
 * links above it and its Pods and its log below.
 * Read next: running.tsx and ../playground/playground.tsx (the two sources), src/dashboard/live/live.ts (the scene).
 */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ClusterScene, LiveAction, LiveActor } from '#src/dashboard/live/live.ts';
import { summarizeScene } from '#src/dashboard/live/summary.ts';
import { makeKeyboardScrollable } from '../parts/keyboard-scroll.ts';
import { ActorChartDialog, ActorList } from './actors.tsx';
import { FaultControls } from './fault-controls.tsx';
import { LogTable } from './logs.tsx';
import { LinkPicture, NodeCards } from './nodes.tsx';
import { PodColumns } from './pods.tsx';
import { Timeline } from './timeline.tsx';
import { RaftWordDialog } from './words.tsx';

export function LiveScene(props: {
  scene: ClusterScene;
  /** Without it, the view has no buttons that change the cluster. */
  act: ((action: LiveAction) => void) | undefined;
  formatTime: (atMs: number) => string;
  /** What only a simulator can show, and where it goes. */
  extras?: { onLinks: ComponentChildren; belowNodes: ComponentChildren; aboveTimeline: ComponentChildren };
  /** Further buttons beside Deploy. */
  children?: ComponentChildren;
}): JSX.Element {
  const { scene, act, formatTime, extras, children } = props;
  const [charted, setCharted] = useState<LiveActor>();
  const { headline, sentences } = summarizeScene(scene);
  return (
    <div class="live" style={{ '--nodes': scene.nodes.length }}>
      <header class="live-summary" aria-live="polite">
        <h1>{headline}</h1>
        <p>{sentences.join(' ')}</p>
      </header>
      {act && <FaultControls scene={scene} act={act} />}
      <section class="card live-board" aria-label="Nodes">
        <div class="scroll-x" ref={makeKeyboardScrollable}>
          <div class="live-columns">
            <LinkPicture scene={scene}>{extras?.onLinks}</LinkPicture>
            <NodeCards scene={scene} />
            {extras?.belowNodes}
            <PodColumns scene={scene} chart={setCharted} />
            <LogTable scene={scene} />
          </div>
        </div>
      </section>
      <div class="live-side">
        {extras?.aboveTimeline}
        <Timeline scene={scene} formatTime={formatTime} />
        <ActorList scene={scene} act={act} chart={setCharted}>
          {children}
        </ActorList>
      </div>
      <RaftWordDialog />
      {charted && <ActorChartDialog scene={scene} actor={charted} close={() => setCharted(undefined)} />}
    </div>
  );
}
