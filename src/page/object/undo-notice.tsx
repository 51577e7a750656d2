/** Shows the change that was just made here, with an Undo button. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { LiveAge, pageClock } from '../parts/time.tsx';
import { lastUndoableChange, scaleWorkload, type LastUndoableChange } from './last-change.ts';

/** How long Undo is offered after a change. */
const OFFERED_MS = 15 * 60_000;

/** The page that offers Undo: a Helm release, one object (`uid`), or the list of a kind. */
type Place = { release: string; revision: number } | { kind: DiscoveredKind; uid?: string | undefined };

export function UndoNotice(place: Place): JSX.Element | null {
  const change = useObservableValue(lastUndoableChange);
  const nowMs = useObservableValue(pageClock);
  const [problem, setProblem] = useState('');
  const [taken, setTaken] = useState<LastUndoableChange>();
  const close = (): void => setTaken(undefined);
  if (change === undefined || !belongsTo(change, place) || nowMs - change.atMs > OFFERED_MS) return null;
  const begin = (): void => {
    setProblem('');
    if (change.isQuick) scaleBack(change).catch((error: unknown) => setProblem(requestErrorMessage(error)));
    else setTaken(change);
  };
  return (
    <>
      <NoticeBox tone="good">
        {summaryOf(change)}, <LiveAge since={change.atMs} /> ago.{' '}
        {change.back.length > 0 && (
          <button type="button" onClick={begin}>
            Undo
          </button>
        )}
        {problem !== '' && <p>{problem}</p>}
      </NoticeBox>
      {taken !== undefined && (
        <LazyComponent
          load={async () => (await import('../edit/change-dialog.tsx')).ApplyChangesDialog}
          props={{
            title: `Undo: ${summaryOf(taken)}`,
            act: 'Undo',
            done: 'Undone',
            steps: taken.back,
            listsObjects: true,
            close,
            ...(taken.release !== undefined && {
              isWhole: true,
              release: { key: taken.release, revision: (taken.revision ?? 0) + 1, back: [] },
            }),
          }}
        />
      )}
    </>
  );
}

function belongsTo(change: LastUndoableChange, place: Place): boolean {
  if ('release' in place) return change.release === place.release && place.revision <= (change.revision ?? 0);
  const { kind, uid } = place;
  return (
    change.release === undefined &&
    change.of.some(({ step, before, after }) =>
      uid === undefined
        ? step.kind.resource === kind.resource && step.kind.group === kind.group
        : (after ?? before)?.metadata.uid === uid,
    )
  );
}

const NAMES_MAX = 3;

/** Describes the change and the objects that it affected. */
function summaryOf({ said, of, release }: LastUndoableChange): string {
  if (release !== undefined) return said;
  const names = of.map(
    ({ step: { kind, namespace, name } }) => `${kind.kind} ${namespace ? `${namespace}/` : ''}${name}`,
  );
  const more = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : '';
  return `${said} (${names.slice(0, NAMES_MAX).join(', ')}${more})`;
}

async function scaleBack({ of: [changed], back: [step] }: LastUndoableChange): Promise<void> {
  if (changed?.step.does.by !== 'merge' || step?.does.by !== 'merge') return;
  const replicasIn = (patch: object): number => (patch as { spec: { replicas: number } }).spec.replicas;
  const { kind, namespace, name } = step;
  const from = replicasIn(changed.step.does.patch);
  const to = replicasIn(step.does.patch);
  const uid = changed.after?.metadata.uid ?? '';
  await scaleWorkload({ kind, namespace, name, uid, path: apiPathForKind(kind, namespace, name), from, to });
}
