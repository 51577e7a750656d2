/**
 * Handles POST serviceaccounts/NAME/token: issues a token for a ServiceAccount, optionally bound to a Pod, Node or
 * Secret.
 */
import { deleteDisabledFields } from '#src/api/versions/disabled-fields.ts';
import { formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { requireNodeMayRequestToken } from '../admission/node-restriction.ts';
import { type SubresourceAdmissionInput, runAdmissionOnBody } from '../writes/body-admission.ts';
import { type RegistryCore, withConfirmedRejection } from '../core.ts';
import type { RegistryWriteRequest } from '../writes/plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest, conflictError, methodNotAllowed, notFoundError } from '../refusals.ts';
import { lookUpCoreObject, uidMismatchMessage } from './bound-objects.ts';
import { type ServiceAccountClaims, serviceAccountUserName, type TokenBinding } from './claims.ts';
import { encodeJwt } from './jwt.ts';
import { API_AUDIENCES, POD_TOKEN_LIFETIME_SECONDS, SERVICE_ACCOUNT_ISSUER } from './tokens.ts';
import type { StoreView } from '#src/base/store/view.ts';

export type { TokenRequestObject } from '#src/api/token-request.ts';

const TYPE = { group: 'authentication.k8s.io', version: 'v1', kind: 'TokenRequest' };
const EXPIRATION_SECONDS_DEFAULT = 3600;
const EXPIRATION_SECONDS_MIN = 600;
const EXPIRATION_SECONDS_MAX = 2 ** 32;
/**
 * The lifetime of an extended Pod token. Old clients read the token file only once, so the token stays valid for a
 * year, with a warning.
 */
const EXTENDED_SECONDS = 365 * 24 * 3600;

const ISSUED = 'authentication.kubernetes.io/issued-credential-id';

interface AskedToken extends RegistryWriteRequest {
  readonly namespace: string;
  readonly request: TokenRequestObject;
}

/** The stored objects that the token names. */
interface Found {
  account: NamedObject;
  binding: TokenBinding;
}

/** Issues a token and returns the TokenRequest with the token in `status`. @throws ApiError 400, 403, 404, 409, 422. */
export async function requestToken(
  core: RegistryCore,
  asked: AskedToken,
): Promise<TokenRequestObject & { warnings: string[] }> {
  const { tokens } = core;
  if (tokens === undefined) throw methodNotAllowed('this server has no key to sign tokens with');
  const warnings: string[] = [];
  const { wanted, found } = await withConfirmedRejection(core, async (view) => {
    const request = prepared(asked);
    const body: SubresourceAdmissionInput = {
      operation: 'CREATE',
      body: TYPE,
      object: request,
      optionsKind: 'CreateOptions',
    };
    await runAdmissionOnBody(core, view, { asked, body, warnings });
    validate(request);
    requireNodeMayRequestToken(core, view, { ...asked, request });
    const account = objectIn(core, view, 'serviceaccounts', asked.namespace, asked.name);
    // A ServiceAccount that was deleted and created again is another one, whose tokens the caller did not ask for.
    const askedUid = request.metadata?.uid ?? '';
    if (askedUid !== '' && askedUid !== account.metadata.uid) {
      const why = `the UID in the token request (${askedUid}) does not match the UID of the service account (${account.metadata.uid})`;
      throw conflictError({ ...TYPE, resource: TYPE.kind }, asked.name, why);
    }
    return { wanted: request, found: { account, binding: bindingOf(core, view, asked, request) } };
  });
  const nowSeconds = Math.floor(core.clock.wallMs() / 1000);
  const id = core.random.uuid();
  const claims = claimsOf(asked, wanted, found, { nowSeconds, id });
  // With this id the audit log connects the requests of a token with the request that created it (KEP-4193).
  if (core.annotations !== undefined) core.annotations[ISSUED] = `JTI=${id}`;
  const token = await encodeJwt(claims, { id: tokens.publicKey.keyId, sign: (bytes) => tokens.sign(bytes) });
  const expirationTimestamp = formatTime((nowSeconds + (wanted.spec?.expirationSeconds ?? 0)) * 1000);
  const metadata = {
    ...wanted.metadata,
    uid: found.account.metadata.uid ?? '',
    creationTimestamp: formatTime(nowSeconds * 1000),
  };
  return { ...wanted, metadata, status: { token, expirationTimestamp }, warnings };
}

/** Returns a copy of the request with defaults filled in, which admission may modify. @throws ApiError 422. */
function prepared({ namespace, name, request }: AskedToken): TokenRequestObject {
  const { metadata, spec } = structuredClone(request);
  const causes = [
    ...mustMatch('metadata.name', metadata?.name, name, 'must match the service account name if specified'),
    ...mustMatch(
      'metadata.namespace',
      metadata?.namespace,
      namespace,
      'must match the service account namespace if specified',
    ),
  ];
  if (causes.length > 0) throw invalidObjectError(TYPE, name, causes);
  deleteDisabledFields('io.k8s.api.authentication.v1.TokenRequest', { spec });
  const audiences = spec?.audiences ?? [];
  return {
    kind: 'TokenRequest',
    apiVersion: 'authentication.k8s.io/v1',
    metadata: { ...metadata, name, namespace },
    spec: {
      ...spec,
      audiences: audiences.length === 0 ? [...API_AUDIENCES] : audiences,
      expirationSeconds: spec?.expirationSeconds ?? EXPIRATION_SECONDS_DEFAULT,
    },
  };
}

function mustMatch(
  field: string,
  sent: string | undefined,
  wanted: string,
  why: string,
): Parameters<typeof invalidObjectError>[2] {
  if ((sent ?? '') === '' || sent === wanted) return [];
  return [{ reason: 'FieldValueInvalid', field, message: `Invalid value: ${JSON.stringify(sent)}: ${why}` }];
}

/** Validates the requested lifetime. @throws ApiError 422. */
function validate({ spec }: TokenRequestObject): void {
  const seconds = spec?.expirationSeconds ?? 0;
  const why =
    seconds < EXPIRATION_SECONDS_MIN
      ? 'may not specify a duration less than 10 minutes'
      : seconds > EXPIRATION_SECONDS_MAX
        ? 'may not specify a duration larger than 2^32 seconds'
        : undefined;
  if (why === undefined) return;
  const message = `Invalid value: ${seconds}: ${why}`;
  throw invalidObjectError(TYPE, '', [{ reason: 'FieldValueInvalid', field: 'spec.expirationSeconds', message }]);
}

/** Returns a stored object that must exist. @throws ApiError 404. */
function objectIn(
  core: RegistryCore,
  view: StoreView,
  resource: string,
  namespace: string | undefined,
  name: string,
): NamedObject {
  const found = lookUpCoreObject(core, view, resource, namespace, name);
  if (found === undefined) throw notFoundError({ group: '', version: 'v1', resource }, name);
  return found;
}

/** Resolves the object that the token is bound to. @throws ApiError 400, 404, 409. */
function bindingOf(
  core: RegistryCore,
  view: StoreView,
  { namespace, name }: AskedToken,
  { spec }: TokenRequestObject,
): TokenBinding {
  const ref = spec?.boundObjectRef;
  if (ref === undefined) return {};
  const { kind = '', apiVersion = '', name: boundName = '' } = ref;
  const resource = { Pod: 'pods', Node: 'nodes', Secret: 'secrets' }[kind];
  if (apiVersion !== 'v1' || resource === undefined)
    throw badRequest(`cannot bind token to object of type ${typeText(apiVersion, kind)}`);
  const bound = objectIn(core, view, resource, namespace, boundName);
  const { uid = '' } = bound.metadata;
  const known = { name: boundName, uid };
  if (kind !== 'Pod') {
    requireSameUid(ref, kind, uid);
    return kind === 'Node' ? { node: known } : { secret: known };
  }
  const { serviceAccountName, nodeName = '' } = (bound as Pod).spec ?? {};
  if (serviceAccountName !== name) {
    throw badRequest(
      `cannot bind token for serviceaccount ${JSON.stringify(name)} to pod running with different serviceaccount name.`,
    );
  }
  requireSameUid(ref, kind, uid);
  if (nodeName === '') return { pod: known };
  const node = lookUpCoreObject(core, view, 'nodes', undefined, nodeName)?.metadata.uid;
  return { pod: known, node: { name: nodeName, ...(node === undefined ? {} : { uid: node }) } };
}

/** Formats a GroupVersionKind as Go prints it. */
function typeText(apiVersion: string, kind: string): string {
  const [group = '', version] = apiVersion.split('/');
  return version === undefined ? `/${group}, Kind=${kind}` : `${group}/${version}, Kind=${kind}`;
}

function requireSameUid(
  { name = '', uid: asked = '' }: { name?: string; uid?: string },
  kind: string,
  uid: string,
): void {
  if (asked === '' || asked === uid) return;
  throw conflictError({ group: '', version: 'v1', resource: kind }, name, uidMismatchMessage(asked));
}

function claimsOf(
  { namespace, name }: AskedToken,
  { spec }: TokenRequestObject,
  { account, binding }: Found,
  { nowSeconds, id }: { nowSeconds: number; id: string },
): ServiceAccountClaims {
  const audiences = spec?.audiences ?? [];
  const seconds = spec?.expirationSeconds ?? 0;
  const isForApi = audiences.every((one) => API_AUDIENCES.includes(one));
  const isExtended = binding.pod !== undefined && seconds === POD_TOKEN_LIFETIME_SECONDS && isForApi;
  // The keys are sorted, as Go writes them.
  return {
    aud: audiences,
    exp: nowSeconds + (isExtended ? EXTENDED_SECONDS : seconds),
    iat: nowSeconds,
    iss: SERVICE_ACCOUNT_ISSUER,
    jti: id,
    'kubernetes.io': {
      namespace,
      ...(binding.node === undefined ? {} : { node: binding.node }),
      ...(binding.pod === undefined ? {} : { pod: binding.pod }),
      ...(binding.secret === undefined ? {} : { secret: binding.secret }),
      serviceaccount: { name, uid: account.metadata.uid ?? '' },
      ...(isExtended ? { warnafter: nowSeconds + seconds } : {}),
    },
    nbf: nowSeconds,
    sub: serviceAccountUserName(namespace, name),
  };
}
