/**
 * The tenant who does nothing wrong, and nodes that renew their Leases. They ask at fixed times whatever the answers do, in a thread
 * of their own, so that their times do not include the wait for the neighbour's client.
 */
import { once } from 'node:events';
import { isMainThread, type MessagePort, parentPort, Worker, workerData } from 'node:worker_threads';
import { apiCaller, type Called, type Caller } from '#test/support/api-caller.ts';

const PAUSE_MS = 50;
/** Objects take turns, so that one slow answer does not hold up the next. */
const OBJECTS = 40;
const NODE = 'bystander';
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';

interface Setup {
  admin: Caller;
  tenant: Caller;
  namespace: string;
}

export type Seen = Record<'write' | 'read' | 'lease', Pick<Called, 'status' | 'ms'>[]>;

/** Resolves when its objects exist. The result ends it, once all its requests are answered. */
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
  // Each of these opens a connection, which later requests find.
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
