/** The admission of CertificateSigningRequests. */
import { deepEqual } from '#src/api/object.ts';
import type { CertificateSigningRequest } from '#src/api/objects/access.ts';
import { readSigningRequest } from '#src/base/signing-request.ts';
import { isRequestAuthorized, SUPERUSER_NAMES } from '../authorize.ts';
import { forbiddenError } from '../refusals.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';

const SIGNERS = { group: 'certificates.k8s.io', version: 'v1', resource: 'signers' };
const CLIENT = 'kubernetes.io/kube-apiserver-client';

/**
 * Checks who may approve, deny and sign the requests of a signer, and refuses subjects that no request may have
 * (CertificateApproval, CertificateSigning and CertificateSubjectRestriction of kube-apiserver).
 */
export const signingRequestsPlugin: AdmissionPlugin = {
  name: 'CertificateSigningRequests',
  validate(attributes) {
    const { kind, object, old, subresource } = attributes;
    if (kind.group !== SIGNERS.group || kind.resource !== 'certificatesigningrequests') return undefined;
    const request = object as CertificateSigningRequest | undefined;
    const before = old as CertificateSigningRequest | undefined;
    if (request === undefined) return undefined;
    if (before === undefined) restrictSubject(attributes, request);
    if (subresource === 'approval') requireLeave(attributes, before, 'approve');
    if (subresource === 'status' && !deepEqual(before?.status, request.status))
      requireLeave(attributes, before, 'sign');
    return undefined;
  },
};

function requireLeave(
  { core, identity, kind, name }: AdmissionAttributes,
  request: CertificateSigningRequest | undefined,
  verb: 'approve' | 'sign',
): void {
  const signerName = request?.spec.signerName ?? '';
  const domain = signerName.slice(0, signerName.indexOf('/'));
  const isLeft = [signerName, `${domain}/*`].some((signer) =>
    isRequestAuthorized({ identity, verb, resource: SIGNERS, name: signer, rbac: core.rbac }),
  );
  if (!isLeft)
    throw forbiddenError(kind, name, `user not permitted to ${verb} requests with signerName "${signerName}"`);
}

/**
 * Rejects forbidden subjects in a client certificate request. Otherwise a user who may approve client certificates
 * could become an administrator.
 */
function restrictSubject({ kind, name }: AdmissionAttributes, { spec }: CertificateSigningRequest): void {
  if (spec.signerName !== CLIENT) return;
  const names = readSigningRequest(new TextDecoder().decode(Uint8Array.fromBase64(spec.request ?? '')));
  if (names === undefined) return;
  if (names.organizations.includes('system:masters'))
    throw forbiddenError(kind, name, `use of ${CLIENT} signer with system:masters group is not allowed`);
  if (SUPERUSER_NAMES.includes(names.commonName))
    throw forbiddenError(kind, name, `use of ${CLIENT} signer with user ${names.commonName} is not allowed`);
}
