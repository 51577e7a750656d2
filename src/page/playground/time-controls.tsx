/** Pauses, steps, slows down and rewinds the run, and shows the state of its checks. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PlayerFrame, PlayerSpeed } from '#src/lab/playground/messages.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { useKeyboardShortcuts } from '../parts/keys.ts';
import { StatusBadge } from '../parts/state.tsx';
import { commandPlayer, playerFrame } from './simulator.ts';

const SPEEDS: PlayerSpeed[] = ['slowMotion', 0.01, 0.1, 0.5, 1, 5, 20];

export const formatRunTime = (ms: number, digits = 2): string => `${(ms / 1000).toFixed(digits)} s`;

const toggle = (): void => commandPlayer({ type: playerFrame.value?.mode === 'paused' ? 'play' : 'pause' });
const back = (): void => commandPlayer({ type: 'back' });
const stepMessage = (): void => commandPlayer({ type: 'stepMessage' });
const step = (): void => commandPlayer({ type: 'step' });

export function TimeControls({ frame }: { frame: PlayerFrame }): JSX.Element {
  const { mode, script, horizonMs, speed, violation, checkedEvents } = frame;
  // The slider stays where the user holds it, and then until the replay has arrived there.
  const [held, setHeld] = useState<{ atMs: number; isReleased: boolean }>();
  useEffect(() => {
    if (held?.isReleased && mode === 'paused') setHeld(undefined);
  }, [frame]);
  useKeyboardShortcuts({ k: toggle, j: back, l: step, m: stepMessage }, []);
  return (
    <footer role="group" aria-label="Time">
      <button type="button" title="To the timeline's previous event (j)" onClick={back}>
        Back
      </button>
      <button type="button" class={mode === 'paused' ? 'main' : ''} title="Key: k" onClick={toggle}>
        {mode === 'paused' ? 'Play' : 'Pause'}
      </button>
      <button type="button" title="To the next change of a role, vote or log (l)" onClick={step}>
        Step
      </button>
      <button type="button" title="To the next message that a node sends (m)" onClick={stepMessage}>
        Next message
      </button>
      <select
        aria-label="Speed"
        value={speed}
        onChange={({ currentTarget }) => commandPlayer({ type: 'speed', speed: SPEEDS[currentTarget.selectedIndex]! })}
      >
        {SPEEDS.map((one) => (
          <option key={one} value={one}>
            {one === 'slowMotion' ? 'Slow motion' : `${one}×`}
          </option>
        ))}
      </select>
      <input
        type="range"
        aria-label="Moment"
        max={horizonMs}
        step="any"
        value={held?.atMs ?? script.endMs}
        onInput={({ currentTarget }) => setHeld({ atMs: currentTarget.valueAsNumber, isReleased: false })}
        onChange={({ currentTarget }) => {
          setHeld({ atMs: currentTarget.valueAsNumber, isReleased: true });
          commandPlayer({ type: 'seek', toMs: Math.round(currentTarget.valueAsNumber) });
        }}
      />
      <span role="timer">
        {mode === 'replaying' || held?.isReleased
          ? 'Replaying …'
          : formatRunTime(held?.atMs ?? script.endMs, frame.traffic ? 3 : 2)}
      </span>
      <StatusBadge
        tone={violation ? 'bad' : 'good'}
        state={`${formatCountWithNoun(checkedEvents, 'event')} checked, ${violation ? 'a' : 'no'} violation`}
      />
    </footer>
  );
}
