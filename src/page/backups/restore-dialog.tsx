/** Restores a namespace as `kontiki restore` does: the plan first, and then the run with its progress. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { fetchClusterJson, requestErrorMessage, withRequestRetries } from '../cluster/request.ts';
import { CopyableCommand } from '../parts/command.tsx';
import { Dialog } from '../parts/dialog.tsx';
import { useNamespaces } from '../parts/namespace-select.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import type { KeptBackup, PlannedRestore, RestoreRun } from './responses.ts';

const POLL_MS = 1000;

const post = <T,>(path: string, body: object): Promise<T> =>
  fetchClusterJson<T>(`/cluster/v1/restores${path}`, { method: 'POST', body });

export function RestoreDialog({ backup, close }: { backup: KeptBackup; close: () => void }): JSX.Element {
  const [planned, setPlanned] = useState<PlannedRestore>();
  const [run, setRun] = useState<RestoreRun>();
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState('');

  function attempt(work: () => Promise<void>): void {
    setBusy(true);
    setProblem('');
    void work()
      .catch((error: unknown) => setProblem(requestErrorMessage(error)))
      .finally(() => setBusy(false));
  }
  const plan = (request: object): void =>
    attempt(async () => setPlanned(await post<PlannedRestore>('', { ...request, backup: backup.name })));
  const planUndo = ({ to, savesAs }: PlannedRestore['plan']): void =>
    attempt(async () => {
      setPlanned(await post<PlannedRestore>('', { namespace: to, undo: savesAs }));
      setRun(undefined);
    });
  const start = ({ id }: PlannedRestore): void =>
    attempt(async () => {
      // A plan runs once, however often it is started.
      let now = await withRequestRetries(() => post<RestoreRun>('', { run: id }));
      for (setRun(now); (now.end ?? now.error) === undefined; setRun(now)) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        now = await withRequestRetries(() => post<RestoreRun>('/look', { id }));
      }
    });

  return (
    <Dialog
      title={`Restore from the backup of ${new Date(planned?.plan.takenAt ?? backup.takenAt).toLocaleString()}`}
      size="large"
      close={close}
    >
      {planned === undefined && <Request isBusy={isBusy} submit={plan} />}
      {planned !== undefined && run === undefined && (
        <>
          <Plan plan={planned.plan} />
          <div class="buttons">
            <button type="button" onClick={() => setPlanned(undefined)}>
              Back
            </button>
            <button
              type="button"
              class="danger"
              disabled={isBusy || planned.plan.hasWork === false}
              onClick={() => start(planned)}
            >
              Restore {planned.plan.to}
            </button>
          </div>
        </>
      )}
      {planned !== undefined && run !== undefined && (
        <Progress plan={planned.plan} run={run} undo={() => planUndo(planned.plan)} />
      )}
      {problem !== '' && (
        <NoticeBox>{run === undefined ? problem : `The state of the restore is unknown: ${problem}`}</NoticeBox>
      )}
    </Dialog>
  );
}

function Request({ isBusy, submit }: { isBusy: boolean; submit: (request: object) => void }): JSX.Element {
  // They are only suggested, because a deleted namespace can be restored too.
  const { names } = useNamespaces();
  function read(event: Event): void {
    event.preventDefault();
    const { namespace, to, keepsNew, keepsVolumes } = Object.fromEntries(
      new FormData(event.currentTarget as HTMLFormElement),
    );
    submit({
      namespace,
      ...(to !== '' && { to }),
      keepsNew: keepsNew !== undefined,
      keepsVolumes: keepsVolumes !== undefined,
    });
  }
  return (
    <form onSubmit={read}>
      <label>
        Namespace
        <input name="namespace" list="restored-namespaces" required spellcheck={false} autocomplete="off" />
      </label>
      <datalist id="restored-namespaces">
        {names.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      <label>
        Restore as
        <input name="to" placeholder="the same name" spellcheck={false} autocomplete="off" />
      </label>
      <label>
        <input type="checkbox" name="keepsNew" /> Keep objects that were created after the backup
      </label>
      <label>
        <input type="checkbox" name="keepsVolumes" /> Keep the data of existing claims
      </label>
      <div class="buttons">
        <button type="submit" class="main" disabled={isBusy}>
          {isBusy ? 'Reading the backup …' : 'Show the plan'}
        </button>
      </div>
    </form>
  );
}

const FATES = {
  filled: 'gets its data from the backup',
  kept: 'stays as it is',
  attached: 'gets its old volume, with what is on it now',
  waiting: 'stays Pending',
  empty: 'will be EMPTY',
} as const;

function Plan({ plan }: { plan: PlannedRestore['plan'] }): JSX.Element {
  const { to, isNew, changes, volumes, stopped, notes, savesAs, missing = [] } = plan;
  return (
    <>
      <p>
        {isNew ? `The namespace ${to} will be created.` : `This replaces the current contents of ${to}.`}
        {savesAs !== undefined && ' They are saved first, so that you can undo it.'}
        {changes.length === 0 && ' Its objects are unchanged.'}
        {stopped.length > 0 && ` Stopped meanwhile: ${stopped.join(', ')}.`}
      </p>
      {changes.length > 0 && (
        <pre class="difference" tabIndex={0} aria-label="What would change">
          {changes.map(({ type, title, fields = [] }) => (
            <span key={`${type} ${title}`} class={type === 'added' ? 'new' : type === 'removed' ? 'gone' : ''}>
              {[`${type} ${title}`, ...fields].join('\n    ')}
            </span>
          ))}
        </pre>
      )}
      {volumes.map(({ claim, fate, cutAt, why, doubt }) => (
        <p key={claim}>
          <b>{claim}</b>{' '}
          {[FATES[fate], cutAt && `as of ${new Date(cutAt).toLocaleString()}`, why, doubt].filter(Boolean).join('; ')}.
        </p>
      ))}
      {missing.map(({ claim, why }) => (
        <NoticeBox key={claim}>
          The data of {claim} is not restored: {why}
        </NoticeBox>
      ))}
      {notes.map((note) => (
        <p key={note} class="soft">
          {note}
        </p>
      ))}
    </>
  );
}

function Progress({
  plan,
  run,
  undo,
}: {
  plan: PlannedRestore['plan'];
  run: RestoreRun;
  undo: () => void;
}): JSX.Element {
  const { steps, waiting = [], end, error } = run;
  const lacks = [
    ...(end?.troubles ?? []).map((trouble) => `Not restored: ${trouble}`),
    ...(plan.missing ?? []).map(({ claim, why }) => `Not restored: the data of ${claim}: ${why}`),
    ...(end?.unready ?? []).map((pod) => `Not ready: ${pod}`),
  ];
  return (
    <>
      <pre class="difference" tabIndex={0} aria-label="Progress">
        {[...steps, ...(end === undefined ? waiting : [])].map((line, at) => (
          <span key={at}>{line}</span>
        ))}
      </pre>
      {(end ?? error) === undefined && <p role="status">Restoring. It goes on if you close this.</p>}
      {error !== undefined && <NoticeBox>The restore stopped early: {error}</NoticeBox>}
      {end !== undefined && lacks.map((text) => <NoticeBox key={text}>{text}</NoticeBox>)}
      {end !== undefined && lacks.length === 0 && (
        <NoticeBox tone="good">{plan.to} is restored, and its Pods are ready.</NoticeBox>
      )}
      {end !== undefined && plan.savesAs !== undefined && (
        <p>
          <button type="button" onClick={undo}>
            Undo …
          </button>{' '}
          or later: <CopyableCommand text={`kontiki restore ${plan.to} --undo`} />
        </p>
      )}
    </>
  );
}
