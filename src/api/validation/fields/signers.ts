/** Validation rules for the kinds that belong to a signer, after the descriptions of their fields in Kubernetes 1.37. */
import { dns1123SubdomainErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { ClusterTrustBundle, PodCertificateRequest, PodCertificateRequestStatus } from '../../objects/access.ts';
import { isAuthorityCertificate, pemCertificateBodies, trustBundleNamePrefix } from '../../trust-bundles.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateAnnotations } from '../metadata.ts';
import { validateSignerName } from './certificates.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsSubdomain,
  FIELD_REQUIRED,
  type FieldRuleTable,
  mustBeBetween,
  mustNotChange,
} from './checks.ts';
import { checkConditions } from './status.ts';

const TRUST_BUNDLE_BYTES_MAX = 2 ** 20;
const HOUR_SECONDS = 3600;
const OUTCOMES = ['Issued', 'Denied', 'Failed'];

export const SIGNER_FIELD_RULES: FieldRuleTable = {
  'certificates.v1.ClusterTrustBundle': {
    always: { spec: [CHECK_EVEN_IF_EMPTY], whole: [nameFollowsSigner] },
    update: [mustNotChange('spec.signerName', '')],
  },
  'certificates.v1.ClusterTrustBundleSpec': {
    always: { signerName: [validateSignerName], trustBundle: [CHECK_EVEN_IF_EMPTY, trustAnchors] },
  },
  'certificates.v1.PodCertificateRequest': {
    always: { spec: [CHECK_EVEN_IF_EMPTY] },
    status: { whole: [outcomeIsFinal] },
    update: [mustNotChange('spec')],
  },
  'certificates.v1.PodCertificateRequestSpec': {
    always: {
      signerName: [FIELD_REQUIRED, validateSignerName],
      'podName serviceAccountName nodeName': [FIELD_REQUIRED, checkDnsSubdomain],
      'podUID serviceAccountUID nodeUID stubPKCS10Request': [FIELD_REQUIRED],
      maxExpirationSeconds: [mustBeBetween(HOUR_SECONDS, 91 * 24 * HOUR_SECONDS)],
      unverifiedUserAnnotations: [validateAnnotations],
    },
  },
  'certificates.v1.PodCertificateRequestStatus': { external: { conditions: [checkConditions], whole: [oneOutcome] } },
};

function nameFollowsSigner(causes: ValidationCauses, _root: string, { metadata, spec }: ClusterTrustBundle): void {
  const { name = '' } = metadata;
  const prefix = spec?.signerName ? trustBundleNamePrefix(spec.signerName) : '';
  if (!name.startsWith(prefix))
    causes.invalid('metadata.name', name, `must begin with ${prefix}, which is spec.signerName with colons`);
  else if (prefix === '' && name.includes(':'))
    causes.invalid('metadata.name', name, 'must not contain ":" unless spec.signerName is set');
  else causes.invalidEach('metadata.name', name, dns1123SubdomainErrors(name.slice(prefix.length)));
}

function trustAnchors(causes: ValidationCauses, field: string, text: string): void {
  if (text.length > TRUST_BUNDLE_BYTES_MAX) {
    causes.tooLong(field, TRUST_BUNDLE_BYTES_MAX);
    return;
  }
  const invalid = (detail: string): void => causes.invalid(field, '<value omitted>', detail);
  const bodies = pemCertificateBodies(text);
  if (bodies.length === 0) invalid('must have at least one certificate in PEM');
  const seen = new Set<string | undefined>();
  for (const [index, body] of bodies.entries()) {
    const isAuthority = body === undefined ? undefined : isAuthorityCertificate(body);
    if (isAuthority === undefined) invalid(`entry ${index} must be an X.509 certificate without PEM headers`);
    else if (!isAuthority) invalid(`entry ${index} must have the CA bit set`);
    else if (seen.has(body)) invalid(`entry ${index} is a duplicate`);
    seen.add(body);
  }
}

const outcomesOf = (status: PodCertificateRequestStatus | undefined) =>
  (status?.conditions ?? []).filter(({ type }) => OUTCOMES.includes(type));

function oneOutcome(causes: ValidationCauses, field: string, status: PodCertificateRequestStatus): void {
  const outcomes = outcomesOf(status);
  if (outcomes.length > 1 || outcomes.some((one) => one.status !== 'True'))
    causes.forbidden(`${field}.conditions`, 'may have one of Issued, Denied and Failed, with the status True');
  const isIssued = outcomes[0]?.type === 'Issued';
  for (const name of ['certificateChain', 'notBefore', 'beginRefreshAt', 'notAfter'] as const)
    if (isIssued && !status[name]) causes.required(`${field}.${name}`, 'when the request is Issued');
    else if (!isIssued && status[name])
      causes.forbidden(`${field}.${name}`, 'may be set only with the condition Issued');
}

function outcomeIsFinal(
  causes: ValidationCauses,
  _root: string,
  { status }: PodCertificateRequest,
  { current }: CheckContext,
): void {
  const before = (current as PodCertificateRequest | undefined)?.status;
  if (outcomesOf(before).length > 0 && !deepEqual(before, status))
    causes.forbidden('status', 'may not change once the request is Issued, Denied or Failed');
}
