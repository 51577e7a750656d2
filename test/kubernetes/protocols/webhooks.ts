/** Compares admission webhooks: the reviews that each server sends, and how it handles the replies. */
import { once } from 'node:events';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { servedAs } from '#test/support/served-as.ts';
import { apply, merge, post, put, remove, type Answer, type Fields, type Json, type Step } from '../requests/case.ts';
import { configMap, inside, workload } from '../requests/objects.ts';
import { playUntil } from '../requests/play.ts';
import type { Server } from '../requests/server.ts';

const CONFIGURATIONS = '/apis/admissionregistration.k8s.io/v1';
const patch = (...operations: Fields[]) => ({
  allowed: true,
  patchType: 'JSONPatch',
  patch: btoa(JSON.stringify(operations)),
});

/** The webhook replies, selected by the object's `reply` annotation: 'mutating NAME' or 'validating NAME'. */
const REPLIES: Record<string, Fields> = {
  denies: { allowed: false },
  'denies with a message': { allowed: false, status: { message: 'no' } },
  'denies with 409': { allowed: false, status: { code: 409, reason: 'Conflict', message: 'no' } },
  'denies with 200': { allowed: false, status: { code: 200, message: 'no' } },
  'denies with causes': {
    allowed: false,
    status: {
      code: 422,
      reason: 'Invalid',
      details: { causes: [{ field: 'data', reason: 'FieldValueInvalid', message: 'no' }] },
    },
  },
  warns: { allowed: true, warnings: ['first', 'second', 'first'] },
  'adds a field': patch({ op: 'add', path: '/data', value: { added: 'yes' } }),
  'adds an unknown field': patch({ op: 'add', path: '/unknown', value: 1 }),
  'adds an invalid label': patch({ op: 'add', path: '/metadata/labels', value: { 'not valid': 'x' } }),
  'adds a value of the wrong type': patch({ op: 'add', path: '/data', value: 1 }),
  'changes the namespace': patch({ op: 'replace', path: '/metadata/namespace', value: 'default' }),
  'removes a missing field': patch({ op: 'remove', path: '/data/missing' }),
  'sends an empty patch': patch(),
  'sends a patch without a type': { ...patch({ op: 'add', path: '/data', value: {} }), patchType: undefined },
  'sends a type without a patch': { allowed: true, patchType: 'JSONPatch' },
  'sends a patch that is no list': { allowed: true, patchType: 'JSONPatch', patch: btoa('{}') },
  'names another request': { allowed: true, uid: 'other' },
};

const MAPS = inside('configmaps');
const asking = (reply: string) => configMap('judged', { annotations: { reply } });
const DEPLOYMENTS = inside('deployments', 'apps/v1');
const STEPS: [string, Step][] = [
  ...['mutating', 'validating'].flatMap((hook) =>
    [...Object.keys(REPLIES), 'fails'].map((reply): [string, Step] => [
      `${hook} ${reply}`,
      post(`${MAPS}?dryRun=All`, asking(`${hook} ${reply}`)),
    ]),
  ),
  ['create', post(`${MAPS}?fieldManager=ann`, asking('mutating adds a field'))],
  ['update', put(`${MAPS}/judged`, asking('none'))],
  ['patch', merge(`${MAPS}/judged?fieldValidation=Strict`, { data: { a: 'b' } })],
  ['patch without a change', merge(`${MAPS}/judged`, {})],
  ['apply', apply(`${MAPS}/judged?fieldManager=bob&force=true`, asking('mutating adds a field'))],
  ['delete', remove(`${MAPS}/judged`, { propagationPolicy: 'Background' })],
  ['apply that creates', apply(`${MAPS}/judged?fieldManager=bob`, asking('none'))],
  ['delete of a collection', remove(`${MAPS}?fieldSelector=metadata.name=judged`, undefined, { only: ['kind'] })],
  ['create with defaults', post(DEPLOYMENTS, workload('Deployment', 'judged'))],
  ['scale', merge(`${DEPLOYMENTS}/judged/scale?dryRun=All`, { spec: { replicas: 1 } })],
];

/**
 * Waits for the watch cache. Kubernetes first tries a write against the cached object, and a stale one would cause an
 * extra review.
 */
async function awaitWatchCache(play: (step: Step) => Promise<Answer>): Promise<void> {
  const { status, body } = await play({ request: `GET ${MAPS}/judged` });
  const until = status === 200 ? `"items":.*"resourceVersion":"${body.metadata.resourceVersion}"` : '"items":\\[\\]';
  await play({ request: `GET ${MAPS}?resourceVersion=0&fieldSelector=metadata.name=judged`, until });
}

/** Returns the response to each step, plus a second entry with the reviews that the webhooks received. */
export async function playWebhooks(to: Server, namespace: string): Promise<Map<string, Answer>> {
  const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
  let reviews: Json[] = [];
  const server = https.createServer({ cert: certificatePem, key: privateKeyPem }, (request, response) => {
    void json(request).then(({ apiVersion, kind, request: review }: Json) => {
      const hook = request.url?.slice(1).split('?')[0] ?? '';
      // Drop userInfo, because the two servers' administrators have different names.
      reviews.push({ hook, ...review, userInfo: undefined });
      const reply: string = review.object?.metadata.annotations?.reply ?? '';
      const own = reply.startsWith(hook) ? reply.slice(hook.length + 1) : '';
      response.writeHead(own === 'fails' ? 500 : 200, { 'content-type': 'application/json' });
      response.end(
        JSON.stringify({ apiVersion, kind, response: { uid: review.uid, ...(REPLIES[own] ?? { allowed: true }) } }),
      );
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const play = (step: Step) => playUntil(to, step, { namespace, answers: [] });
  const pathOf = (hook: string) => `${CONFIGURATIONS}/${hook}webhookconfigurations`;
  const answers = new Map<string, Answer>();
  try {
    for (const hook of ['mutating', 'validating']) {
      const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/${hook}`;
      const webhook = {
        name: `${hook}.example.com`,
        clientConfig: { url, caBundle: btoa(authorityPem) },
        rules: [
          {
            apiGroups: ['', 'apps'],
            apiVersions: ['v1'],
            operations: ['*'],
            resources: ['configmaps', 'deployments', 'deployments/scale'],
          },
        ],
        namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': namespace } },
        matchConditions: [{ name: 'no-controllers', expression: "!request.userInfo.username.startsWith('system:')" }],
        sideEffects: 'None',
        admissionReviewVersions: ['v1'],
      };
      await play(post(pathOf(hook), { metadata: { name: namespace }, webhooks: [webhook] }));
      await play(post(`${MAPS}?dryRun=All`, asking(`${hook} denies`), { until: 'denied the request' }));
    }
    for (const [name, step] of STEPS) {
      await awaitWatchCache(play);
      reviews = [];
      const answer = await play(step);
      // Other cases compare list and scale responses; here only their reviews are compared.
      const body = step.only || name === 'scale' ? answer.body.kind : answer.body;
      // A write that races with the controller is retried, so only the last admission reviews are compared.
      if (name === 'scale') reviews = reviews.slice(-2);
      answers.set(`webhook: ${name}`, { ...answer, body });
      answers.set(`webhook: ${name}: reviews`, {
        status: 200,
        headers: {},
        body: { warned: answer.headers['warning'], reviews },
      });
    }
  } finally {
    for (const hook of ['mutating', 'validating']) await play(remove(`${pathOf(hook)}/${namespace}`));
    server.close();
    server.closeAllConnections();
  }
  return answers;
}
