/** ServiceAccount: every Pod has an account, which must exist. The Pod gets its imagePullSecrets and a token for it. */
import { deepCopy, deepEqual } from '#src/api/object.ts';
import { generatedName, GENERATED_SUFFIX_LENGTH } from '#src/api/names.ts';
import type { ServiceAccount } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { MIRROR_ANNOTATION } from '#src/api/well-known.ts';
import type { NamedObject } from '../raw.ts';
import { forbidden } from '../refusals.ts';
import { POD_TOKEN_SECONDS } from '../tokens/tokens.ts';
import { isPodKind, fixedKind, type AdmissionPlugin, type Attributes } from './attributes.ts';
import type { CertificateSigningRequest } from '#src/api/objects/access.ts';
import { readSigningRequest } from '#src/base/signing-request.ts';
import { isAllowed, UNLIMITED_USERS } from '../authorize.ts';
import type { Endpoints, EndpointSlice } from '#src/api/objects/service.ts';
import { isIpv4, isIpv6 } from '#src/api/names.ts';
import { localRangeOf } from '#src/base/local-addresses.ts';
import { invalid } from '#src/api/validation.ts';
import { Causes } from '#src/api/validation/causes.ts';

const ACCOUNTS = fixedKind('', 'v1', 'serviceaccounts');
const DEFAULT = 'default';
/** The name of the volume: this prefix and five characters. */
const ACCESS_VOLUME = 'kube-api-access-';
const ACCESS_PATH = '/var/run/secrets/kubernetes.io/serviceaccount';

export const serviceAccount: AdmissionPlugin = {
  name: 'ServiceAccount',
  mutate(attributes) {
    const pod = attributes.object as (NamedObject & Pod) | undefined;
    const spec = pod?.spec;
    if (attributes.operation !== 'CREATE' || !isPodKind(attributes.kind) || pod === undefined || spec === undefined) {
      return;
    }
    if (pod.metadata.annotations?.[MIRROR_ANNOTATION] !== undefined) {
      requirePlainMirror(attributes, pod);
      return;
    }
    const asked = spec.serviceAccountName ?? spec.serviceAccount ?? '';
    const name = asked === '' ? DEFAULT : asked;
    spec.serviceAccountName = name;
    // The deprecated field has the same value, as after a conversion in Kubernetes.
    spec.serviceAccount = name;
    const account = accountOf(attributes, name);
    const secrets = account?.imagePullSecrets ?? [];
    if ((spec.imagePullSecrets ?? []).length === 0 && secrets.length > 0) spec.imagePullSecrets = deepCopy(secrets);
    const mayMount = spec.automountServiceAccountToken ?? account?.automountServiceAccountToken ?? true;
    if (mayMount && attributes.core.tokens !== undefined) mountToken(attributes, spec);
  },
};

/** Mounts the token volume in every container that has no other mount at that path. */
function mountToken({ core }: Attributes, spec: NonNullable<Pod['spec']>): void {
  const { volumes = [] } = spec;
  const known = volumes.find(({ name }) => name.startsWith(ACCESS_VOLUME))?.name;
  const name = known ?? generatedName(ACCESS_VOLUME, core.random.bytes(GENERATED_SUFFIX_LENGTH));
  const lacking = [...(spec.initContainers ?? []), ...spec.containers].filter(
    ({ volumeMounts = [] }) => !volumeMounts.some(({ mountPath }) => mountPath === ACCESS_PATH),
  );
  if (lacking.length === 0) return;
  for (const container of lacking) {
    const mount = { name, readOnly: true, mountPath: ACCESS_PATH };
    container.volumeMounts = [...(container.volumeMounts ?? []), mount];
  }
  if (known === undefined) spec.volumes = [...volumes, accessVolume(name)];
}

/** The volume has its defaults already, since defaulting is over at this point. */
function accessVolume(name: string): Volume {
  return {
    name,
    projected: {
      sources: [
        { serviceAccountToken: { expirationSeconds: POD_TOKEN_SECONDS, path: 'token' } },
        { configMap: { name: 'kube-root-ca.crt', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
        {
          downwardAPI: {
            items: [{ path: 'namespace', fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } }],
          },
        },
      ],
      defaultMode: 0o644,
    },
  };
}

/** @throws ApiError 403 for an account that does not exist; `default` appears a moment after its namespace. */
function accountOf({ core, view, kind, namespace, name: pod }: Attributes, name: string): ServiceAccount | undefined {
  const account = core.lookups.one(view, ACCOUNTS, namespace, name);
  if (account !== undefined) return account as ServiceAccount;
  if (name === DEFAULT) return undefined;
  const why = `error looking up service account ${namespace ?? ''}/${name}: serviceaccount "${name}" not found`;
  throw forbidden(kind, pod, why);
}

/** A mirror Pod of a static Pod may not use objects of the API. @throws ApiError 403. */
function requirePlainMirror({ kind, name }: Attributes, pod: Pod): void {
  const { spec } = pod;
  if ((spec?.serviceAccountName ?? '') !== '' || (spec?.serviceAccount ?? '') !== '')
    throw forbidden(kind, name, 'a mirror pod may not reference service accounts');
  for (const volume of spec?.volumes ?? []) {
    if (volume.secret !== undefined) throw forbidden(kind, name, 'a mirror pod may not reference secrets');
    if (volume.projected?.sources?.some((source) => source.serviceAccountToken !== undefined) === true) {
      throw forbidden(kind, name, 'a mirror pod may not use ServiceAccountToken volume projections');
    }
  }
}

const SIGNERS = { group: 'certificates.k8s.io', version: 'v1', resource: 'signers' };
const CLIENT = 'kubernetes.io/kube-apiserver-client';

/**
 * Checks who may approve, deny and sign the requests of a signer, and refuses subjects that no request may have
 * (CertificateApproval, CertificateSigning and CertificateSubjectRestriction of kube-apiserver).
 */
export const signingRequests: AdmissionPlugin = {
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
  { core, identity, kind, name }: Attributes,
  request: CertificateSigningRequest | undefined,
  verb: 'approve' | 'sign',
): void {
  const signerName = request?.spec.signerName ?? '';
  const domain = signerName.slice(0, signerName.indexOf('/'));
  const isLeft = [signerName, `${domain}/*`].some((signer) =>
    isAllowed({ identity, verb, resource: SIGNERS, name: signer, rbac: core.rbac }),
  );
  if (!isLeft) throw forbidden(kind, name, `user not permitted to ${verb} requests with signerName "${signerName}"`);
}

/** Otherwise a user who may approve client certificates could become an administrator. */
function restrictSubject({ kind, name }: Attributes, { spec }: CertificateSigningRequest): void {
  if (spec.signerName !== CLIENT) return;
  const names = readSigningRequest(new TextDecoder().decode(Uint8Array.fromBase64(spec.request)));
  if (names === undefined) return;
  if (names.organizations.includes('system:masters'))
    throw forbidden(kind, name, `use of ${CLIENT} signer with system:masters group is not allowed`);
  if (UNLIMITED_USERS.includes(names.commonName))
    throw forbidden(kind, name, `use of ${CLIENT} signer with user ${names.commonName} is not allowed`);
}

type Found = [field: string, ip: string][];

const ADDRESSES_OF: Record<string, (object: unknown) => Found> = {
  endpointslices: (object) =>
    ((object as EndpointSlice).endpoints ?? []).flatMap(({ addresses }, i) =>
      addresses.map((ip, at): Found[number] => [`endpoints[${i}].addresses[${at}]`, ip]),
    ),
  endpoints: (object) =>
    ((object as Endpoints).subsets ?? []).flatMap((subset, i) =>
      (['addresses', 'notReadyAddresses'] as const).flatMap((list) =>
        (subset[list] ?? []).map(({ ip }, at): Found[number] => [`subsets[${i}].${list}[${at}].ip`, ip]),
      ),
    ),
};

/**
 * Endpoints that users write must not contain loopback or link-local addresses: Pods could reach programs through a Service
 * that listen for their own machine only. The cluster itself may write such addresses for its nodes and Pods.
 */
export const endpointAddresses: AdmissionPlugin = {
  name: 'EndpointAddresses',
  validate({ kind, name, identity, object, old }) {
    const addressesOf = kind.custom === undefined ? ADDRESSES_OF[kind.resource] : undefined;
    if (addressesOf === undefined || object === undefined) return undefined;
    if (UNLIMITED_USERS.includes(identity.user)) return undefined;
    const before = new Set(old === undefined ? [] : addressesOf(old).map(([, ip]) => ip));
    const causes = new Causes();
    for (const [field, ip] of addressesOf(object)) {
      const special = before.has(ip) || !(isIpv4(ip) || isIpv6(ip)) ? undefined : localRangeOf(ip);
      if (special !== undefined) causes.invalid(field, ip, `may not be ${special}`);
    }
    if (causes.list.length > 0) throw invalid(kind, name, causes.list);
    return undefined;
  },
};
