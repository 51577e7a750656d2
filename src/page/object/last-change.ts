/** The last change that this page made, so that it can be taken back where the user sees its effect. */
import type { Kind } from '../cluster/kinds.ts';
import { request } from '../cluster/request.ts';
import type { Outcome, Step } from '../edit/steps.ts';
import { Store } from '../parts/store.ts';

export interface LastChange {
  /** What was done: 'Scaled from 3 to 5'. */
  said: string;
  atMs: number;
  /** The objects that were changed. */
  of: readonly Pick<Outcome, 'step' | 'before' | 'after'>[];
  /** What takes it back; empty if that is not possible. */
  back: readonly Step[];
  /** The summary describes the whole change, so it is undone at once. */
  isQuick: boolean;
  /** `NAMESPACE/NAME` of the Helm release that was upgraded or rolled back. */
  release?: string;
  /** The revision that this change created. Undo is not offered once there is a later one. */
  revision?: number;
}

export const lastChange = new Store<LastChange | undefined>(undefined);

const MERGE = 'application/merge-patch+json';

/** `path` is that of the workload. */
export async function scale(of: {
  kind: Kind;
  namespace: string | undefined;
  name: string;
  uid: string;
  path: string;
  from: number;
  to: number;
}): Promise<void> {
  const { uid, path, from, to, ...place } = of;
  await request(`${path}/scale`, { method: 'PATCH', type: MERGE, body: { spec: { replicas: to } } });
  const stepTo = (replicas: number): Step => ({
    ...place,
    does: { by: 'merge', subresource: 'scale', patch: { spec: { replicas } } },
  });
  const after = { metadata: { name: place.name, uid } };
  lastChange.set({
    said: `Scaled from ${from} to ${to}`,
    atMs: Date.now(),
    of: [{ step: stepTo(to), after }],
    back: [stepTo(from)],
    isQuick: true,
  });
}
