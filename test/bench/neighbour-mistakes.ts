/**
 * The kinds of API misuse by one tenant (the noisy neighbour) in `npm run bench -- neighbours`. Misbehavior inside a
 * container is not covered.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ApiCaller, Caller } from '#test/support/api-caller.ts';
import { helmRelease } from '#test/support/helm-release.ts';

export interface Neighbour {
  namespace: string;
  admin: ApiCaller;
  /** The API address and token with which the noisy tenant sends its requests. */
  caller: Caller & { as: { token: string } };
  /** Sends a request as the tenant, and pauses briefly if it is rejected. */
  ask: (method: string, path: string, body?: object) => Promise<void>;
  /** Returns true while the noisy tenant should keep misbehaving. */
  isOn: () => boolean;
  /** The fraction of the usual number of objects to create. */
  scale: number;
}

export interface Mistake {
  what: string;
  /** Setup that is not measured. */
  prepare?: (neighbour: Neighbour) => Promise<unknown>;
  play: (neighbour: Neighbour) => Promise<unknown>;
}

const FULL_NODE = 'full';

const pathOf = ({ namespace }: Neighbour, plural: string, group = '/api/v1'): string =>
  `${group}/namespaces/${namespace}/${plural}`;
const text = (kb: number): string => randomBytes(kb * 768).toString('base64');

/** Runs `clients` concurrent loops of `one`, until the time is over or it has run `most` times. */
function repeat(
  { isOn }: Neighbour,
  { clients, most = Infinity }: { clients: number; most?: number },
  one: (count: number, client: number) => Promise<unknown>,
): Promise<unknown> {
  let count = 0;
  const work = async (client: number): Promise<void> => {
    while (isOn() && count < most) await one(count++, client);
  };
  return Promise.all(Array.from({ length: clients }, (_, client) => work(client)));
}

const makeMaps = (n: Neighbour, most: number, kb: number): Promise<unknown> =>
  repeat(n, { clients: 8, most }, (at) =>
    n.ask('POST', pathOf(n, 'configmaps'), { metadata: { name: `m${at}` }, data: { a: text(kb) } }),
  );
const touch = (n: Neighbour, count: number, map: number): Promise<void> =>
  n.ask('PATCH', `${pathOf(n, 'configmaps')}/m${map}`, { data: { count: String(count) } });
const makeReleases = (n: Neighbour, clients: number, most: number): Promise<unknown> =>
  repeat(n, { clients, most: most * n.scale }, (at) => n.ask('POST', pathOf(n, 'secrets'), helmRelease(at)));
const listReleases = (n: Neighbour, name: string): Promise<unknown> =>
  repeat(n, { clients: 8 }, () => n.ask('GET', `${pathOf(n, 'secrets')}?labelSelector=owner%3Dhelm,name%3D${name}`));
const rest = (n: Neighbour): Promise<unknown> => repeat(n, { clients: 1 }, () => sleep(100));

export const MISTAKES: Record<string, Mistake> = {
  hot: {
    what: '50 clients change a ConfigMap each without a pause',
    prepare: (n) => makeMaps(n, 50, 5),
    play: (n) => repeat(n, { clients: 50 }, (count, client) => touch(n, count, client)),
  },
  lists: {
    what: '50 clients list 2,000 ConfigMaps of 10 KB',
    prepare: (n) => makeMaps(n, 2000 * n.scale, 10),
    play: (n) => repeat(n, { clients: 50 }, () => n.ask('GET', pathOf(n, 'configmaps'))),
  },
  releases: { what: '20 clients store 600 Helm releases of 500 KB', play: (n) => makeReleases(n, 20, 600) },
  'release-lists': {
    what: '8 clients list 300 such releases',
    prepare: (n) => makeReleases(n, 2, 300),
    play: (n) => listReleases(n, 'app'),
  },
  'release-search': {
    what: '8 clients search them for a release that does not exist',
    prepare: (n) => makeReleases(n, 2, 300),
    play: (n) => listReleases(n, 'other'),
  },
  'release-deletion': {
    what: 'their namespace is deleted',
    prepare: (n) => makeReleases(n, 2, 300),
    async play(n) {
      await n.admin.must('DELETE', `/api/v1/namespaces/${n.namespace}`);
      await rest(n);
    },
  },
  replicas: {
    what: 'a Deployment asks for a million Pods that fit nowhere',
    play: (n) => deployOversized(n, 1_000_000).then(() => rest(n)),
  },
  rejected: {
    what: 'a Deployment names a node that rejects its 5 Pods, so they are replaced without end',
    prepare: (n) => n.admin.must('POST', '/api/v1/nodes', { metadata: { name: FULL_NODE } }),
    play: (n) => deployOversized(n, 5, FULL_NODE).then(() => rejectPods(n)),
  },
  webhook: {
    what: "500 clients write while the namespace's own webhook hangs",
    prepare: (n) => makeMaps(n, 500 * n.scale, 1),
    play: (n) =>
      withHangingWebhook(n, { matchLabels: { 'kubernetes.io/metadata.name': n.namespace } }, () => {
        void repeat(n, { clients: 500 * n.scale }, (count, client) => touch(n, count, client));
        return rest(n);
      }),
  },
  'webhook-all': {
    what: "a webhook for all objects of all namespaces hangs; the other tenant's writes must wait for it",
    play: (n) => withHangingWebhook(n, {}, () => rest(n)),
  },
  deaf: {
    what: '100 watches of a changing object are never read',
    prepare: (n) => makeMaps(n, 1, 100),
    play: watchDeaf,
  },
  events: {
    what: '50 clients create Events',
    play: (n) =>
      repeat(n, { clients: 50 }, (at) => {
        const involvedObject = { kind: 'Pod', namespace: n.namespace, name: 'a' };
        const event = {
          metadata: { name: `e${at}` },
          involvedObject,
          reason: 'Failed',
          type: 'Warning',
          message: text(1),
        };
        return n.ask('POST', pathOf(n, 'events'), event);
      }),
  },
};

function deployOversized(n: Neighbour, replicas: number, nodeName?: string): Promise<void> {
  const containers = [{ name: 'c', image: 'x', resources: { requests: { cpu: '500' } } }];
  const template = { metadata: { labels: { a: 'b' } }, spec: { containers, nodeName } };
  const spec = { replicas, selector: { matchLabels: { a: 'b' } }, template };
  return n.ask('POST', pathOf(n, 'deployments', '/apis/apps/v1'), { metadata: { name: 'app' }, spec });
}

/** Simulates the kubelet of a node that has no capacity for the Pods that are bound to it. */
function rejectPods(n: Neighbour): Promise<unknown> {
  const pods = pathOf(n, 'pods');
  const status = { phase: 'Failed', reason: 'OutOfcpu' };
  return repeat(n, { clients: 1 }, async () => {
    const { items } = await n.admin.must<{ items: Pod[] }>('GET', `${pods}?fieldSelector=status.phase%3DPending`);
    await Promise.all(items.map(({ metadata }) => n.ask('PATCH', `${pods}/${metadata.name}/status`, { status })));
    await sleep(20);
  });
}

async function withHangingWebhook(
  n: Neighbour,
  namespaceSelector: object,
  play: () => Promise<unknown>,
): Promise<void> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => void sockets.push(socket.on('error', () => undefined).resume()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const webhook = {
    name: 'hangs.example.com',
    admissionReviewVersions: ['v1'],
    sideEffects: 'None',
    failurePolicy: 'Ignore',
    clientConfig: { url: `https://127.0.0.1:${(server.address() as AddressInfo).port}/` },
    rules: [{ apiGroups: ['*'], apiVersions: ['*'], operations: ['CREATE', 'UPDATE'], resources: ['*'] }],
    namespaceSelector,
  };
  try {
    const path = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations';
    await n.admin.must('POST', path, { metadata: { name: n.namespace }, webhooks: [webhook] });
    await play();
  } finally {
    server.close();
    for (const socket of sockets) socket.destroy();
  }
}

async function watchDeaf(n: Neighbour): Promise<void> {
  const { port, ca, as } = n.caller;
  const head = `GET ${pathOf(n, 'configmaps')}?watch=1 HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer ${as.token}\r\n\r\n`;
  const watches = Array.from({ length: 100 }, () => {
    const socket = connect({ host: '127.0.0.1', port, ca: Buffer.from(ca) }).on('error', () => undefined);
    socket.write(head);
    return socket.pause();
  });
  await repeat(n, { clients: 1 }, (count) => touch(n, count, 0).then(() => sleep(50)));
  for (const socket of watches) socket.destroy();
}
