/**
 * Shows what changed in the whole cluster between two points in time: first the changes that users made, then their
 * consequences.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ChangedField, ChangedObject, HistoryDiffResponse } from '#src/dashboard/answers.ts';
import { discoveredKindOf } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ApiRejectionError, fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import type { ApiWriteStep, ApiWriteStepOutcome } from '../edit/steps.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { ObjectLink } from '../parts/dialog.tsx';
import { pastObjectPath } from './exact.tsx';
import { formatClockTime } from './moment.ts';

const AGAIN_MS = 10_000;
const SHOWN = 12;
const GONE = 410;
const WORDS: Record<ChangedObject['what'], string> = {
  made: 'was created',
  deleted: 'was deleted',
  changed: '',
  'made anew': 'was deleted and recreated',
};

/** Lists the changes between `atMs` and `untilMs`, which is undefined for the present. */
export function ClusterChangesPanel(props: {
  atMs: number;
  untilMs: number | undefined;
  namespace: string;
}): JSX.Element {
  const { atMs, untilMs, namespace } = props;
  const [read, setRead] = useState<HistoryDiffResponse | string>();
  const [count, setCount] = useState(0);
  useEffect(() => {
    const work = new AbortController();
    const query = new URLSearchParams({ since: new Date(atMs).toISOString(), namespace });
    if (untilMs !== undefined) query.set('until', new Date(untilMs).toISOString());
    let timer: ReturnType<typeof setTimeout> | undefined;
    const pollChanges = async (): Promise<void> => {
      try {
        if (document.visibilityState === 'visible')
          setRead(
            await fetchClusterJson<HistoryDiffResponse>(`/ui/api/changed?${query.toString()}`, { signal: work.signal }),
          );
      } catch (error) {
        if (work.signal.aborted) return;
        setRead(
          error instanceof ApiRejectionError && error.status === GONE ? goneText(error) : requestErrorMessage(error),
        );
      }
      // Only a comparison with the present is refreshed; the changes between two past times are fixed.
      if (untilMs === undefined && !work.signal.aborted) timer = setTimeout(() => void pollChanges(), AGAIN_MS);
    };
    setRead(undefined);
    void pollChanges();
    return () => {
      work.abort();
      clearTimeout(timer);
    };
  }, [atMs, untilMs, namespace, count]);
  return (
    <section class="card differs">
      <h2>
        Changes <span class="soft">{untilMs === undefined ? 'since then' : `until ${formatClockTime(untilMs)}`}</span>
      </h2>
      {read === undefined && <p class="soft">Loading …</p>}
      {typeof read === 'string' && <p class="soft">{read}</p>}
      {typeof read === 'object' && read.isShort && (
        <p class="soft">Since {formatClockTime(read.fromMs)}. Earlier changes were not recorded.</p>
      )}
      {typeof read === 'object' && (
        <Found found={read} isPresent={untilMs === undefined} again={() => setCount(count + 1)} />
      )}
    </section>
  );
}

/** Returns the error text, with its ISO timestamp (the start of the node's history) converted to local format. */
const goneText = (error: ApiRejectionError): string =>
  requestErrorMessage(error).replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/, (time) => formatClockTime(Date.parse(time)));

function Found({
  found,
  isPresent,
  again,
}: {
  found: HistoryDiffResponse;
  isPresent: boolean;
  again: () => void;
}): JSX.Element {
  const [isWhole, setWhole] = useState(false);
  const [looked, setLooked] = useState<ChangedObject>();
  const [put, setPut] = useState<readonly ApiWriteStep[]>();
  const [problem, setProblem] = useState('');
  const { changed, passed, isCut, fromMs, untilMs } = found;
  const own = changed.filter((one) => !isFollowing(one));
  const shown = isWhole ? changed : own.slice(0, SHOWN);
  const left = changed.length - shown.length;
  if (changed.length === 0)
    return (
      <p>No changes. {passed > 0 && `${formatCountWithNoun(passed, 'object')} created and deleted in between.`}</p>
    );
  const putBack = (one: ChangedObject): void => {
    setProblem('');
    stepsBack(one, fromMs).then(setPut, (error: unknown) => setProblem(requestErrorMessage(error)));
  };
  return (
    <>
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {own.length === 0 && !isWhole && <p>Nobody has changed anything; only states differ.</p>}
      <ol class="changes at-clock">
        {shown.map((one) => (
          <li key={`${one.group}/${one.resource}/${one.namespace}/${one.name}`}>
            <span
              class="soft"
              title={one.firstMs === one.lastMs ? undefined : `first at ${formatClockTime(one.firstMs)}`}
            >
              {formatClockTime(one.lastMs)}
            </span>
            <div>
              <ObjectLink
                kind={one.kind}
                apiVersion={one.group === '' ? one.version : `${one.group}/${one.version}`}
                namespace={one.namespace}
                name={one.name}
                withKind
              />
              {one.namespace !== undefined && <span class="soft"> in {one.namespace}</span>} {WORDS[one.what]}{' '}
              {one.what === 'changed' && one.unkept === undefined && (
                <button
                  type="button"
                  class="link"
                  aria-label={`Show what has changed in ${one.name}`}
                  onClick={() => setLooked(one)}
                >
                  Show
                </button>
              )}{' '}
              {isPresent && canPutBack(one) && (
                <button type="button" class="link" aria-label={`Restore ${one.name}`} onClick={() => putBack(one)}>
                  Restore
                </button>
              )}
              {one.unkept !== undefined && <span class="soft">changed; its content is not kept: {one.unkept}</span>}
              {one.fields.map((field) => (
                <Field key={field.path} field={field} />
              ))}
              {one.more > 0 && <p class="soft">and {formatCountWithNoun(one.more, 'other field')}</p>}
            </div>
          </li>
        ))}
      </ol>
      {left > 0 && !isWhole && (
        <p>
          <button type="button" class="link" onClick={() => setWhole(true)}>
            {formatCountWithNoun(left, 'other object')}, mostly changed by controllers
          </button>
        </p>
      )}
      {passed > 0 && <p class="soft">{formatCountWithNoun(passed, 'object')} came and went in between.</p>}
      {isCut && <p class="soft">The list is truncated. Select a namespace or a shorter time range.</p>}
      {looked !== undefined && (
        <LazyComponent
          load={async () => (await import('./changed-dialog.tsx')).ObjectHistoryDiffDialog}
          props={{
            name: looked.name,
            read: async () => await Promise.all([objectAt(looked, fromMs), objectAt(looked, untilMs)]),
            close: () => setLooked(undefined),
          }}
        />
      )}
      {put !== undefined && (
        <LazyComponent
          load={async () => (await import('../edit/change-dialog.tsx')).ApplyChangesDialog}
          props={{
            title: `Restore the state of ${formatClockTime(fromMs)}`,
            act: 'Restore',
            done: 'Restored',
            steps: put,
            close(outcomes?: readonly ApiWriteStepOutcome[]) {
              setPut(undefined);
              if (outcomes !== undefined) again();
            },
          }}
        />
      )}
    </>
  );
}

/**
 * Whether a change is a consequence and not a user's edit: the object is owned by another, or only its status differs.
 */
const isFollowing = ({ isOwned, isStatus }: ChangedObject): boolean => isOwned || isStatus;

function Field({ field: { path, from, to } }: { field: ChangedField }): JSX.Element {
  return (
    <p class="field">
      <code>{path}</code>{' '}
      {from === undefined && to === undefined ? (
        <span class="soft">value changed</span>
      ) : (
        <>
          {from === undefined ? <span class="soft">not set</span> : <del>{from}</del>} →{' '}
          {to === undefined ? <span class="soft">not set</span> : <ins>{to}</ins>}
        </>
      )}
    </p>
  );
}

const objectAt = async (
  { group, resource, namespace, name }: ChangedObject,
  atMs: number,
): Promise<DashboardKubeObject> =>
  await fetchClusterJson<DashboardKubeObject>(
    pastObjectPath({ group, resource, namespace: namespace ?? '', name, atMs }),
  );

/**
 * The kinds that cannot be restored: deleting them removes other objects or data, and the values of Secrets are not
 * kept.
 */
const NEVER_BACK = [
  'Secret',
  'Node',
  'Namespace',
  'PersistentVolume',
  'PersistentVolumeClaim',
  'CustomResourceDefinition',
];

const canPutBack = (one: ChangedObject): boolean =>
  ['changed', 'deleted'].includes(one.what) &&
  one.unkept === undefined &&
  !isFollowing(one) &&
  !NEVER_BACK.includes(one.kind);

async function stepsBack(one: ChangedObject, atMs: number): Promise<readonly ApiWriteStep[]> {
  const kind = discoveredKindOf(one.group, one.resource);
  if (kind === undefined) throw new Error(`The cluster has no ${one.kind} any more.`);
  const { undoStepsFor } = await import('../edit/steps.ts');
  const before = await objectAt(one, atMs);
  const place = { kind, namespace: one.namespace, name: one.name };
  if (one.what === 'deleted')
    return undoStepsFor([
      { step: { ...place, does: { by: 'delete', uid: undefined } }, state: 'gone', lines: [], problem: '', before },
    ]);
  const after = await objectAt(one, Date.now());
  // Changes that others make while the confirmation dialog is open are preserved.
  return [{ ...place, does: { by: 'back', before: { ...before, status: after.status }, after } }];
}
