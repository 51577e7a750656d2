/**
 * The playground: the live view on simulated nodes, in one HTML file that makes no request.
 * Read next: simulator.ts, src/lab/playground/playground.ts (the run), .build/playground.ts (the file).
 */
import '../styles/base.css';
import '../styles/frame.css';
import '../styles/parts.css';
import '../styles/views.css';
import '../styles/live.css';
import '../styles/playground.css';
import '../styles/traffic.css';
import { render, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { writableNodeOf } from '#src/dashboard/live/summary.ts';
import type { PlayerFrame } from '#src/lab/playground/messages.ts';
import { LiveScene } from '../live/live.tsx';
import { KontikiLogo } from '../logo.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { AboutDialog, ManifestDialog, ShareDialog } from './dialogs.tsx';
import { ElectionTimers } from './election-timers.tsx';
import { MessageList, MessagesOnLinks } from './messages.tsx';
import { RunSettings, ScenarioGuide } from './setup.tsx';
import { commandPlayer, playerFrame, playgroundFailure, startSimulator, updateAddress } from './simulator.ts';
import { formatRunTime, TimeControls } from './time-controls.tsx';

function Playground(): JSX.Element {
  const frame = useObservableValue(playerFrame);
  const failure = useObservableValue(playgroundFailure);
  const [dialog, setDialog] = useState<'about' | 'manifest' | 'share'>();
  if (frame === undefined)
    return failure ? <NoticeBox>{failure}</NoticeBox> : <p class="opening">Starting the nodes …</p>;
  const { scene, script, traffic } = frame;
  const close = () => setDialog(undefined);
  const share = (): void => {
    updateAddress();
    setDialog('share');
  };
  const formatTime = (atMs: number): string => {
    const runMs = atMs - scene.nowMs + script.endMs;
    return runMs < 0 ? 'earlier' : formatRunTime(runMs);
  };
  return (
    <div class="playground">
      <header>
        <span class="home">
          <KontikiLogo />
          Kontiki playground
        </span>
        <p class="soft">
          Real Raft, API server, controllers and kubelet, on{' '}
          <button type="button" class="link" onClick={() => setDialog('about')}>
            simulated machines
          </button>
        </p>
        <RunSettings script={script} />
        <button type="button" onClick={share}>
          Share
        </button>
      </header>
      <main>
        <ScenarioGuide frame={frame} />
        <Notices frame={frame} failure={failure} />
        <LiveScene
          scene={scene}
          formatTime={formatTime}
          extras={{
            onLinks: traffic && <MessagesOnLinks scene={scene} traffic={traffic} />,
            belowNodes: <ElectionTimers scene={scene} traffic={traffic} />,
            aboveTimeline: <MessageList frame={frame} />,
          }}
          act={(action) => commandPlayer({ type: 'act', action })}
        >
          <button type="button" onClick={() => setDialog('manifest')}>
            Paste a manifest
          </button>
        </LiveScene>
      </main>
      <TimeControls frame={frame} />
      {dialog === 'about' && <AboutDialog version={script.version} close={close} />}
      {dialog === 'manifest' && <ManifestDialog node={writableNodeOf(scene)} close={close} />}
      {dialog === 'share' && <ShareDialog script={script} close={close} />}
    </div>
  );
}

function Notices({
  frame: { violation, ending, problem },
  failure,
}: {
  frame: PlayerFrame;
  failure: string;
}): JSX.Element {
  return (
    <>
      {failure && <NoticeBox>{failure}</NoticeBox>}
      {problem && <NoticeBox>{problem}</NoticeBox>}
      {violation && (
        <NoticeBox>
          <b>A check has failed.</b> {violation}.
        </NoticeBox>
      )}
      {ending && !violation && (
        <NoticeBox tone="wait">The run has ended, because {ending}. Go back, or restart it.</NoticeBox>
      )}
    </>
  );
}

startSimulator();
const page = document.querySelector('#page')!;
// The placeholder would stay above a first view that is not a paragraph, such as the notice of a damaged link.
page.replaceChildren();
render(<Playground />, page);
