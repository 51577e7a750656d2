/**
 * An operator's admission webhooks. The real registry calls them, so they see what they would on a cluster.
 *
 * A webhook may read the state, which the registry's remembered outcomes must not depend on. So a write runs until the first
 * review that has no verdict yet. The search asks the operator, and runs the write again with one verdict more.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type {
  OperatorWebhook,
  StoreWebhooks,
  WebhookExchange,
  WebhookReview,
  WebhookReviewRequest,
  WebhookVerdict,
} from '../admission.ts';
import type { ObjectPool, PooledWrite } from '../objects.ts';
import type { StateDraft } from '../state.ts';
import { answerRequests, readStored } from './caches.ts';
import type { ReconcilerCallTree } from './call-tree.ts';
import { type ReconcilerHello, reconcilerUnjudged } from './protocol.ts';

/** Kubebuilder's, before its kustomization adds a prefix. */
const USUAL_ACCOUNT = { namespace: 'system', name: 'controller-manager' };
/** The field managers of all writers but the operator. */
const OTHER_MANAGERS = [undefined, 'story', 'kube-controller-manager'];

export class ReconcilerWebhooks implements StoreWebhooks {
  readonly #pool: ObjectPool;
  readonly #calls: ReconcilerCallTree;
  readonly #webhooks: readonly OperatorWebhook[];
  readonly #userInfo: WebhookReviewRequest['userInfo'];
  #reviewCount = 0;

  /** `calls` has a process of its own, since a reconcile may be waiting for the write that is admitted. */
  constructor(pool: ObjectPool, calls: ReconcilerCallTree, hello: ReconcilerHello) {
    const { mutates = [], validates = [], serviceAccount: { namespace, name } = USUAL_ACCOUNT } = hello;
    this.#userInfo = {
      username: `system:serviceaccount:${namespace}:${name}`,
      groups: ['system:serviceaccounts', `system:serviceaccounts:${namespace}`, 'system:authenticated'],
    };
    this.#pool = pool;
    this.#calls = calls;
    this.#webhooks = [
      ...mutates.map((one) => ({ ...one, mutates: true })),
      ...validates.map((one) => ({ ...one, mutates: false })),
    ];
  }

  exchangeOf({ resource, options }: PooledWrite, verdicts: readonly WebhookVerdict[]): WebhookExchange | undefined {
    const own = this.#webhooks.filter(
      ({ kind, apiVersion }) => kind === resource.kind && this.#pool.kinds.isServedAs(resource, apiVersion),
    );
    if (own.length === 0) return undefined;
    const left = [...verdicts];
    const answer = (url: string, body: unknown): Uint8Array => {
      const { request } = JSON.parse(new TextDecoder().decode(body as Uint8Array)) as { request: WebhookReviewRequest };
      // The models of the scheduler and the kubelet patch a whole Pod where the real ones use a subresource.
      const isOfCluster = request.operation === 'UPDATE' && options.fieldManager === undefined;
      const verdict = isOfCluster ? ALLOWED : left.shift();
      if (verdict !== undefined) return responseOf(request, verdict);
      const webhook = own[Number(new URL(url).pathname.slice(1))]!;
      const writer = !OTHER_MANAGERS.includes(options.fieldManager) && { userInfo: this.#userInfo };
      exchange.open ??= { id: this.#reviewCount++, webhook, request: { ...request, ...writer } };
      throw new Error('the verdict is not known yet');
    };
    const exchange: WebhookExchange = {
      configurations: own.map((one, at) => configurationOf(one, at, resource)),
      http: {
        fetch: ({ url, body }) => Promise.try(() => ({ status: 200, headers: {}, body: answer(url, body) })),
        open: () => Promise.reject(new Error('a webhook is no stream')),
      },
    };
    return exchange;
  }

  ask(draft: StateDraft, { id, webhook, request: { object, oldObject, ...request } }: WebhookReview): WebhookVerdict {
    const { nowMs } = draft.history.facts;
    const title = `the webhook of ${webhook.kind}`;
    const message = () => ({
      [webhook.mutates ? 'admit' : 'validate']: object,
      ...(oldObject !== null && { old: oldObject }),
      ...(webhook.path !== undefined && { path: webhook.path }),
      request,
    });
    return answerRequests(this.#calls, this.#calls.first({ key: `${id}`, title, nowMs, message }), (asked) => {
      if (asked.do !== 'write') return readStored(draft, asked, this.#pool);
      throw reconcilerUnjudged(`${title} writes to the API; leave that webhook out, or use --target local`);
    });
  }
}

const ALLOWED = { error: undefined, patch: undefined };

function responseOf({ uid }: WebhookReviewRequest, { error, patch }: WebhookVerdict): Uint8Array {
  const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
  const change = Array.isArray(patch) &&
    patch.length > 0 && { patchType: 'JSONPatch', patch: encode(patch).toBase64() };
  const response = error === undefined ? { allowed: true, ...change } : { status: { code: 403, message: error } };
  return encode({ apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview', response: { uid, ...response } });
}

/** Most of a Pod cannot change, so its webhooks are for creates unless they say otherwise. */
function configurationOf({ mutates, apiVersion, operations }: OperatorWebhook, at: number, kind: ApiKind): KubeObject {
  const rule = {
    apiGroups: [kind.group],
    apiVersions: [apiVersion.split('/').at(-1)],
    resources: [kind.resource],
    operations: operations ?? (kind.kind === 'Pod' && kind.group === '' ? ['CREATE'] : ['CREATE', 'UPDATE']),
  };
  const webhook = {
    name: `${kind.resource}.operator.kontiki`,
    clientConfig: { url: `https://operator.invalid/${at}` },
    rules: [rule],
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
  };
  return {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: `${mutates ? 'Mutating' : 'Validating'}WebhookConfiguration`,
    // They are called in the order of their names.
    metadata: { name: `operator-${String(at).padStart(3, '0')}` },
    webhooks: [webhook],
  } as KubeObject;
}
