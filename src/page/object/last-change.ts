/** The last change that this page made, kept so that the user can undo it in the view that shows its effect. */
import type { DiscoveredKind } from '../cluster/kinds.ts';
import { fetchFromCluster } from '../cluster/request.ts';
import type { ApiWriteStep, ApiWriteStepOutcome } from '../edit/steps.ts';
import { ObservableValue } from '../parts/store.ts';

export interface LastUndoableChange {
  /** A summary of the change, such as 'Scaled from 3 to 5'. */
  said: string;
  atMs: number;
  /** The objects that were changed. */
  of: readonly Pick<ApiWriteStepOutcome, 'step' | 'before' | 'after'>[];
  /** The steps that undo the change; empty if it cannot be undone. */
  back: readonly ApiWriteStep[];
  /** Whether Undo runs without a dialog, because the summary already describes the whole change. */
  isQuick: boolean;
  /** `NAMESPACE/NAME` of the Helm release that was upgraded or rolled back. */
  release?: string;
  /** The revision that this change created. Undo is not offered once there is a later one. */
  revision?: number;
}

export const lastUndoableChange = new ObservableValue<LastUndoableChange | undefined>(undefined);

const MERGE = 'application/merge-patch+json';

/** Scales a workload and records the change for Undo. `path` is the workload's API path. */
export async function scaleWorkload(of: {
  kind: DiscoveredKind;
  namespace: string | undefined;
  name: string;
  uid: string;
  path: string;
  from: number;
  to: number;
}): Promise<void> {
  const { uid, path, from, to, ...place } = of;
  await fetchFromCluster(`${path}/scale`, { method: 'PATCH', type: MERGE, body: { spec: { replicas: to } } });
  const stepTo = (replicas: number): ApiWriteStep => ({
    ...place,
    does: { by: 'merge', subresource: 'scale', patch: { spec: { replicas } } },
  });
  const after = { metadata: { name: place.name, uid } };
  lastUndoableChange.set({
    said: `Scaled from ${from} to ${to}`,
    atMs: Date.now(),
    of: [{ step: stepTo(to), after }],
    back: [stepTo(from)],
    isQuick: true,
  });
}
