/** ReferenceGrants: which objects may refer to objects in another namespace. Pure. */
import type { ReferenceGrant } from './objects.ts';

export interface ReferenceGrantParty {
  group: string;
  kind: string;
  namespace: string;
}

/** Returns true if `from` may refer to `to`, as decided by the ReferenceGrants in the namespace of `to`. */
export type ReferenceGrantCheck = (from: ReferenceGrantParty, to: ReferenceGrantParty & { name: string }) => boolean;

export function createReferenceGrantCheck(grants: readonly ReferenceGrant[]): ReferenceGrantCheck {
  const byNamespace = Map.groupBy(grants, ({ metadata }) => metadata.namespace ?? '');
  return (from, to) =>
    from.namespace === to.namespace ||
    (byNamespace.get(to.namespace) ?? []).some(
      ({ spec }) =>
        spec.from.some(
          (one) => one.group === from.group && one.kind === from.kind && one.namespace === from.namespace,
        ) &&
        spec.to.some(
          (one) =>
            one.group === to.group &&
            one.kind === to.kind &&
            (one.name === undefined || one.name === '' || one.name === to.name),
        ),
    );
}
