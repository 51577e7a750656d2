/** Validation rules for CertificateSigningRequests. Source: Kubernetes 1.36 pkg/apis/certificates/validation. */
import { dns1123SubdomainErrors } from '../../names.ts';
import type { CertificateSigningRequest } from '../../objects/access.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  checkEachItem,
  FIELD_REQUIRED,
  type FieldRuleTable,
  mustBeOneOf,
  mustHaveUniqueItems,
  mustSatisfy,
} from './checks.ts';

const SIGNER_LENGTH_MAX = 571;

const USAGES = [
  'signing',
  'digital signature',
  'content commitment',
  'key encipherment',
  'key agreement',
  'data encipherment',
  'cert sign',
  'crl sign',
  'encipher only',
  'decipher only',
  'any',
  'server auth',
  'client auth',
  'code signing',
  'email protection',
  's/mime',
  'ipsec end system',
  'ipsec tunnel',
  'ipsec user',
  'timestamping',
  'ocsp signing',
  'microsoft sgc',
  'netscape sgc',
];

export const CERTIFICATE_FIELD_RULES: FieldRuleTable = {
  'certificates.v1.CertificateSigningRequest': {
    always: { whole: [(causes, _root, request) => validateConditions(causes, request)] },
    status: {
      whole: [
        (causes, _root, request, { current }) =>
          validateSigningRequestStatus(causes, request, current as CertificateSigningRequest),
      ],
    },
    approval: [validateCsrApprovalUnchanged],
  },
  'certificates.v1.CertificateSigningRequestSpec': {
    always: {
      request: [CHECK_EVEN_IF_EMPTY, mustSatisfy(isPemRequest, 'PEM block type must be CERTIFICATE REQUEST')],
      usages: [FIELD_REQUIRED, checkEachItem(mustBeOneOf(...USAGES)), mustHaveUniqueItems()],
      signerName: [FIELD_REQUIRED, validateSignerName],
      expirationSeconds: [
        mustSatisfy(
          (seconds: number) => seconds >= 600,
          'may not specify a duration less than 600 seconds (10 minutes)',
        ),
      ],
    },
  },
};

/** Checks the PEM block and the start of its DER; the signer checks the signature. */
function isPemRequest(base64: string): boolean {
  let text: string;
  try {
    text = new TextDecoder().decode(Uint8Array.fromBase64(base64));
    const match =
      /^\s*-----BEGIN CERTIFICATE REQUEST-----\s*([A-Za-z0-9+/=\s]+)-----END CERTIFICATE REQUEST-----\s*$/.exec(text);
    return match !== null && Uint8Array.fromBase64((match[1] ?? '').replaceAll(/\s/g, ''))[0] === 0x30;
  } catch {
    return false; // The text is not base64, so it is not a certificate request.
  }
}

export function validateSignerName(causes: ValidationCauses, field: string, name: string): void {
  const slash = name.indexOf('/');
  if (slash < 0) {
    causes.invalid(field, name, 'must be a fully qualified domain and path of the form "example.com/signer-name"');
    return;
  }
  causes.atMostBytes(field, name, SIGNER_LENGTH_MAX);
  const domain = name.slice(0, slash);
  causes.invalidEach(field, domain, dns1123SubdomainErrors(domain));
  if (!domain.includes('.'))
    causes.invalid(field, domain, 'should be a domain with at least two segments separated by dots');
  const path = name.slice(slash + 1);
  if (path === '') causes.invalid(field, path, 'validating label "": a lowercase RFC 1123 label is required');
  else causes.invalidEach(field, path, dns1123SubdomainErrors(path));
}

function validateConditions(causes: ValidationCauses, request: CertificateSigningRequest): void {
  const seen = new Set<string>();
  const conditions = request.status?.conditions ?? [];
  for (const [index, { type, status }] of conditions.entries()) {
    const field = `status.conditions[${index}]`;
    if (!type) causes.required(`${field}.type`);
    const isVerdict = ['Approved', 'Denied', 'Failed'].includes(type);
    if (!status) causes.required(`${field}.status`);
    else causes.oneOf(`${field}.status`, status, isVerdict ? ['True'] : ['False', 'True', 'Unknown']);
    causes.unique(`${field}.type`, type, seen);
  }
  if (seen.has('Approved') && seen.has('Denied')) {
    const at = conditions.findLastIndex(({ type }) => type === 'Approved' || type === 'Denied');
    const text = 'Approved and Denied conditions are mutually exclusive';
    causes.invalid(`status.conditions[${at}].type`, conditions[at]?.type ?? '', text);
  }
}

/**
 * Validates a status write of a CertificateSigningRequest. Only a write of the `approval` subresource may approve or
 * deny.
 */
function validateSigningRequestStatus(
  causes: ValidationCauses,
  updated: CertificateSigningRequest,
  current: CertificateSigningRequest,
): void {
  validateCsrApprovalUnchanged(causes, updated, current);
  const before = current.status?.conditions ?? [];
  for (const { type } of updated.status?.conditions ?? []) {
    if (!['Approved', 'Denied'].includes(type) || before.some((condition) => condition.type === type)) continue;
    causes.forbidden('status.conditions', `updates may not add a condition of type "${type}"`);
  }
}

/** Checks that an approval or denial is not changed, in writes of `status` and of `approval`. */
function validateCsrApprovalUnchanged(
  causes: ValidationCauses,
  updated: CertificateSigningRequest,
  current: CertificateSigningRequest,
): void {
  validateConditions(causes, updated);
  const after = updated.status?.conditions ?? [];
  for (const { type } of current.status?.conditions ?? []) {
    if (!['Approved', 'Denied', 'Failed'].includes(type) || after.some((condition) => condition.type === type))
      continue;
    causes.forbidden('status.conditions', `updates may not remove a condition of type "${type}"`);
  }
  const before = current.status?.certificate ?? '';
  const certificate = updated.status?.certificate ?? '';
  if (before !== '' && before !== certificate) {
    causes.forbidden('status.certificate', 'updates may not modify the certificate content');
  }
}
