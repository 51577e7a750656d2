/** A throw-away cluster inside this process: an in-memory control plane and simulated nodes. */
import { appendFileSync } from 'node:fs';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ServerCache } from '#src/client/cache.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { createFieldDescriptionLookup } from '#src/host/explain-texts.ts';
import { readManifests } from '#src/host/manifests.ts';
import { reportOutdatedNode } from '#src/host/node-fixes.ts';
import { FakeNodes, type ObservedObject, type ObservedObjectListener } from '#src/lab/story/pretended-nodes.ts';
import { startMemoryCluster } from '#src/node/memory-cluster/memory-cluster.ts';
import type { TestClusterOptions } from './options.ts';
import { connectToTestCluster, type StartedTestCluster } from './started-cluster.ts';

export async function startInMemoryTestCluster({
  controllers,
  nodes,
  log: file,
}: TestClusterOptions): Promise<StartedTestCluster> {
  const clock = createClock();
  // Without a log file, only warnings are logged to stderr, whose last lines are used in the message about a crash.
  const log = createLog(file === undefined ? { level: 'warn' } : { write: (line) => appendFileSync(file, line) });
  reportOutdatedNode(log);
  const { port, admin, cache } = await startMemoryCluster({
    ports: { clock, log, random: createRandom(), crypto: createCrypto(), http: createHttp() },
    controllers,
    hasNodes: nodes > 0,
    commit: findProgramCommit(),
    manifests: readManifests,
    describe: createFieldDescriptionLookup(),
  });
  const cluster = connectToTestCluster(port, admin, clock);
  if (nodes > 0) await pretendNodes(cluster.api, { count: nodes, cache, log });
  return cluster;
}

async function pretendNodes(
  api: StartedTestCluster['api'],
  { count, cache, log }: { count: number; cache: ServerCache; log: Log },
): Promise<void> {
  const objects = new Map<string, ObservedObject>();
  const listeners = new Set<ObservedObjectListener<ObservedObject>>();
  const pods = cache.whole<Pod>(PODS);
  pods.onChange((type, changed) => {
    const pod = { ...changed, kind: 'Pod' } as ObservedObject;
    if (type === 'DELETED') objects.delete(pod.metadata.uid);
    else objects.set(pod.metadata.uid, pod);
    for (const listener of listeners) listener(pod, type === 'DELETED');
  });
  pods.start();
  const nodes = new FakeNodes({ ...api, objects, listeners }, (error) =>
    log.warn('failed to update the status of a simulated node', { error: errorMessageOf(error) }),
  );
  for (const name of await nodes.addNumbered(count)) {
    const addresses = [
      { type: 'InternalIP', address: nodes.addressOf(name) },
      { type: 'Hostname', address: name },
    ];
    await api.send('PATCH', `/api/v1/nodes/${name}/status`, { status: { addresses } }, 'application/merge-patch+json');
    // Remove the taint that admission adds to a new Node, because the controller that normally removes it may be
    // disabled.
    await api.send('PATCH', `/api/v1/nodes/${name}`, { spec: { taints: null } }, 'application/merge-patch+json');
  }
}
