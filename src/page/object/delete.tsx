/** Deletes objects after showing what is deleted with them. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DeletePreview } from '#src/dashboard/answers.ts';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { PageOwnerReference } from '../cluster/live-object.ts';
import { fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import { type ApiWriteStepOutcome, IRREVERSIBLE_DELETION_KINDS } from '../edit/steps.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { pluralizeKind } from '../parts/words.ts';

export interface ObjectToDelete {
  namespace?: string | undefined;
  name: string;
  uid?: string | undefined;
  finalizers?: string[];
  ownerReferences?: PageOwnerReference[];
}

/** The number of uids per request, limited by the length of a URL. */
const ASKED = 100;

/**
 * The delete dialog. For high-impact kinds the user must type a confirmation word, because no controller restores them
 * or much else is deleted with them.
 */
export function DeleteDialog(props: {
  kind: DiscoveredKind;
  objects: readonly ObjectToDelete[];
  close: (outcomes?: readonly ApiWriteStepOutcome[]) => void;
}): JSX.Element {
  const { kind, objects, close } = props;
  const [first] = objects;
  const isOne = objects.length === 1;
  const what = isOne ? `${kind.kind} ${first?.name}` : `${objects.length} ${pluralizeKind(kind.kind)}`;
  const [along, setAlong] = useState<DeletePreview>();
  const [typed, setTyped] = useState('');
  const [problem, setProblem] = useState('');
  const isHeavy = IRREVERSIBLE_DELETION_KINDS.includes(kind.kind);
  const word = isOne ? (first?.name ?? '') : `delete ${objects.length}`;
  useEffect(() => {
    alongWith(kind, objects).then(setAlong, (error: unknown) => {
      setAlong({ kinds: [] });
      setProblem(`Could not list the dependent objects: ${requestErrorMessage(error)}`);
    });
  }, []);
  const owner = isOne ? first?.ownerReferences?.find(({ controller }) => controller) : undefined;
  const finalizers = isOne ? (first?.finalizers ?? []) : [];
  return (
    <ApplyChangesDialog
      title={`Delete ${what}?`}
      act="Delete"
      done={`Deleted ${what}`}

      isDanger
      isHeld={along === undefined || (isHeavy && typed !== word)}
      steps={objects.map(({ namespace, name, uid }) => ({ kind, namespace, name, does: { by: 'delete', uid } }))}
      close={close}
    >
      {along === undefined && <p class="soft">Looking for dependent objects …</p>}
      {along !== undefined && along.kinds.length > 0 && (
        <>
          <p>Also deleted:</p>
          <ul class="along">
            {along.kinds.map((one) => (
              <li key={one.kind}>
                <b>{one.count}</b> {one.count === 1 ? one.kind : pluralizeKind(one.kind)}{' '}
                <span class="soft">
                  {one.names.join(', ')}
                  {one.names.length > 0 && one.count > one.names.length ? ' …' : ''}
                </span>
              </li>
            ))}
          </ul>
        </>
      )}
      {along?.kinds.length === 0 && problem === '' && <p>No dependent objects.</p>}
      {along?.isInPart && <p class="soft">There may be more objects that you cannot list.</p>}
      {owner !== undefined && (
        <NoticeBox tone="wait">
          {owner.kind} {owner.name} will create a replacement.
        </NoticeBox>
      )}
      {finalizers.length > 0 && <p class="soft">Deletion waits for these finalizers: {finalizers.join(', ')}</p>}
      {isHeavy && (
        <>
          <NoticeBox tone="wait">This cannot be undone. Dependent objects and data are lost.</NoticeBox>
          <label>
            Type {isOne ? 'its name' : <b>{word}</b>} to confirm
            <input value={typed} spellcheck={false} onInput={({ currentTarget }) => setTyped(currentTarget.value)} />
          </label>
        </>
      )}
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
    </ApplyChangesDialog>
  );
}

async function alongWith(kind: DiscoveredKind, objects: readonly ObjectToDelete[]): Promise<DeletePreview> {
  const places = new Set(objects.map(({ namespace = '' }) => namespace));
  const [place = ''] = places.size === 1 ? places : [''];
  const uids = objects.map(({ uid = '' }) => uid);
  const questions =
    kind.kind === 'Namespace'
      ? objects.map(({ name }) => new URLSearchParams({ namespace: name }))
      : Array.from({ length: Math.ceil(uids.length / ASKED) }, (_, at) => {
          const own = uids.slice(at * ASKED, (at + 1) * ASKED).map((uid): [string, string] => ['uid', uid]);
          return new URLSearchParams([...own, ['in', place]]);
        });
  const answers: DeletePreview[] = [];
  // The requests are sent one at a time, because each reads many objects.
  for (const question of questions)
    answers.push(await fetchClusterJson<DeletePreview>(`/ui/api/along?${question.toString()}`));
  const kinds = Map.groupBy(
    answers.flatMap((one) => one.kinds),
    (one) => one.kind,
  );
  return {
    kinds: [...kinds].map(([name, all]) => ({
      kind: name,
      count: all.reduce((sum, { count }) => sum + count, 0),
      names: all.flatMap(({ names }) => names).slice(0, all[0]?.names.length),
    })),
    ...(answers.some(({ isInPart }) => isInPart) ? { isInPart: true } : {}),
  };
}
