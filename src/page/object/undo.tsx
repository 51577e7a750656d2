/** Rolls a Deployment back to an earlier version, which one of its ReplicaSets holds. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { discoveredKindOf, apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import { Dialog } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { LiveAge } from '../parts/time.tsx';
import { valueAtPath } from './facts.tsx';

const REVISION = 'deployment.kubernetes.io/revision';
const HASH = 'pod-template-hash';

export function RolloutUndoDialog(props: {
  kind: DiscoveredKind;
  object: DashboardKubeObject;
  close: () => void;
}): JSX.Element {
  const { kind, object, close } = props;
  const [versions, setVersions] = useState<readonly DashboardKubeObject[]>();
  const [chosen, setChosen] = useState<DashboardKubeObject>();
  const [problem, setProblem] = useState('');
  const { namespace, name, uid } = object.metadata;
  useEffect(() => {
    const sets = discoveredKindOf('apps', 'replicasets');
    if (sets === undefined) return;
    fetchClusterJson<{ items: DashboardKubeObject[] }>(apiPathForKind(sets, namespace)).then(
      ({ items }) => {
        const own = items.filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid));
        setVersions(own.toSorted((a, b) => numberOf(b) - numberOf(a)).slice(1));
      },
      (error: unknown) => setProblem(requestErrorMessage(error)),
    );
  }, [uid]);
  if (chosen !== undefined) {
    const patch = [{ op: 'replace', path: '/spec/template', value: templateOf(chosen) }];
    return (
      <ApplyChangesDialog
        title={`Roll back to revision ${numberOf(chosen)}`}
        act={`Deploy revision ${numberOf(chosen)}`}
        done={`Rolled back to revision ${numberOf(chosen)}`}
        steps={[{ kind, namespace, name, does: { by: 'json', patch } }]}
        close={() => close()}
      />
    );
  }
  return (
    <Dialog title={`Previous revisions of ${name}`} close={close}>
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {versions?.length === 0 && <p>There is no previous revision.</p>}
      <ul class="versions">
        {versions?.map((set) => (
          <li key={set.metadata.uid}>
            <button type="button" onClick={() => setChosen(set)}>
              <b>Revision {numberOf(set)}</b> <LiveAge since={set.metadata.creationTimestamp} />
              <br />
              <code>{imagesOf(set)}</code>
            </button>
          </li>
        ))}
      </ul>
    </Dialog>
  );
}

const numberOf = ({ metadata }: DashboardKubeObject): number => Number(metadata.annotations?.[REVISION] ?? 0);

const imagesOf = (set: DashboardKubeObject): string =>
  ((valueAtPath(set, 'spec', 'template', 'spec', 'containers') ?? []) as { image?: string }[])
    .map(({ image }) => image)
    .join(', ');

/** Returns the template without the label that distinguishes revisions, since the Deployment sets it again. */
function templateOf(set: DashboardKubeObject): object {
  const template = structuredClone(valueAtPath(set, 'spec', 'template')) as {
    metadata?: { labels?: Record<string, string> };
  };
  delete template.metadata?.labels?.[HASH];
  return template;
}
