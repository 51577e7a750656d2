/**
 * The CertificateSigningRequest controller, which approves kubelets' requests, signs approved ones, and deletes expired
 * ones.
 */
import type { IntentContext } from '#actors/controllers/intent-context.ts';
import { formatTime, findCondition, isConditionTrue } from '#src/api/object.ts';
import type { CertificateSigningRequest, SubjectAccessReview } from '#src/api/objects/access.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { SIGNING_REQUESTS } from '#src/api/resources.ts';
import { certificateExpiryMs, type CsrRequestedNames, readSigningRequest } from '#src/base/signing-request.ts';
import { msUntilRetentionExpires } from '#src/base/stored-time.ts';
import type { ClockedReconcileContext, ReconcilePlan } from '../plan.ts';
import type { LifecycleStateTable } from '../life.ts';

const HEAD = { apiVersion: 'certificates.k8s.io/v1', kind: 'CertificateSigningRequest' };
const REVIEWS = { group: 'authorization.k8s.io', version: 'v1', resource: 'subjectaccessreviews' };
const APPROVALS = {
  selfnodeclient: 'Auto approving self kubelet client certificate after SubjectAccessReview.',
  nodeclient: 'Auto approving kubelet client certificate after SubjectAccessReview.',
};

export const signingRequestController: Controller = {
  reads: [SIGNING_REQUESTS],
  host: (context) => controllerOf(context).host(context),
};

function controllerOf(context: ControllerContext): Controller {
  return defineController<
    CertificateSigningRequest,
    CertificateSigningRequest,
    SigningRequestPlan,
    SigningRequestIntent
  >({
    ...HEAD,
    resource: SIGNING_REQUESTS,
    component: 'certificate-controller',
    wakes: [],
    observe: (request) => request,
    plan: planSigningRequest,
    life: SIGNING_REQUEST_STATES,
    perform: {
      review: ({ subresource }, act) => approve(context, act, subresource),
      async sign({ validityMs }, { object, write }) {
        const { signerName, usages = [], request } = object.spec;
        const requestPem = new TextDecoder().decode(Uint8Array.fromBase64(request));
        const pem = await context.signRequest?.({ signerName, requestPem, usages, validityMs });
        if (pem === undefined)
          throw new KontikiError('SIGNER_MISSING', 'this node has no keys to sign with', 'elsewhere');
        const certificate = new TextEncoder().encode(pem).toBase64();
        const signed = { ...object, status: { ...object.status, certificate } };
        await write([{ verb: 'update', resource: SIGNING_REQUESTS, subresource: 'status', object: signed }]);
      },
      async remove(_, { object, write }) {
        const { name = '', uid = '' } = object.metadata;
        await write([{ verb: 'delete', resource: SIGNING_REQUESTS, name, options: { preconditions: { uid } } }]);
      },
    },
  });
}

async function approve(
  { client, clock }: ControllerContext,
  { object, write }: IntentContext<CertificateSigningRequest>,
  subresource: keyof typeof APPROVALS,
): Promise<void> {
  const { username = '', uid, groups = [], extra } = object.spec;
  const resource = { group: 'certificates.k8s.io', resource: 'certificatesigningrequests', subresource };
  const review: SubjectAccessReview = {
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SubjectAccessReview',
    metadata: {},
    spec: {
      resourceAttributes: { verb: 'create', version: '*', ...resource },
      user: username,
      groups,
      ...(uid === undefined ? {} : { uid }),
      ...(extra === undefined ? {} : { extra }),
    },
  };
  const { status } = await client.create(REVIEWS, review);
  if (status?.allowed !== true) {
    const missing = `"${username}" may not create certificatesigningrequests/${subresource}, so somebody has to approve it`;
    throw new KontikiError('REQUEST_NOT_APPROVED', missing, 'later');
  }
  const now = formatTime(clock.wallMs());
  const condition = { type: 'Approved', status: 'True', reason: 'AutoApproved', message: APPROVALS[subresource] };
  const conditions = [...(object.status?.conditions ?? []), { ...condition, lastUpdateTime: now }];
  const approved = { ...object, status: { ...object.status, conditions } };
  await write([{ verb: 'update', resource: SIGNING_REQUESTS, subresource: 'approval', object: approved }]);
}

const HOUR_MS = 3_600_000;
/** The retention time of an issued, denied or failed request, so that users can inspect it. */
const ANSWERED_MS = HOUR_MS;
const PENDING_MS = 24 * HOUR_MS;
/** The validity of a certificate whose request names none (--cluster-signing-duration). */
const VALIDITY_MS = 365 * 24 * HOUR_MS;

type SigningRequestIntent =
  /** Checks the requester's permission: `selfnodeclient` for the node's own name, otherwise `nodeclient`. */
  | { readonly kind: 'review'; readonly subresource: 'selfnodeclient' | 'nodeclient' }
  | { readonly kind: 'sign'; readonly validityMs: number }
  | { readonly kind: 'remove' };

type SigningRequestPlan = ReconcilePlan<SigningRequestIntent, SigningRequestState>;

/**
 * Plans a CertificateSigningRequest: approves it if a kubelet requests its own certificate, signs it once approved, and
 * deletes it when it expires. Pure.
 * After kubernetes/pkg/controller/certificates (approver, signer, cleaner), 1.36.
 */
function planSigningRequest(request: CertificateSigningRequest, reading: ClockedReconcileContext): SigningRequestPlan {
  const { nowMs } = reading;
  const { status, metadata } = request;
  const has = (type: string): boolean => isConditionTrue(status?.conditions, type);
  const verdict = has('Denied') ? 'Denied' : has('Approved') ? 'Approved' : undefined;
  const leftMs = untilRemovalMs(request, reading);
  if (metadata.deletionTimestamp !== undefined) return { state: 'removing', intents: [] };
  if (leftMs <= 0) return { state: 'removing', intents: [{ kind: 'remove' }] };
  const waiting = { state: verdict === undefined ? 'pending' : 'answered', intents: [], wakeAfterMs: leftMs } as const;
  const { signerName, usages = [], expirationSeconds } = request.spec;
  const rule = SIGNERS[signerName];
  const isOpen = (status?.certificate ?? '') === '' && !has('Failed') && verdict !== 'Denied';
  if (rule === undefined || !isOpen) return waiting;

  const names = readSigningRequest(new TextDecoder().decode(Uint8Array.fromBase64(request.spec.request)));
  const refusal = names === undefined ? 'the request cannot be read' : rule(names, usages);
  if (verdict === undefined) {
    if (signerName !== KUBELET_CLIENT || refusal !== undefined) return waiting;
    const subresource = names?.commonName === request.spec.username ? 'selfnodeclient' : 'nodeclient';
    return { ...waiting, state: 'reviewing', intents: [{ kind: 'review', subresource }] };
  }
  if (refusal !== undefined) {
    const now = formatTime(nowMs);
    const failed = { type: 'Failed', status: 'True', reason: 'SignerValidationFailure', message: refusal };
    const conditions = [...(status?.conditions ?? []), { ...failed, lastUpdateTime: now, lastTransitionTime: now }];
    return { ...waiting, status: { ...status, conditions } };
  }
  const validityMs = Math.min(VALIDITY_MS, (expirationSeconds ?? Number.POSITIVE_INFINITY) * 1000);
  return { ...waiting, state: 'signing', intents: [{ kind: 'sign', validityMs }] };
}

/**
 * Returns the time until a request is deleted: an hour after it was issued, denied or failed, but no later than its
 * certificate's expiry. A pending request is deleted after a day.
 */
function untilRemovalMs({ metadata, status }: CertificateSigningRequest, now: ClockedReconcileContext): number {
  const after = (time: string | undefined, ms: number): number =>
    msUntilRetentionExpires(Date.parse(time ?? '') || 0, ms, now);
  const certificate = status?.certificate ?? '';
  const verdict = ['Denied', 'Failed', ...(certificate === '' ? [] : ['Approved'])]
    .map((type) => findCondition(status?.conditions, type))
    .find((condition) => condition?.status === 'True');
  if (verdict === undefined)
    return (status?.conditions ?? []).length === 0
      ? after(metadata.creationTimestamp, PENDING_MS)
      : Number.POSITIVE_INFINITY;
  const expiryMs =
    certificate === '' ? undefined : certificateExpiryMs(new TextDecoder().decode(Uint8Array.fromBase64(certificate)));
  const validMs = (expiryMs ?? Infinity) - (Date.parse(verdict.lastUpdateTime ?? '') || 0);
  return after(verdict.lastUpdateTime, Math.min(ANSWERED_MS, validMs));
}

/**
 * The names of the built-in signers. Their rules (`SIGNERS`) use Kubernetes' messages. Pure. After
 * pkg/apis/certificates/helpers.go, 1.36.
 */
const KUBELET_CLIENT = 'kubernetes.io/kube-apiserver-client-kubelet';
const KUBELET_SERVING = 'kubernetes.io/kubelet-serving';
const CLIENT = 'kubernetes.io/kube-apiserver-client';

type Rule = (names: CsrRequestedNames, usages: readonly string[]) => string | undefined;

/** The validation rule of each signer, which returns the reason for a rejection. Other signers are not supported. */
const SIGNERS: Readonly<Record<string, Rule>> = {
  [KUBELET_CLIENT]: (names, usages) => {
    if (!isOfNodes(names)) return 'subject organization is not system:nodes';
    if (names.dnsNames.length > 0) return 'DNS subjectAltNames are not allowed';
    if (names.emailAddresses.length > 0) return 'Email subjectAltNames are not allowed';
    if (names.ipAddresses.length > 0) return 'IP subjectAltNames are not allowed';
    if (names.uris.length > 0) return 'URI subjectAltNames are not allowed';
    return nodeName(names) ?? usagesOf(usages, 'client auth');
  },
  [KUBELET_SERVING]: (names, usages) => {
    if (!isOfNodes(names)) return 'subject organization is not system:nodes';
    if (names.dnsNames.length + names.ipAddresses.length === 0) return 'DNS or IP subjectAltName is required';
    if (names.emailAddresses.length > 0) return 'Email subjectAltNames are not allowed';
    if (names.uris.length > 0) return 'URI subjectAltNames are not allowed';
    return usagesOf(usages, 'server auth') ?? nodeName(names);
  },
  [CLIENT]: (_, usages) => {
    const other = usages.find((usage) => !['digital signature', 'key encipherment', 'client auth'].includes(usage));
    if (other !== undefined) return `invalid usage for client certificate: ${other}`;
    return usages.includes('client auth') ? undefined : 'missing required usage for client certificate: client auth';
  },
};

function isOfNodes({ organizations }: CsrRequestedNames): boolean {
  return organizations.length === 1 && organizations[0] === 'system:nodes';
}

function nodeName({ commonName }: CsrRequestedNames): string | undefined {
  return commonName.startsWith('system:node:') ? undefined : 'subject common name does not begin with system:node:';
}

/** Checks the requested key usages. 'key encipherment' is optional, since only RSA keys use it. */
function usagesOf(usages: readonly string[], purpose: string): string | undefined {
  const needed = ['digital signature', purpose];
  const others = usages.filter((usage) => !needed.includes(usage) && usage !== 'key encipherment');
  if (others.length === 0 && needed.every((usage) => usages.includes(usage))) return undefined;
  return `usages did not match [${['key encipherment', ...needed].toSorted().join(' ')}]`;
}

/** The states of a CertificateSigningRequest. An approval or denial is final. */
export const SIGNING_REQUEST_STATES = {
  pending: {
    waitsFor: 'an administrator to approve or deny it',
    next: ['reviewing', 'signing', 'answered', 'removing'],
  },
  reviewing: { waitsFor: 'automatic approval', next: ['pending', 'signing', 'answered', 'removing'] },
  signing: { next: ['answered', 'removing'] },
  answered: { waitsFor: 'garbage collection', isSettled: true, next: ['removing'] },
  removing: { next: [] },
} satisfies LifecycleStateTable;

type SigningRequestState = keyof typeof SIGNING_REQUEST_STATES;
