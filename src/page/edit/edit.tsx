/**
 * Shows an object as editable YAML. If another writer has changed the object in the meantime, both changes are merged;
 * if they touch the same field, the user is asked.
 */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { pathOf, type Kind } from '../cluster/kinds.ts';
import type { KubeObject } from '../cluster/live-object.ts';
import { ask, wordsOf, type Refusal } from '../cluster/request.ts';
import { may } from '../cluster/rights.ts';
import { Notice } from '../parts/notice.tsx';
import { openEditor, type Editor } from './editor.ts';
import { same } from './merge.ts';
import { proposalOf } from './proposal.ts';
import { ChangeDialog, Conflicts } from './change-dialog.tsx';
import { mistakeText, parseText, placeOf, textOf } from './yaml-text.ts';

interface Proposal {
  object: KubeObject;
  /** The newest state of the object, with which the proposed one is compared. */
  before: KubeObject;
  conflicts: string[];
}

export function EditTab({ kind, live }: { kind: Kind; live: KubeObject }): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const editor = useRef<Editor>(undefined);
  /** The version of the object that the user started editing. */
  const base = useRef(live);
  const [proposal, setProposal] = useState<Proposal>();
  const [problem, setProblem] = useState('');
  const [isChanged, setChanged] = useState(false);
  const { namespace = '', name } = live.metadata;
  const mayWrite = may({ verb: 'update', kind, namespace, name });
  const latestPropose = useRef<() => void>(undefined);

  useEffect(() => {
    if (place.current === null) return undefined;
    const opened = openEditor(place.current, {
      kindAt: () => kind,
      text: textOf(base.current),
      isReadOnly: !mayWrite,
      onChange: (text) => setChanged(text !== textOf(base.current)),
      onPropose: () => latestPropose.current?.(),
    });
    editor.current = opened;
    return () => opened.close();
  }, [mayWrite]);
  // The text follows the object until the user changes it; after that it is not replaced.
  useEffect(() => {
    if (isChanged || live.metadata.resourceVersion === base.current.metadata.resourceVersion) return;
    base.current = live;
    editor.current?.setText(textOf(live));
  }, [live, isChanged]);

  async function propose(): Promise<void> {
    setProblem('');
    const typed = editor.current?.text() ?? '';
    const { object, mistakes } = parseText(typed);
    editor.current?.mark(mistakes);
    if (object === undefined) {
      setProblem(mistakes[0] === undefined ? 'the YAML does not describe an object' : mistakeText(typed, mistakes[0]));
      return;
    }
    const path = pathOf(kind, namespace, name);
    try {
      const newest = await ask<KubeObject>(path);
      setProposal({ ...proposalOf({ base: base.current, mine: object, newest }), before: newest });
    } catch (error) {
      setProblem(wordsOf(error));
    }
  }
  latestPropose.current = () => void propose();

  /**
   * Marks the fields that the cluster rejected. After a conflict, the change is merged again with the newest version.
   */
  function refused({ causes, message, reason }: Refusal): void {
    const { document } = parseText(editor.current?.text() ?? '');
    const marks = causes.map(({ field = '', message: why = message }) => ({
      // Where Kubernetes has another name for a field, the message ends with its path in the object.
      ...placeOf(document, / \(at (\S+)\)$/.exec(why)?.[1] ?? field),
      message: why,
    }));
    editor.current?.mark(marks);
    if (reason === 'Conflict') void propose();
  }

  function done(result?: KubeObject): void {
    setProposal(undefined);
    if (result === undefined) return;
    base.current = result;
    setChanged(false);
    editor.current?.setText(textOf(result));
  }

  const { resourceVersion } = live.metadata;
  const isOvertaken =
    isChanged && resourceVersion !== base.current.metadata.resourceVersion && isOther(base.current, live);
  return (
    <section class="edit">
      <div class="tools">
        <button
          type="button"
          class="main"
          disabled={!isChanged || !mayWrite}
          title={mayWrite ? 'Ctrl+Enter' : 'You may not change this object.'}
          onClick={() => void propose()}
        >
          Preview changes
        </button>
        <button type="button" disabled={!isChanged} onClick={() => editor.current?.setText(textOf(base.current))}>
          Discard changes
        </button>
        {!mayWrite && <span class="soft">You have read-only access to this object.</span>}
      </div>
      {isOvertaken && (
        <Notice tone="wait">
          {managerOf(live)} changed this object while you were editing. Your changes will be merged, and you can preview
          the result.
        </Notice>
      )}
      {problem !== '' && <Notice>{problem}</Notice>}
      <div ref={place} class="editor" />
      {proposal !== undefined && (
        <ChangeDialog
          title={`Change ${name}`}
          act="Save"
          done="Saved"
          steps={[{ kind, namespace, name, does: { by: 'replace', object: proposal.object, before: proposal.before } }]}
          close={(outcomes) => done(outcomes?.[0]?.after)}
          refused={refused}
        >
          <Conflicts fields={proposal.conflicts} />
        </ChangeDialog>
      )}
    </section>
  );
}

/** Whether the objects differ in more than their status, which changes all the time. */
const isOther = ({ spec, metadata, ...a }: KubeObject, b: KubeObject): boolean =>
  !same(spec, b.spec) ||
  !same(metadata.labels, b.metadata.labels) ||
  !same(metadata.annotations, b.metadata.annotations) ||
  !same(a['data'], b['data']);

function managerOf({ metadata: { managedFields = [] } }: KubeObject): string {
  const newest = managedFields
    .filter(({ subresource }) => subresource !== 'status')
    .toSorted((a, b) => ((a.time ?? '') < (b.time ?? '') ? 1 : -1))[0];
  return newest?.manager ?? 'Someone';
}
