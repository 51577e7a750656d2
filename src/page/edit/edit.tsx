/**
 * Shows an object as editable YAML. If another writer has changed the object in the meantime, both changes are merged;
 * if they touch the same field, the user is asked.
 */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { fetchClusterJson, requestErrorMessage, type ApiRejectionError } from '../cluster/request.ts';
import { isActionAllowed } from '../cluster/permissions.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { createYamlEditor, type YamlEditor } from './editor.ts';
import { isSameJsonValue } from './merge.ts';
import { rebaseUserEdit } from './proposal.ts';
import { ApplyChangesDialog, ConflictNotice } from './change-dialog.tsx';
import { findFieldRange, formatObjectAsYaml, formatYamlEditorError, parseEditorYaml } from './yaml-text.ts';

interface Proposal {
  object: DashboardKubeObject;
  /** The newest state of the object, with which the proposed one is compared. */
  before: DashboardKubeObject;
  conflicts: string[];
}

export function EditTab({ kind, live }: { kind: DiscoveredKind; live: DashboardKubeObject }): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const editor = useRef<YamlEditor>(undefined);
  /** The version of the object that the user started editing. */
  const base = useRef(live);
  const [proposal, setProposal] = useState<Proposal>();
  const [problem, setProblem] = useState('');
  const [isChanged, setChanged] = useState(false);
  const { namespace = '', name } = live.metadata;
  const mayWrite = isActionAllowed({ verb: 'update', kind, namespace, name });
  const latestPropose = useRef<() => void>(undefined);

  useEffect(() => {
    if (place.current === null) return undefined;
    const opened = createYamlEditor(place.current, {
      kindAt: () => kind,
      text: formatObjectAsYaml(base.current),
      isReadOnly: !mayWrite,
      onChange: (text) => setChanged(text !== formatObjectAsYaml(base.current)),
      onPropose: () => latestPropose.current?.(),
    });
    editor.current = opened;
    return () => opened.close();
  }, [mayWrite]);
  // The editor shows each new version of the object until the user edits the text; after that the text is not replaced.
  useEffect(() => {
    if (isChanged || live.metadata.resourceVersion === base.current.metadata.resourceVersion) return;
    base.current = live;
    editor.current?.setText(formatObjectAsYaml(live));
  }, [live, isChanged]);

  async function propose(): Promise<void> {
    setProblem('');
    const typed = editor.current?.text() ?? '';
    const { object, mistakes } = parseEditorYaml(typed);
    editor.current?.mark(mistakes);
    if (object === undefined) {
      setProblem(
        mistakes[0] === undefined ? 'the YAML does not describe an object' : formatYamlEditorError(typed, mistakes[0]),
      );
      return;
    }
    const path = apiPathForKind(kind, namespace, name);
    try {
      const newest = await fetchClusterJson<DashboardKubeObject>(path);
      setProposal({ ...rebaseUserEdit({ base: base.current, mine: object, newest }), before: newest });
    } catch (error) {
      setProblem(requestErrorMessage(error));
    }
  }
  latestPropose.current = () => void propose();

  /**
   * Marks the fields that the cluster rejected. After a conflict, the change is merged again with the newest version.
   */
  function refused({ causes, message, reason }: ApiRejectionError): void {
    const { document } = parseEditorYaml(editor.current?.text() ?? '');
    const marks = causes.map(({ field = '', message: why = message }) => ({
      // If the error names the field differently than the object does, the message ends with the field's path in the
      // object.
      ...findFieldRange(document, / \(at (\S+)\)$/.exec(why)?.[1] ?? field),
      message: why,
    }));
    editor.current?.mark(marks);
    if (reason === 'Conflict') void propose();
  }

  function done(result?: DashboardKubeObject): void {
    setProposal(undefined);
    if (result === undefined) return;
    base.current = result;
    setChanged(false);
    editor.current?.setText(formatObjectAsYaml(result));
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
        <button
          type="button"
          disabled={!isChanged}
          onClick={() => editor.current?.setText(formatObjectAsYaml(base.current))}
        >
          Discard changes
        </button>
        {!mayWrite && <span class="soft">You have read-only access to this object.</span>}
      </div>
      {isOvertaken && (
        <NoticeBox tone="wait">
          {managerOf(live)} changed this object while you were editing. Your changes will be merged, and you can preview
          the result.
        </NoticeBox>
      )}
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      <div ref={place} class="editor" />
      {proposal !== undefined && (
        <ApplyChangesDialog
          title={`Change ${name}`}
          act="Save"
          done="Saved"
          steps={[{ kind, namespace, name, does: { by: 'replace', object: proposal.object, before: proposal.before } }]}
          close={(outcomes) => done(outcomes?.[0]?.after)}
          refused={refused}
        >
          <ConflictNotice fields={proposal.conflicts} />
        </ApplyChangesDialog>
      )}
    </section>
  );
}

/** Whether the objects differ in more than their status, which changes all the time. */
const isOther = ({ spec, metadata, ...a }: DashboardKubeObject, b: DashboardKubeObject): boolean =>
  !isSameJsonValue(spec, b.spec) ||
  !isSameJsonValue(metadata.labels, b.metadata.labels) ||
  !isSameJsonValue(metadata.annotations, b.metadata.annotations) ||
  !isSameJsonValue(a['data'], b['data']);

function managerOf({ metadata: { managedFields = [] } }: DashboardKubeObject): string {
  const newest = managedFields
    .filter(({ subresource }) => subresource !== 'status')
    .toSorted((a, b) => ((a.time ?? '') < (b.time ?? '') ? 1 : -1))[0];
  return newest?.manager ?? 'Someone';
}
