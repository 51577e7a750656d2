/** Tables of admissionregistration.k8s.io. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { KubeObject } from '../object.ts';
import type {
  MutatingAdmissionPolicy,
  ParamKind,
  ParamRef,
  ValidatingAdmissionPolicy,
  ValidatingAdmissionPolicyBinding,
} from '../objects/admission.ts';
import { AGE_COLUMN, ageCell, defineColumn, defineTablePrinter, NAME_COLUMN, nameCell } from './printer.ts';

const PARAM_KIND = defineColumn('ParamKind', 'Kind of the objects that hold its parameters.');

/** The table of both kinds of webhook configuration, which have the same columns. */
export const webhookConfigurationPrinter = defineTablePrinter<KubeObject & { webhooks?: unknown[] }>(
  [NAME_COLUMN, defineColumn('Webhooks', 'Number of its webhooks.', 'integer'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), object.webhooks?.length ?? 0, ageCell(object, nowMs)],
);

export const validatingPolicyPrinter = defineTablePrinter<ValidatingAdmissionPolicy>(
  [NAME_COLUMN, defineColumn('Validations', 'Number of its rules.', 'integer'), PARAM_KIND, AGE_COLUMN],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.validations?.length ?? 0,
    paramKindText(object.spec?.paramKind),
    ageCell(object, nowMs),
  ],
);

export const mutatingPolicyPrinter = defineTablePrinter<MutatingAdmissionPolicy>(
  [NAME_COLUMN, defineColumn('Mutations', 'Number of its changes.', 'integer'), PARAM_KIND, AGE_COLUMN],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.mutations?.length ?? 0,
    paramKindText(object.spec?.paramKind),
    ageCell(object, nowMs),
  ],
);

/** The table of both kinds of admission policy binding, which have the same columns. */
export const policyBindingPrinter = defineTablePrinter<ValidatingAdmissionPolicyBinding>(
  [
    NAME_COLUMN,
    defineColumn('PolicyName', 'Policy that is put to work.'),
    defineColumn('ParamRef', 'Its parameters.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.policyName ?? '',
    paramRefText(object.spec?.paramRef),
    ageCell(object, nowMs),
  ],
);

function paramKindText(paramKind: ParamKind | undefined): string {
  return paramKind === undefined ? '<unset>' : `${paramKind.apiVersion ?? ''}/${paramKind.kind ?? ''}`;
}

function paramRefText(reference: ParamRef | undefined): string {
  if (reference === undefined) return '<unset>';
  return reference.namespace ? `${reference.namespace}/${reference.name ?? ''}` : (reference.name ?? '');
}
