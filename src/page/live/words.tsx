/** Raft's words in the live view. Each explains itself under the pointer, and opens a glossary when it is pressed. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { Dialog } from '../parts/dialog.tsx';
import { ObservableValue, useObservableValue } from '../parts/store.ts';

const MEANINGS = {
  Leader: 'The one node that puts writes in order and sends them to the others. A majority has elected it.',
  Follower: 'A node that stores what the leader sends, and votes in elections.',
  'Pre-candidate':
    'A node whose election timer has run out. It asks the others whether they would vote for it (a pre-vote). Those that still hear a leader do not answer, so one node with a bad link cannot depose a working leader.',
  Candidate:
    'A node that has begun a new term, voted for itself and asked for votes. With those of a majority it becomes the leader.',
  Learner: 'A node that stores what the leader sends, but whose vote does not count.',
  Term: 'The number of an election, and of the time in office that follows it. Each node has one vote in a term, so a term has at most one leader.',
  Heartbeat: 'A message that the leader sends several times a second, to show that it is alive.',
  'Election timer':
    'The time that a node still waits for a leader. Each message of the leader restarts it. Its length is random, so that two nodes seldom stand for election together.',
  'Raft log':
    'The numbered list of all writes, of which each node has a copy. An entry is committed once the leader has stored it on a majority. Only then does it take effect.',
};

export type RaftWordName = keyof typeof MEANINGS;

/** It is kept outside the word's button, since a node's role may change while the glossary is open. */
const opened = new ObservableValue<RaftWordName | undefined>(undefined);
const close = (): void => opened.set(undefined);

export function RaftWord({ name, children }: { name: RaftWordName; children?: ComponentChildren }): JSX.Element {
  return (
    <button
      type="button"
      class="live-word"
      title={MEANINGS[name]}
      aria-haspopup="dialog"
      onClick={() => opened.set(name)}
    >
      {children ?? name}
    </button>
  );
}

export function RaftWordDialog(): JSX.Element | null {
  const name = useObservableValue(opened);
  useEffect(() => close, []);
  if (name === undefined) return null;
  return (
    <Dialog title={name} close={close}>
      <p>{MEANINGS[name]}</p>
      <dl class="live-words">
        {Object.entries(MEANINGS)
          .filter(([other]) => other !== name)
          .map(([other, meaning]) => (
            <div key={other}>
              <dt>{other}</dt>
              <dd>{meaning}</dd>
            </div>
          ))}
      </dl>
    </Dialog>
  );
}
