/**
 * Simulates a well-behaved tenant, and nodes that renew their Leases. They send requests at fixed times regardless of
 * the responses. They run in their own thread, so that their latencies do not include waiting for the noisy neighbour's
 * client.
 */
import { once } from 'node:events';
import { isMainThread, type MessagePort, parentPort, Worker, workerData } from 'node:worker_threads';
import { apiCaller, type Called, type Caller } from '#test/support/api-caller.ts';

const PAUSE_MS = 50;
/** The number of objects that requests rotate through, so that one slow response does not delay the next request. */
const OBJECTS = 40;
const NODE = 'bystander';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';

interface Setup {
  admin: Caller;
  tenant: Caller;
  namespace: string;
}

export type Seen = Record<'write' | 'read' | 'lease', Pick<Called, 'status' | 'ms'>[]>;

/**
 * Starts the bystander and resolves once its objects exist. The returned function stops it after all its requests have
 * completed.
 */
export async function startBystander(setup: Setup): Promise<() => Promise<Seen>> {
  const worker = new Worker(import.meta.filename, { workerData: setup });
  worker.unref();
  await once(worker, 'message');
  return async () => {
    worker.postMessage('end');
    const [seen] = (await once(worker, 'message')) as [Seen];
    await worker.terminate();
    return seen;
  };
}

async function standBy(setup: Setup, parent: MessagePort): Promise<void> {
  const tenant = apiCaller(setup.tenant);
  const maps = `/api/v1/namespaces/${setup.namespace}/configmaps`;
  const nodes = Array.from({ length: OBJECTS }, (_, at) => {
    const groups = ['system:nodes', 'system:authenticated'];
    const headers = { 'impersonate-user': `system:node:${NODE}-${at}`, 'impersonate-group': groups };
    return apiCaller({ ...setup.admin, headers });
  });
  // Each of these requests opens a connection that later requests reuse.
  await Promise.all(
    nodes.map(async (node, at) => {
      await tenant.must('POST', maps, { metadata: { name: `small-${at}` } });
      await node.must('POST', LEASES, { metadata: { name: `${NODE}-${at}` }, spec: { holderIdentity: NODE } });
    }),
  );
  const asked: Record<keyof Seen, Promise<Called>[]> = { write: [], read: [], lease: [] };
  const timer = setInterval(() => {
    const at = asked.write.length % OBJECTS;
    const now = new Date().toISOString();
    asked.write.push(tenant.call('PATCH', `${maps}/small-${at}`, { data: { now } }));
    asked.read.push(tenant.call('GET', `${maps}/small-0`));
    asked.lease.push(
      nodes[at]!.call('PATCH', `${LEASES}/${NODE}-${at}`, { spec: { renewTime: now.replace('Z', '000Z') } }),
    );
  }, PAUSE_MS);
  parent.postMessage('ready');
  await once(parent, 'message');
  clearInterval(timer);
  const [write, read, lease] = await Promise.all([asked.write, asked.read, asked.lease].map((all) => Promise.all(all)));
  parent.postMessage({ write, read, lease });
}

if (!isMainThread && parentPort !== null) await standBy(workerData as Setup, parentPort);
