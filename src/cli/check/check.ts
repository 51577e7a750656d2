/**
 * Tests a cluster end to end with real Pods on every node. It uses only what users have: the Kubernetes API, the
 * built-in image, and the node addresses.
 * Read next: node-setup.ts (what runs on a node), node-tests.ts, claim-tests.ts, namespace.ts (the cleanup), probe.js
 * (in the Pods).
 */
import { randomBytes } from 'node:crypto';
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume, StorageClass } from '#src/api/objects/storage.ts';
import type { AdminApiClient } from './api.ts';
import { testStorageClass } from './claim-tests.ts';
import {
  CLUSTER_CHECK_NAMESPACE_PREFIX,
  createClusterCheckNamespace,
  listAbandonedCheckNamespaces,
  PERSISTENT_VOLUMES_PATH,
  removeClusterCheckNamespace,
} from './namespace.ts';
import { CLUSTER_CHECK_NODE_TESTS } from './node-tests.ts';
import {
  type CheckResultsByNode,
  type ClusterCheckReport,
  type ClusterCheckResult,
  countResultsWithOutcome,
  notMeasuredCheckResult,
} from './results.ts';
import { type ClusterCheckRun, runClusterCheckTest, withFreshDeadline } from './run.ts';
import { planNodeTestSetup, startNodeTestSetup, type RunningNodeTestSetup } from './node-setup.ts';

/**
 * The length of the longest sequence of timed steps in `kontiki check`. A claim test has two Pods, each with one step
 * to start its container and one to run its program.
 */
const STEPS_MAX = 4;
/** Extra Pod lifetime beyond the steps' time limits, for steps that started late and for the cleanup. */
const LIFE_SECONDS_MORE = 120;

export interface ClusterCheckOptions {
  /** The time limit for each step, and separately for the cleanup. */
  timeoutSeconds: number;
  /** Aborts the tests. The cleanup still runs. */
  signal: AbortSignal;
}

/**
 * Runs all tests and returns the report.
 * @throws those of `AdminApiClient`, if the cluster rejects the first requests; no objects are left behind in that case.
 */
export async function checkCluster(
  api: AdminApiClient,
  { timeoutSeconds, signal }: ClusterCheckOptions,
): Promise<ClusterCheckReport> {
  const beganMs = performance.now();
  const timeoutMs = timeoutSeconds * 1000;
  const [nodes, classes, volumes, abandoned] = await Promise.all([
    api.list<Node>('/api/v1/nodes'),
    api.list<StorageClass>('/apis/storage.k8s.io/v1/storageclasses'),
    api.list<PersistentVolume>(PERSISTENT_VOLUMES_PATH),
    listAbandonedCheckNamespaces(api),
  ]);
  const run: ClusterCheckRun = {
    api,
    signal,
    namespace: CLUSTER_CHECK_NAMESPACE_PREFIX + randomBytes(4).toString('hex'),
    key: randomBytes(16).toString('hex'),
    timeoutMs,
    deadlineMs: beganMs + timeoutMs,
    lifeSeconds: STEPS_MAX * timeoutSeconds + LIFE_SECONDS_MORE,
  };
  const removals = abandoned.map((name) => removeClusterCheckNamespace(api, name, timeoutMs));
  const tested = testAll(run, { nodes, classes, volumes });
  await Promise.allSettled([tested]);
  const leftovers = (
    await Promise.all([...removals, removeClusterCheckNamespace(api, run.namespace, timeoutMs)])
  ).flat();
  const results = signal.aborted ? {} : await tested;
  return {
    ok:
      countResultsWithOutcome(results, 'passed') > 0 &&
      countResultsWithOutcome(results, 'failed') === 0 &&
      leftovers.length === 0,
    seconds: Math.round((performance.now() - beganMs) / 100) / 10,
    nodes: results,
    leftovers,
  };
}

async function testAll(
  run: ClusterCheckRun,
  cluster: { nodes: Node[]; classes: StorageClass[]; volumes: PersistentVolume[] },
): Promise<CheckResultsByNode> {
  const { nodes, classes, volumes } = cluster;
  await createClusterCheckNamespace(run);
  const sites = nodes.map((node, index) => planNodeTestSetup(run, node, index));
  const starts = sites.map((site) => startNodeTestSetup(run, site));
  const live = Promise.all(starts.map((start) => start.catch(() => undefined)));

  async function testNode(
    start: Promise<RunningNodeTestSetup>,
    index: number,
  ): Promise<Record<string, ClusterCheckResult>> {
    const pods = await runClusterCheckTest(async () => void (await start));
    const others = live.then((all) => [...all.slice(index + 1), ...all.slice(0, index)].flatMap((one) => one ?? []));
    // Most tests send requests to a Pod on another node, so their time limit starts once all Pods have started.
    await live;
    const step = withFreshDeadline(run);
    const tests = Object.entries(CLUSTER_CHECK_NODE_TESTS).map(
      async ([name, test]): Promise<[string, ClusterCheckResult]> => {
        if (pods.outcome !== 'passed') return [name, notMeasuredCheckResult('the node runs no Pods')];
        return [
          name,
          await runClusterCheckTest(
            async () => await test({ run: step, site: await start, others, isAlone: sites.length === 1 }),
          ),
        ];
      },
    );
    return { pods, ...Object.fromEntries(await Promise.all(tests)) };
  }

  const [byNode, byClass] = await Promise.all([
    Promise.all(starts.map(testNode)),
    Promise.all(classes.map((storageClass, index) => testStorageClass(run, { storageClass, index, volumes }, sites))),
  ]);
  return Object.fromEntries(
    sites.map(({ node, index }) => {
      const claims = classes.map(
        ({ metadata }, i) => [`claim/${metadata.name}`, byClass[i]?.[index] as ClusterCheckResult] as const,
      );
      return [node, { ...byNode[index], ...Object.fromEntries(claims) }];
    }),
  );
}
