/** The admission of the kinds that belong to a signer: signing requests, Pod certificate requests and trust bundles. */
import { deepEqual } from '#src/api/object.ts';
import type { CertificateSigningRequest, ClusterTrustBundle } from '#src/api/objects/access.ts';
import { readSigningRequest } from '#src/base/signing-request.ts';
import { isRequestAuthorized, SUPERUSER_NAMES } from '../auth/authorize.ts';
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
    if (kind.group !== SIGNERS.group || kind.custom !== undefined) return undefined;
    if (kind.resource === 'clustertrustbundles') {
      requireAttestation(attributes);
      return undefined;
    }
    const request = object as CertificateSigningRequest | undefined;
    const before = old as CertificateSigningRequest | undefined;
    if (request === undefined) return undefined;
    if (before === undefined && kind.resource === 'certificatesigningrequests') restrictSubject(attributes, request);
    if (subresource === 'approval') requireSignerPermission(attributes, before, 'approve');
    if (subresource === 'status' && !deepEqual(before?.status, request.status))
      requireSignerPermission(attributes, before, 'sign');
    return undefined;
  },
};

function requireSignerPermission(
  attributes: AdmissionAttributes,
  request: CertificateSigningRequest | undefined,
  verb: 'approve' | 'sign',
): void {
  const signerName = request?.spec.signerName ?? '';
  if (isPermittedForSigner(attributes, verb, signerName)) return;
  const why = `user not permitted to ${verb} requests with signerName "${signerName}"`;
  throw forbiddenError(attributes.kind, attributes.name, why);
}

/** Pods select a signer's bundles by their labels, so a change of labels needs the permission too. */
function requireAttestation(attributes: AdmissionAttributes): void {
  const [bundle, before] = [attributes.object, attributes.old] as (ClusterTrustBundle | undefined)[];
  const signerName = bundle?.spec.signerName ?? '';
  const isSame = deepEqual(bundle?.spec, before?.spec) && deepEqual(bundle?.metadata.labels, before?.metadata.labels);
  if (signerName === '' || isSame || isPermittedForSigner(attributes, 'attest', signerName)) return;
  throw forbiddenError(attributes.kind, attributes.name, `user not permitted to attest for signerName "${signerName}"`);
}

function isPermittedForSigner({ core, identity }: AdmissionAttributes, verb: string, signerName: string): boolean {
  const domain = signerName.slice(0, signerName.indexOf('/'));
  return [signerName, `${domain}/*`].some((signer) =>
    isRequestAuthorized({ identity, verb, resource: SIGNERS, name: signer, rbac: core.rbac }),
  );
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
