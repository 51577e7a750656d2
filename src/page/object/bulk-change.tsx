/** Changes several objects at once. What would change in each of them is shown first. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { LiveTableRow } from '../cluster/live-table.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import type { ApiWriteStep } from '../edit/steps.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { pluralizeKind } from '../parts/words.ts';
import { DeleteDialog } from './delete.tsx';
import { RESTARTED_AT_ANNOTATION } from './patches.ts';

/** The delay after typing, so that not every keystroke causes a request. */
const TYPED_MS = 400;

export type BulkAction = 'delete' | 'restart' | 'scale' | 'label';

interface Props {
  kind: DiscoveredKind;
  rows: readonly LiveTableRow[];
  close: (isDone: boolean) => void;
}

export function BulkChangeDialog({ act, ...props }: Props & { act: BulkAction }): JSX.Element {
  const { kind, rows, close } = props;
  if (act === 'delete')
    return <DeleteDialog kind={kind} objects={rows} close={(outcomes) => close(outcomes !== undefined)} />;
  if (act === 'restart') return <RestartAll {...props} />;
  return act === 'scale' ? <ScaleAll {...props} /> : <LabelAll {...props} />;
}

const countOf = ({ kind, rows }: Props): string =>
  rows.length === 1 ? `${kind.kind} ${rows[0]?.name}` : `${rows.length} ${pluralizeKind(kind.kind)}`;

const stepsOf = ({ kind, rows }: Props, does: ApiWriteStep['does']): ApiWriteStep[] =>
  rows.map(({ namespace, name }) => ({ kind, namespace, name, does }));

function RestartAll(props: Props): JSX.Element {
  const [steps] = useState(() => {
    const annotations = { [RESTARTED_AT_ANNOTATION]: new Date().toISOString() };
    return stepsOf(props, { by: 'merge', patch: { spec: { template: { metadata: { annotations } } } } });
  });
  const what = countOf(props);
  return (
    <ApplyChangesDialog
      title={`Restart ${what}`}
      act="Restart"
      done={`Restarted ${what}`}
      steps={steps}
      close={(outcomes) => props.close(outcomes !== undefined)}
    >
      <p>Replaces the Pods with new ones, following the update strategy.</p>
    </ApplyChangesDialog>
  );
}

function ScaleAll(props: Props): JSX.Element {
  const [text, setText] = useState('');
  const typed = useSettled(text);
  const steps = useMemo(
    () =>
      /^\d+$/.test(typed)
        ? stepsOf(props, { by: 'merge', subresource: 'scale', patch: { spec: { replicas: Number(typed) } } })
        : [],
    [typed],
  );
  const what = countOf(props);
  return (
    <ApplyChangesDialog
      title={`Scale ${what}`}
      act="Scale"
      done={`Scaled ${what} to ${typed}`}
      steps={steps}
      isHeld={typed !== text}
      close={(outcomes) => props.close(outcomes !== undefined)}
    >
      <label>
        Replicas for each
        <input
          type="number"
          min="0"
          autoFocus
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      {typed === '0' && <NoticeBox tone="wait">Scaling to 0 stops all Pods.</NoticeBox>}
    </ApplyChangesDialog>
  );
}

function LabelAll(props: Props): JSX.Element {
  const [text, setText] = useState('');
  const typed = useSettled(text.trim());
  const steps = useMemo(() => {
    const [, name = '', equals, value = '', minus] = /^([^=\s]+?)(?:(=)(\S*)|(-))$/.exec(typed) ?? [];
    if (name === '' || (equals ?? minus) === undefined) return [];
    const labels = { [name]: equals === undefined ? null : value };
    return stepsOf(props, { by: 'merge', patch: { metadata: { labels } } });
  }, [typed]);
  const what = countOf(props);
  return (
    <ApplyChangesDialog
      title={`Label ${what}`}
      act="Label"
      done={`Labelled ${what}: ${typed}`}
      steps={steps}
      isHeld={typed !== text.trim()}
      close={(outcomes) => props.close(outcomes !== undefined)}
    >
      <label>
        Label
        <input
          placeholder="team=shop"
          spellcheck={false}
          autoFocus
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      <p class="soft">
        <code>team=shop</code> sets it, <code>team-</code> removes it, as with kubectl.
      </p>
    </ApplyChangesDialog>
  );
}

/** A hook that debounces text: it returns the value once typing has paused. */
function useSettled(text: string): string {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), TYPED_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}
