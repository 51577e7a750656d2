/**
 * The `kubectl get` tables of RBAC and certificate kinds. Source: Kubernetes 1.36
 * pkg/printers/internalversion/printers.go.
 */
import { formatHumanDuration } from '../human-duration.ts';
import type {
  CertificateSigningRequest,
  ClusterTrustBundle,
  PodCertificateRequest,
  RoleBinding,
} from '../objects/access.ts';
import {
  AGE_COLUMN,
  ageCell,
  defineColumn,
  defineTablePrinter,
  defineWideColumn,
  NAME_COLUMN,
  nameCell,
} from './printer.ts';

/** The table of RoleBindings and ClusterRoleBindings, which have the same columns. */
export const roleBindingPrinter = defineTablePrinter<RoleBinding>(
  [
    NAME_COLUMN,
    defineColumn('Role', 'Role that is given.'),
    AGE_COLUMN,
    defineWideColumn('Users', 'Users it is given to.'),
    defineWideColumn('Groups', 'Groups it is given to.'),
    defineWideColumn('ServiceAccounts', 'ServiceAccounts it is given to.'),
  ],
  (object, nowMs) => {
    const subjects = object.subjects ?? [];
    const named = (kind: string): string =>
      subjects
        .filter((subject) => subject.kind === kind)
        .map(({ name, namespace }) => (kind === 'ServiceAccount' ? `${namespace ?? ''}/${name}` : name))
        .join(', ');
    return [
      nameCell(object),
      `${object.roleRef?.kind ?? ''}/${object.roleRef?.name ?? ''}`,
      ageCell(object, nowMs),
      named('User'),
      named('Group'),
      named('ServiceAccount'),
    ];
  },
);

export const signingRequestPrinter = defineTablePrinter<CertificateSigningRequest>(
  [
    NAME_COLUMN,
    AGE_COLUMN,
    defineColumn('SignerName', 'Who is asked to sign.'),
    defineColumn('Requestor', 'Who asks.'),
    defineColumn('RequestedDuration', 'How long the certificate is to be valid.'),
    defineColumn('Condition', 'What became of it.'),
  ],
  (object, nowMs) => {
    const seconds = object.spec?.expirationSeconds;
    return [
      nameCell(object),
      ageCell(object, nowMs),
      object.spec?.signerName || '<none>',
      object.spec?.username ?? '',
      seconds === undefined ? '<none>' : formatHumanDuration(seconds * 1000),
      conditionText(object),
    ];
  },
);

function conditionText(object: CertificateSigningRequest): string {
  const has = (type: string): boolean => object.status?.conditions?.some((known) => known.type === type) === true;
  const words = [has('Denied') ? 'Denied' : has('Approved') ? 'Approved' : 'Pending'];
  if (has('Failed')) words.push('Failed');
  if ((object.status?.certificate ?? '') !== '') words.push('Issued');
  return words.join(',');
}

export const trustBundlePrinter = defineTablePrinter<ClusterTrustBundle>(
  [NAME_COLUMN, defineColumn('SignerName', 'The signer whose certificates it verifies.')],
  (object) => [nameCell(object), object.spec?.signerName || '<none>'],
);

export const podCertificateRequestPrinter = defineTablePrinter<PodCertificateRequest>(
  [
    NAME_COLUMN,
    defineColumn('PodName', 'The Pod that the certificate is for.'),
    defineColumn('ServiceAccountName', 'The ServiceAccount of that Pod.'),
    defineColumn('NodeName', 'The node of that Pod.'),
    defineColumn('SignerName', 'The signer that is asked.'),
    defineColumn('State', 'Pending, Issued, Denied or Failed.'),
  ],
  (object) => {
    const names = ['podName', 'serviceAccountName', 'nodeName', 'signerName'] as const;
    const outcome = object.status?.conditions?.find(({ type }) => ['Issued', 'Denied', 'Failed'].includes(type));
    return [nameCell(object), ...names.map((name) => object.spec?.[name] ?? ''), outcome?.type ?? 'Pending'];
  },
);
