/** Grants a subject a role, in one namespace or in all: what `kubectl create rolebinding` does. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { discoveredKindOf } from '../cluster/kinds.ts';
import { isActionAllowed, permissionsStore } from '../cluster/permissions.ts';
import type { ApiWriteStep, ApiWriteStepOutcome } from '../edit/steps.ts';
import { UndoNotice } from '../object/undo-notice.tsx';
import { LazyComponent } from '../parts/lazy.tsx';
import { useObservableValue } from '../parts/store.ts';
import type { RbacNamedRef, RolesAndBindings } from './who-may.ts';

/** The user-facing roles that every cluster has, each with a description of what it allows. */
const USUAL = [
  { role: 'view', title: 'view everything except Secrets' },
  { role: 'edit', title: 'create and edit workloads' },
  { role: 'admin', title: 'edit workloads and grant roles' },
];
const GROUP = 'rbac.authorization.k8s.io';

export function GrantRoleForm(props: {
  subject: RbacNamedRef;
  namespace: string;
  roles: RolesAndBindings | undefined;
  given: () => void;
}): JSX.Element | null {
  const { subject, namespace, roles, given } = props;
  useObservableValue(permissionsStore);
  const [role, setRole] = useState('view');
  const [steps, setSteps] = useState<readonly ApiWriteStep[]>();
  const kind = discoveredKindOf(GROUP, namespace === '' ? 'clusterrolebindings' : 'rolebindings');
  if (kind === undefined) return null;
  const isAllowed = isActionAllowed({ kind, namespace, name: '', verb: 'create' });
  const others = (roles?.clusterRoles ?? [])
    .map(({ metadata }) => metadata.name)
    .filter((name) => !name.startsWith('system:') && !USUAL.some((one) => one.role === name));
  const begin = (): void => {
    const name = `${subject.name}-${role}`.toLowerCase().replaceAll(/[^a-z0-9.-]+/g, '-');
    const group = subject.kind === 'ServiceAccount' ? {} : { apiGroup: GROUP };
    const object = {
      apiVersion: `${GROUP}/v1`,
      kind: kind.kind,
      metadata: { name, ...(namespace !== '' && { namespace }) },
      roleRef: { apiGroup: GROUP, kind: 'ClusterRole', name: role },
      subjects: [{ ...subject, ...group }],
    };
    setSteps([{ kind, namespace: namespace || undefined, name, does: { by: 'create', object } }]);
  };
  return (
    <section class="card wide">
      <UndoNotice kind={kind} />
      <div class="tools">
        <label>
          Allow {subject.name} to{' '}
          <select value={role} onChange={({ currentTarget }) => setRole(currentTarget.value)}>
            {USUAL.map((one) => (
              <option key={one.role} value={one.role}>
                {one.title}
              </option>
            ))}
            {others.map((name) => (
              <option key={name} value={name}>
                do what {name} allows
              </option>
            ))}
          </select>
        </label>
        <span>{namespace === '' ? 'in all namespaces' : `in ${namespace}`}</span>
        <button
          type="button"
          disabled={!isAllowed}
          title={isAllowed ? undefined : `You may not create ${kind.resource} here.`}
          onClick={begin}
        >
          Grant role
        </button>
      </div>
      {steps !== undefined && (
        <LazyComponent
          load={async () => (await import('../edit/change-dialog.tsx')).ApplyChangesDialog}
          props={{
            title: `Grant ${subject.name} the role ${role}`,
            act: 'Grant',
            done: `Granted ${subject.name} a role`,
            steps,
            close(outcomes?: readonly ApiWriteStepOutcome[]) {
              setSteps(undefined);
              if (outcomes !== undefined) given();
            },
          }}
        />
      )}
    </section>
  );
}
