/** Shows a small change of an object before it is made. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import type { QuickPatchAction } from './patches.ts';

/** The confirmation text for each action, keyed by the action's title. */
const DONE: Readonly<Record<string, string>> = {
  Restart: 'Restarted',
  Pause: 'Paused',
  Resume: 'Resumed',
  Suspend: 'Suspended',
  Cordon: 'Cordoned',
  Uncordon: 'Uncordoned',
};

export function PatchDialog(props: {
  kind: DiscoveredKind;
  object: DashboardKubeObject;
  patch: QuickPatchAction;
  close: () => void;
}): JSX.Element {
  const { kind, object, patch, close } = props;
  // The patch is built only once, because it may contain the current time.
  const [body] = useState(patch.body);
  const { namespace, name } = object.metadata;
  return (
    <ApplyChangesDialog
      title={`${patch.title}: ${name}`}
      act={patch.title}
      done={DONE[patch.title] ?? 'Changed'}
      steps={[{ kind, namespace, name, does: { by: 'merge', patch: body } }]}
      close={() => close()}
    >
      <p>{patch.meaning}</p>
    </ApplyChangesDialog>
  );
}
