/** The entries of a ConfigMap or Secret, edited like files. A Secret's values are shown only when the user asks, one at a time. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { fetchClusterJson, requestErrorMessage, type ApiRejectionError } from '../cluster/request.ts';
import { isActionAllowed, permissionsStore } from '../cluster/permissions.ts';
import { ApplyChangesDialog, ConflictNotice } from '../edit/change-dialog.tsx';
import {
  preserveLineEndings,
  configEntryBytes,
  configDataEntriesOf,
  validateConfigKey,
  withConfigEntry,
  type ConfigDataEntry,
} from '../edit/entries.ts';
import { rebaseUserEdit } from '../edit/proposal.ts';
import { formatByteSize } from '../parts/amounts.ts';
import { saveBlobAsFile } from '../parts/save.ts';
import { FileButton } from '../parts/file-button.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';

/** Longer values are shown in full only on request, since a megabyte of text takes the browser a while. */
const TEXT_CHARACTERS_MAX = 4_000;
/** The cluster's size limit for all entries together. */
const BYTES_MAX = 1024 * 1024;
const FIELD_LINES = { min: 3, max: 24 };

interface Proposal {
  object: DashboardKubeObject;
  conflicts: string[];
  before: DashboardKubeObject;
}

export function ConfigPanel({ kind, object }: { kind: DiscoveredKind; object: DashboardKubeObject }): JSX.Element {
  useObservableValue(permissionsStore);
  /** The object as it was when the user began to edit; `edited` is the user's version. */
  const base = useRef(object);
  const [edited, setEdited] = useState<DashboardKubeObject>();
  const [proposal, setProposal] = useState<Proposal>();
  const [problem, setProblem] = useState('');
  const { namespace = '', name } = object.metadata;
  const isFixed = object['immutable'] === true;
  const mayWrite = !isFixed && isActionAllowed({ verb: 'update', kind, namespace, name });
  const shown = edited ?? object;
  const entries = configDataEntriesOf(shown);
  const before = new Map(
    configDataEntriesOf(edited === undefined ? object : base.current).map((one) => [one.name, one]),
  );
  const size = entries.reduce((sum, { bytes }) => sum + bytes, 0);
  const put = (entry: string, bytes: Uint8Array<ArrayBuffer> | undefined): void => {
    if (edited === undefined) base.current = object;
    setEdited((now) => withConfigEntry(now ?? object, entry, bytes));
  };
  const bring = async (files: readonly File[]): Promise<void> => {
    for (const file of files) {
      const trouble = validateConfigKey(file.name, []);
      if (trouble === undefined) put(file.name, new Uint8Array(await file.arrayBuffer()));
      setProblem(trouble === undefined ? '' : `${file.name}: ${trouble}`);
    }
  };
  const propose = async (): Promise<void> => {
    setProblem('');
    try {
      const newest = await fetchClusterJson<DashboardKubeObject>(apiPathForKind(kind, namespace, name));
      setProposal({ ...rebaseUserEdit({ base: base.current, mine: shown, newest }), before: newest });
    } catch (error) {
      setProblem(requestErrorMessage(error));
    }
  };
  return (
    <section class="card entries">
      <h2>Data</h2>
      {entries.length === 0 && <p class="soft">None.</p>}
      {entries.map((entry) => (
        <EntryView
          key={entry.name}
          entry={entry}
          isChanged={edited !== undefined && before.get(entry.name)?.text !== entry.text}
          isSecret={kind.kind === 'Secret'}
          mayWrite={mayWrite}
          put={(bytes) => put(entry.name, bytes)}
          take={() => saveBlobAsFile(new Blob([configEntryBytes(shown, entry.name)]), entry.name)}
        />
      ))}
      {isFixed && <p class="soft">This object is immutable. To change it, delete it and create it again.</p>}
      {mayWrite && <NewEntry entries={entries} put={put} bring={(files) => void bring(files)} />}
      {size > BYTES_MAX && (
        <NoticeBox>
          The data is {formatByteSize(size)}, and the limit is {formatByteSize(BYTES_MAX)}. Split it into several
          objects.
        </NoticeBox>
      )}
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {edited !== undefined && (
        <footer class="buttons">
          <button type="button" onClick={() => setEdited(undefined)}>
            Discard changes
          </button>
          <button type="button" class="main" onClick={() => void propose()}>
            Preview changes
          </button>
        </footer>
      )}
      {proposal !== undefined && (
        <ApplyChangesDialog
          title={`Change ${name}`}
          act="Save"
          done="Saved"
          steps={[{ kind, namespace, name, does: { by: 'replace', object: proposal.object, before: proposal.before } }]}
          close={(outcomes) => {
            setProposal(undefined);
            if (outcomes !== undefined) setEdited(undefined);
          }}
          refused={({ reason }: ApiRejectionError) => void (reason === 'Conflict' && propose())}
        >
          <ConflictNotice fields={proposal.conflicts} />
          <p class="soft">
            Mounted files are updated within a minute or two. Environment variables change only when the Pod restarts.
          </p>
        </ApplyChangesDialog>
      )}
    </section>
  );
}

function EntryView(props: {
  entry: ConfigDataEntry;
  isChanged: boolean;
  isSecret: boolean;
  mayWrite: boolean;
  put: (bytes: Uint8Array<ArrayBuffer> | undefined) => void;
  take: () => void;
}): JSX.Element {
  const { entry, isChanged, isSecret, mayWrite, put, take } = props;
  const { name, text, bytes } = entry;
  const [isOpen, setOpen] = useState(!isSecret);
  const [isEdited, setEdited] = useState(false);
  const [isWhole, setWhole] = useState(false);
  const shown = isWhole || text === undefined ? text : text.slice(0, TEXT_CHARACTERS_MAX);
  const bring = async (file: File | undefined): Promise<void> => {
    if (file !== undefined) put(new Uint8Array(await file.arrayBuffer()));
  };
  return (
    <div class="entry">
      <div class="row">
        <b>{name}</b>{' '}
        <span class="soft">
          {formatByteSize(bytes)}
          {text === undefined ? ', binary' : ''}
          {isChanged ? ', changed' : ''}
        </span>
        <span class="row acts">
          {isSecret && text !== undefined && !isEdited && (
            <button
              type="button"
              class="quiet"
              aria-label={`${isOpen ? 'Hide' : 'Show'} ${name}`}
              onClick={() => setOpen(!isOpen)}
            >
              {isOpen ? 'Hide' : 'Show'}
            </button>
          )}
          {mayWrite && text !== undefined && !isEdited && (
            <button type="button" class="quiet" aria-label={`Edit ${name}`} onClick={() => setEdited(true)}>
              Edit
            </button>
          )}
          <button type="button" class="quiet" aria-label={`Download ${name}`} onClick={take}>
            Download
          </button>
          {mayWrite && (
            <>
              <FileButton label={`Replace ${name} with a file`} isQuiet open={([file]) => void bring(file)}>
                Replace
              </FileButton>
              <button type="button" class="quiet" aria-label={`Remove ${name}`} onClick={() => put(undefined)}>
                Remove
              </button>
            </>
          )}
        </span>
      </div>
      {isEdited && text !== undefined && (
        <TextField
          label={name}
          text={text}
          change={(typed) => put(new TextEncoder().encode(preserveLineEndings(typed, text)))}
        />
      )}
      {isOpen && !isEdited && shown !== undefined && <pre tabIndex={0}>{shown}</pre>}
      {isOpen && !isEdited && shown !== undefined && text !== undefined && shown.length < text.length && (
        <button type="button" onClick={() => setWhole(true)}>
          Show all {formatByteSize(bytes)}
        </button>
      )}
    </div>
  );
}

function TextField(props: { label: string; text: string; change: (text: string) => void }): JSX.Element {
  const { label, text, change } = props;
  const lines = text.split('\n').length + 1;
  return (
    <>
      <textarea
        aria-label={label}
        spellcheck={false}
        autoFocus
        rows={Math.min(Math.max(lines, FIELD_LINES.min), FIELD_LINES.max)}
        value={text}
        onInput={({ currentTarget }) => change(currentTarget.value)}
      />
      {/^[^\n]+\n$/.test(text) && (
        <p class="soft">The value ends with a newline, which many programs treat as part of the password.</p>
      )}
    </>
  );
}

function NewEntry(props: {
  entries: readonly ConfigDataEntry[];
  put: (name: string, bytes: Uint8Array<ArrayBuffer>) => void;
  bring: (files: readonly File[]) => void;
}): JSX.Element {
  const { entries, put, bring } = props;
  const [name, setName] = useState('');
  const [text, setText] = useState('');
  const [problem, setProblem] = useState('');
  const add = (event: Event): void => {
    event.preventDefault();
    const trouble = validateConfigKey(name.trim(), entries);
    setProblem(trouble ?? '');
    if (trouble !== undefined) return;
    put(name.trim(), new TextEncoder().encode(text));
    setName('');
    setText('');
  };
  return (
    <details>
      <summary>New entry</summary>
      <form class="new-entry" onSubmit={add}>
        <div class="row">
          <input
            aria-label="Name of the new entry"
            placeholder="name, such as app.conf"
            spellcheck={false}
            value={name}
            onInput={({ currentTarget }) => setName(currentTarget.value)}
          />
          <button type="submit" disabled={name.trim() === ''}>
            Add
          </button>
          <FileButton isMany open={bring}>
            Upload files
          </FileButton>
        </div>
        <textarea
          aria-label="Text of the new entry"
          rows={FIELD_LINES.min}
          spellcheck={false}
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      </form>
    </details>
  );
}
