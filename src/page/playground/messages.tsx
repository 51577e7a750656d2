/**
 * The Raft messages in flight, twice: as labels that travel along the links, and as a list of sentences. A click on a label
 * drops the message. The list has a button for that, and is what the keyboard and screen readers use.
 */
import type { JSX } from 'preact';
import type { ClusterScene } from '#src/dashboard/live/live.ts';
import type { PlayerFrame } from '#src/lab/playground/messages.ts';
import type { FlyingMessage, HeldMessages, Traffic } from '#src/lab/playground/traffic.ts';
import { linkArcOf } from '../live/nodes.tsx';
import { commandPlayer } from './simulator.ts';

/** The list names this many kinds of the messages that are held on a link. */
const HELD_KINDS_MAX = 4;

const keyOf = ({ from, to, serial }: FlyingMessage): string => `${from} ${to} ${serial}`;
const classOf = ({ topic, isReply, isDropped }: FlyingMessage): string =>
  `message is-${topic}${isReply ? ' is-reply' : ''}${isDropped ? ' is-dropped' : ''}`;

function dropMessage({ from, to, serial, isDropped }: FlyingMessage): void {
  if (!isDropped) commandPlayer({ type: 'act', action: { type: 'drop', from, to, serial } });
}

export function MessagesOnLinks({ scene, traffic }: { scene: ClusterScene; traffic: Traffic }): JSX.Element {
  const names = scene.nodes.map(({ name }) => name);
  const place = ({ from, to }: { from: string; to: string }, progress: number) => {
    const columns: [number, number] = [names.indexOf(from), names.indexOf(to)];
    const { left, width, span } = linkArcOf(columns, names.length);
    const isRightward = columns[0] < columns[1];
    const across = isRightward ? progress : 1 - progress;
    const height = span * Math.sqrt(1 - (2 * across - 1) ** 2);
    return {
      'data-heading': isRightward ? 'right' : 'left',
      style: { left: `${left + width * across}%`, bottom: `calc(${height.toFixed(3)} * var(--rise))` },
    };
  };
  return (
    <>
      {traffic.held.map((held) => (
        <b
          key={`${held.from} ${held.to}`}
          class={`message is-held by-${held.by}`}
          {...place(held, held.by === 'cut' ? 0.5 : 0.9)}
        >
          {held.labels.length} held
        </b>
      ))}
      {traffic.flying.map((message) => (
        <b
          key={keyOf(message)}
          class={classOf(message)}
          title={`${message.from} to ${message.to}: “${message.text}”. Click to drop it.`}
          // The label may have moved on before the button is released.
          onPointerDown={({ button }) => button === 0 && dropMessage(message)}
          {...place(message, message.progress)}
        >
          {message.label}
        </b>
      ))}
    </>
  );
}

export function MessageList({ frame: { traffic, speed, mode } }: { frame: PlayerFrame }): JSX.Element {
  const isSlowMotion = speed === 'slowMotion';
  const toggle = (): void => {
    commandPlayer({ type: 'speed', speed: isSlowMotion ? 1 : 'slowMotion' });
    if (!isSlowMotion && mode === 'paused') commandPlayer({ type: 'play' });
  };
  return (
    <section class={`card messages${traffic === undefined ? ' is-fast' : ''}`}>
      <header>
        <h2>Messages in flight</h2>
        <button type="button" aria-pressed={isSlowMotion} onClick={toggle}>
          Slow motion
        </button>
      </header>
      <ul aria-label="Messages in flight" tabIndex={0}>
        {traffic === undefined ? (
          <li class="soft">
            A message takes only 5 ms. Use slow motion to watch the nodes talk, and to drop a message.
          </li>
        ) : (
          <MessageRows traffic={traffic} />
        )}
      </ul>
    </section>
  );
}

function MessageRows({ traffic: { flying, held, omitted } }: { traffic: Traffic }): JSX.Element {
  return (
    <>
      {flying.length + held.length === 0 && <li class="soft">None at this moment.</li>}
      {flying.map((message) => (
        <li key={keyOf(message)}>
          <Way {...message} />
          <span class={message.isDropped ? 'is-dropped' : ''}>{message.text}</span>
          <button
            type="button"
            aria-label={`${message.isDropped ? 'Dropped' : 'Drop'} ${message.label} from ${message.from} to ${message.to}`}
            aria-disabled={message.isDropped}
            onClick={() => dropMessage(message)}
          >
            {message.isDropped ? 'Dropped' : 'Drop'}
          </button>
        </li>
      ))}
      {omitted > 0 && <li class="soft">and {omitted} older ones</li>}
      {held.map((one) => (
        <li key={`${one.from} ${one.to}`} class="soft">
          <Way {...one} />
          <span>{describeHeld(one)}</span>
        </li>
      ))}
    </>
  );
}

function Way({ from, to }: { from: string; to: string }): JSX.Element {
  return (
    <b>
      {from} <span aria-hidden="true">→</span>
      <span class="hidden">to</span> {to}
    </b>
  );
}

function describeHeld({ to, by, labels }: HeldMessages): string {
  const kinds = Array.from(
    Map.groupBy(labels, (label) => label),
    ([label, { length }]) => (length === 1 ? label : `${label} ×${length}`),
  );
  const named = [...kinds.slice(0, HELD_KINDS_MAX), ...(kinds.length > HELD_KINDS_MAX ? ['…'] : [])];
  return `${by === 'cut' ? 'held at the cut' : `held until ${to} thaws`}: ${named.join(', ')}`;
}
