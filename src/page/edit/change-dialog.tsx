/**
 * The confirmation dialog for every write from the dashboard. The cluster performs a dry run, and the dialog shows the
 * lines that would change. Afterwards the change can be undone.
 */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { loadDiscoveredKinds } from '../cluster/kinds.ts';
import { type ApiRejectionError, bigintJsonReplacer } from '../cluster/request.ts';
import { lastUndoableChange } from '../object/last-change.ts';
import { Dialog, ObjectLink } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { StatusBadge, type StatusTone } from '../parts/state.tsx';
import { DiffView } from './difference.tsx';
import { runApiWriteSteps, undoStepsFor, type ApiWriteStepOutcome, type ApiWriteStep } from './steps.ts';

const WORDS: Record<ApiWriteStepOutcome['state'], [trial: string, done: string, tone: StatusTone]> = {
  new: ['will be created', 'created', 'good'],
  changed: ['will be updated', 'updated', 'good'],
  same: ['unchanged', 'unchanged', 'calm'],
  gone: ['will be deleted', 'deleted', 'wait'],
  waits: ['will be created after its namespace', 'not created', 'wait'],
  conflict: ['field manager conflict', 'not updated: field manager conflict', 'bad'],
  refused: ['rejected', 'rejected', 'bad'],
  taken: ['name taken', 'not created: name taken', 'bad'],
  unknown: ['no answer', 'no answer: it may or may not have been saved', 'bad'],
  skipped: ['not sent', 'not sent', 'wait'],
};
/** The maximum number of diffs shown, since those of many objects are alike. */
const SHOWN_MAX = 20;

export function ApplyChangesDialog(props: {
  title: string;
  steps: readonly ApiWriteStep[];
  /** The label of the button that writes. */
  act: string;
  /** The confirmation shown afterwards, next to the offer to undo: 'Restarted'. */
  done: string;
  children?: ComponentChildren;
  /** The label of the button that cancels the change. */
  keep?: string;
  isDanger?: boolean;
  /** Disables the write because some input is still missing. */
  isHeld?: boolean;
  /** Stops writing after the first rejected step. */
  isWhole?: boolean;
  /** Lists the object by name even if there is only one. */
  listsObjects?: boolean;
  /** Keeps the dialog open afterwards to show what was written, with links to the objects. */
  stays?: boolean;
  /**
   * The Helm release that is being changed. Undo is then offered only on the release's page, as a rollback with the
   * steps in `back`.
   */
  release?: { key: string; revision: number; back: readonly ApiWriteStep[] };
  /** Closes the dialog. `outcomes` describes what was written. */
  close: (outcomes?: readonly ApiWriteStepOutcome[]) => void;
  refused?: (refusal: ApiRejectionError) => void;
}): JSX.Element {
  const {
    title,
    steps,
    act,
    done,
    children,
    keep = 'Cancel',
    isDanger,
    isHeld,
    isWhole = false,
    stays = false,
    release,
    listsObjects = false,
    close,
    refused,
  } = props;
  const [outcomes, setOutcomes] = useState<readonly ApiWriteStepOutcome[]>([]);
  const [trials, setTrials] = useState(0);
  const [isForced, setForced] = useState(false);
  const [state, setState] = useState<'trial' | 'tried' | 'writing' | 'written'>('trial');
  const of = JSON.stringify(
    steps.map(({ kind: _kind, ...step }) => step),
    bigintJsonReplacer,
  );
  const run = async (isTrial: boolean, isOpen = (): boolean => true): Promise<void> => {
    const how = { isTrial, isForced, isWhole, ...(state === 'written' && !isTrial && { earlier: outcomes }) };
    const found = await runApiWriteSteps(steps, how, (some) => isOpen() && setOutcomes(some));
    if (!isOpen()) return;
    setState(isTrial ? 'tried' : 'written');
    for (const { refusal } of found) if (refusal !== undefined) refused?.(refusal);
    if (isTrial) return;
    // The kinds are reloaded, because the applied YAML may have defined a new one.
    if (steps.some(({ kind }) => kind.kind === 'CustomResourceDefinition'))
      await loadDiscoveredKinds().catch(() => undefined);
    const written = found.filter(({ before, after }) => before !== undefined || after !== undefined);
    const isComplete = found.every(({ problem }) => problem === '');
    if (written.length > 0)
      lastUndoableChange.set({
        said: isComplete ? done : `${done} (incomplete: ${written.length} of ${steps.length} objects)`,
        atMs: Date.now(),
        of: written,
        isQuick: false,
        ...(release === undefined
          ? { back: undoStepsFor(written) }
          : { release: release.key, revision: release.revision, back: isComplete ? release.back : [] }),
      });
    if (!stays && isComplete) close(found);
  };
  useEffect(() => {
    let isOpen = true;
    setState('trial');
    setOutcomes([]);
    void run(true, () => isOpen);
    return () => void (isOpen = false);
  }, [of, isForced, trials]);
  const isDone = state === 'written';
  const has = (...states: ApiWriteStepOutcome['state'][]): boolean =>
    outcomes.some((one) => states.includes(one.state));
  const isBad = has('refused', 'conflict', 'taken', 'unknown');
  const isIncomplete = isDone && isBad;
  const commit = (): void => {
    setState('writing');
    void run(false);
  };
  const [only] = steps.length === 1 && !stays && !listsObjects ? outcomes : [];
  return (
    <Dialog title={isIncomplete ? 'Not completed' : isDone && stays ? done : title} close={() => close()} size="large">
      {children}
      {isIncomplete && steps.length > 1 && (
        <NoticeBox tone="wait">Not all changes were saved. Try again sends only the remaining ones.</NoticeBox>
      )}
      {only !== undefined && <Only outcome={only} />}
      {only === undefined && outcomes.length > 0 && (
        <Outcomes outcomes={outcomes} isDone={isDone || state === 'writing'} />
      )}
      {outcomes.length < steps.length && <p class="soft">{state === 'writing' ? 'Saving …' : 'Running a dry run …'}</p>}
      {(has('conflict') || isForced) && !isDone && (
        <label>
          <input type="checkbox" checked={isForced} onChange={() => setForced(!isForced)} /> Force conflicts: take
          ownership of these fields
        </label>
      )}
      <footer class="buttons">
        <button type="button" onClick={() => close()} autoFocus={isDanger}>
          {isDone ? 'Close' : keep}
        </button>
        {(isIncomplete || (state === 'tried' && has('unknown'))) && (
          <button type="button" class="main" onClick={isDone ? commit : () => setTrials(trials + 1)}>
            Try again
          </button>
        )}
        {!isDone && (
          <button
            type="button"
            class={isDanger ? 'danger' : 'main'}
            // A bulk change is applied to as many objects as possible, but a YAML text is applied either completely or
            // not at all.
            disabled={
              state !== 'tried' ||
              isHeld ||
              !has('new', 'changed', 'gone', 'waits') ||
              (isBad && (stays || isWhole || steps.length === 1))
            }
            onClick={commit}
          >
            {act}
          </button>
        )}
      </footer>
    </Dialog>
  );
}

/** Lists the fields in which the user's change would overwrite another change. */
export function ConflictNotice({ fields }: { fields: readonly string[] }): JSX.Element | null {
  if (fields.length === 0) return null;
  return (
    <NoticeBox tone="bad">
      Someone else has changed these fields since you started: {fields.join(', ')}. Saving overwrites their values.
    </NoticeBox>
  );
}

function Only({ outcome: { state, lines, problem } }: { outcome: ApiWriteStepOutcome }): JSX.Element | null {
  if (state === 'unknown') return <NoticeBox>The cluster did not confirm the request: {problem}.</NoticeBox>;
  if (problem !== '') return <NoticeBox>{problem}</NoticeBox>;
  if (state === 'same') return <p class="soft">No changes.</p>;
  return lines.length > 0 ? <DiffView label="What would change" lines={lines} /> : null;
}

/**
 * Whether an object is the Secret in which Helm stores a release. It is listed, but its content is not shown, since it
 * means nothing to a reader.
 */
const isHelmRecord = (kind: string, name: string): boolean => kind === 'Secret' && name.startsWith('sh.helm.release.');

function Outcomes({ outcomes, isDone }: { outcomes: readonly ApiWriteStepOutcome[]; isDone: boolean }): JSX.Element {
  return (
    <ul class="outcomes">
      {outcomes.map(({ step: { kind, namespace, name }, state, lines, problem }, at) => (
        <li key={`${kind.group}/${kind.kind}/${namespace}/${name}`}>
          <ObjectLink
            kind={kind.kind}
            apiVersion={kind.group === '' ? kind.version : `${kind.group}/${kind.version}`}
            namespace={namespace}
            name={name}
            withKind
          />
          {namespace !== undefined && namespace !== '' && <span class="soft"> in {namespace}</span>}{' '}
          <StatusBadge state={WORDS[state][isDone ? 1 : 0]} tone={WORDS[state][2]} />
          {problem !== '' && <p>{problem}</p>}
          {lines.length > 0 && at < SHOWN_MAX && !isHelmRecord(kind.kind, name) && (
            <DiffView label={`What would change in ${name}`} lines={lines} />
          )}
        </li>
      ))}
    </ul>
  );
}
