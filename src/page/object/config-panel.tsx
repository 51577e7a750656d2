/** The entries of a ConfigMap or Secret, edited like files. A Secret's values are shown only when the user asks, one at a time. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { pathOf, type Kind } from '../cluster/kinds.ts';
import type { KubeObject } from '../cluster/live-object.ts';
import { ask, wordsOf, type Refusal } from '../cluster/request.ts';
import { may, rightsStore } from '../cluster/rights.ts';
import { ChangeDialog, Conflicts } from '../edit/change-dialog.tsx';
import { asBefore, bytesOf, entriesOf, nameTrouble, withEntry, type Entry } from '../edit/entries.ts';
import { proposalOf } from '../edit/proposal.ts';
import { bytesText } from '../parts/amounts.ts';
import { save } from '../parts/save.ts';
import { FileButton } from '../parts/file-button.tsx';
import { Notice } from '../parts/notice.tsx';
import { useStore } from '../parts/store.ts';

/** Longer values are shown in full only on request, since a megabyte of text takes the browser a while. */
const TEXT_CHARACTERS_MAX = 4_000;
/** The cluster's size limit for all entries together. */
const BYTES_MAX = 1024 * 1024;
const FIELD_LINES = { min: 3, max: 24 };

interface Proposal {
  object: KubeObject;
  conflicts: string[];
  before: KubeObject;
}

export function ConfigPanel({ kind, object }: { kind: Kind; object: KubeObject }): JSX.Element {
  useStore(rightsStore);
  /** The object as it was when the user began to edit; `edited` is the user's version. */
  const base = useRef(object);
  const [edited, setEdited] = useState<KubeObject>();
  const [proposal, setProposal] = useState<Proposal>();
  const [problem, setProblem] = useState('');
  const { namespace = '', name } = object.metadata;
  const isFixed = object['immutable'] === true;
  const mayWrite = !isFixed && may({ verb: 'update', kind, namespace, name });
  const shown = edited ?? object;
  const entries = entriesOf(shown);
  const before = new Map(entriesOf(edited === undefined ? object : base.current).map((one) => [one.name, one]));
  const size = entries.reduce((sum, { bytes }) => sum + bytes, 0);
  const put = (entry: string, bytes: Uint8Array<ArrayBuffer> | undefined): void => {
    if (edited === undefined) base.current = object;
    setEdited((now) => withEntry(now ?? object, entry, bytes));
  };
  const bring = async (files: readonly File[]): Promise<void> => {
    for (const file of files) {
      const trouble = nameTrouble(file.name, []);
      if (trouble === undefined) put(file.name, new Uint8Array(await file.arrayBuffer()));
      setProblem(trouble === undefined ? '' : `${file.name}: ${trouble}`);
    }
  };
  const propose = async (): Promise<void> => {
    setProblem('');
    try {
      const newest = await ask<KubeObject>(pathOf(kind, namespace, name));
      setProposal({ ...proposalOf({ base: base.current, mine: shown, newest }), before: newest });
    } catch (error) {
      setProblem(wordsOf(error));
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
          take={() => save(new Blob([bytesOf(shown, entry.name)]), entry.name)}
        />
      ))}
      {isFixed && <p class="soft">This object is immutable. To change it, delete it and create it again.</p>}
      {mayWrite && <NewEntry entries={entries} put={put} bring={(files) => void bring(files)} />}
      {size > BYTES_MAX && (
        <Notice>
          The data is {bytesText(size)}, and the limit is {bytesText(BYTES_MAX)}. Split it into several objects.
        </Notice>
      )}
      {problem !== '' && <Notice>{problem}</Notice>}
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
        <ChangeDialog
          title={`Change ${name}`}
          act="Save"
          done="Saved"
          steps={[{ kind, namespace, name, does: { by: 'replace', object: proposal.object, before: proposal.before } }]}
          close={(outcomes) => {
            setProposal(undefined);
            if (outcomes !== undefined) setEdited(undefined);
          }}
          refused={({ reason }: Refusal) => void (reason === 'Conflict' && propose())}
        >
          <Conflicts fields={proposal.conflicts} />
          <p class="soft">
            Mounted files are updated within a minute or two. Environment variables change only when the Pod restarts.
          </p>
        </ChangeDialog>
      )}
    </section>
  );
}

function EntryView(props: {
  entry: Entry;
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
          {bytesText(bytes)}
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
        <TextField label={name} text={text} change={(typed) => put(new TextEncoder().encode(asBefore(typed, text)))} />
      )}
      {isOpen && !isEdited && shown !== undefined && <pre tabIndex={0}>{shown}</pre>}
      {isOpen && !isEdited && shown !== undefined && text !== undefined && shown.length < text.length && (
        <button type="button" onClick={() => setWhole(true)}>
          Show all {bytesText(bytes)}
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
  entries: readonly Entry[];
  put: (name: string, bytes: Uint8Array<ArrayBuffer>) => void;
  bring: (files: readonly File[]) => void;
}): JSX.Element {
  const { entries, put, bring } = props;
  const [name, setName] = useState('');
  const [text, setText] = useState('');
  const [problem, setProblem] = useState('');
  const add = (event: Event): void => {
    event.preventDefault();
    const trouble = nameTrouble(name.trim(), entries);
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
        {problem !== '' && <Notice>{problem}</Notice>}
      </form>
    </details>
  );
}
