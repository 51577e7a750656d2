/**
 * A Deployment under faults: it is scaled up and down through the API, and its Pods are scheduled and started on
 * simulated container engines. Three guarantees are checked: a running container whose Pod exists is never removed, a
 * deleted Pod gets a final phase, and once all faults are healed, the store and the engines hold exactly the requested
 * Pods.
 */
import { SimApiClient } from './api-client.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { SimCluster } from './cluster.ts';
import { newestStoreView } from './node.ts';

const deploymentsPath = '/apis/apps/v1/namespaces/default/deployments';
const deploymentKey = '/registry/apps/deployments/default/web';
const podsRange = { from: '/registry/core/pods/default/', to: '/registry/core/pods/default0' };
const mergePatch = 'application/merge-patch+json';
const scaleEveryMs = 800;
const replicasMax = 6;
const retryMs = 100;
/**
 * An init container that runs longer than the time between two scaling changes, so that some Pods are deleted before
 * their main container has started.
 */
const initContainer = { name: 'prepare', image: 'kontiki/prepare' };
const initMs = 1.5 * scaleEveryMs;

interface PodObject {
  metadata: { uid: string; name: string; deletionTimestamp?: string };
  spec: { nodeName?: string };
  status?: { phase?: string; conditions?: { type: string; status: string }[] };
}

export interface PodsWorkload {
  start(): void;
  /** Stops scaling. The last replica count is still retried until it is accepted. */
  stop(): void;
  /** Returns true if the requested number of Pods is ready, and no other container runs. */
  isConverged(): boolean;
  describe(): string;
}

export function createPodsWorkload(cluster: SimCluster): PodsWorkload {
  const { world } = cluster;
  /**
   * The client is created lazily, because the administrator's credentials do not exist until the cluster has started.
   */
  let client: SimApiClient | undefined;
  const view = createView(cluster);
  const checkRemovals = removalCheck(cluster, view);
  let running = false;
  let replicas = 3;
  let agreed = false;
  let scaling: Promise<void> = Promise.resolve();
  /** The number of unanswered requests. Each may still take effect once, even after later requests. */
  let unanswered = 0;

  function operator(): SimApiClient {
    client ??= new SimApiClient(cluster, 'operator');
    return client;
  }

  async function create(): Promise<void> {
    const { status } = await operator().send('POST', deploymentsPath, deployment(replicas));
    if (status === 201 || status === 409) change();
    else world.after(retryMs, () => void create());
  }

  function change(): void {
    world.after(scaleEveryMs, () => {
      if (!running) return;
      replicas = 1 + operator().prng.below(replicasMax);
      scaling = scale().then(change);
    });
  }

  async function scale(): Promise<boolean> {
    const body = { spec: { replicas } };
    const { status, outcome } = await operator().send('PATCH', `${deploymentsPath}/web`, body, mergePatch);
    if (outcome === 'unknown') unanswered += 1;
    return status === 200;
  }

  async function insist(): Promise<void> {
    agreed = await scale();
    if (!agreed) world.after(retryMs, () => void insist());
  }

  return {
    start() {
      running = true;
      for (const { engine } of [...cluster.nodes, ...cluster.agents])
        engine.programs.set(initContainer.image, { runMs: initMs });
      cluster.checks.push(checkRemovals, finalPhaseCheck(cluster));
      void create();
    },
    stop() {
      running = false;
      void scaling.then(insist);
    },
    isConverged() {
      if (!agreed) return false;
      if (unanswered > 0 && view.replicas() !== replicas) {
        unanswered -= 1;
        agreed = false;
        void insist();
        return false;
      }
      const pods = view.pods();
      const running_ = runningPods(cluster);
      return (
        pods.length === replicas &&
        pods.every(isReady) &&
        running_.length === replicas &&
        pods.every(({ metadata }) => running_.includes(metadata.uid))
      );
    },
    describe() {
      const pods = view.pods().map(({ metadata, status }) => `${metadata.name} ${status?.phase}`);
      return `${replicas} wished for (${agreed ? 'taken' : 'not taken'}); Pods: ${pods.join(', ')}; containers running: ${runningPods(cluster).length}`;
    },
  };
}

const parse = (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes));

function deployment(replicas: number): unknown {
  const labels = { app: 'web' };
  const container = { name: 'web', image: 'kontiki/demo', ports: [{ containerPort: 8080 }] };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web' },
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { initContainers: [initContainer], containers: [container] } },
    },
  };
}

/** A view of the newest state that any node has. */
interface View {
  pods(): PodObject[];
  replicas(): number | undefined;
}

function createView({ nodes }: SimCluster): View {
  const newest = (): StoreView | undefined => newestStoreView(nodes);
  return {
    pods() {
      const items = newest()?.range({ ...podsRange, ...UNLIMITED_RANGE_READ }).items ?? [];
      return items.map(({ value }) => parse(value.bytes) as PodObject);
    },
    replicas() {
      const stored = newest()?.get(deploymentKey);
      return stored && (parse(stored.bytes) as { spec: { replicas: number } }).spec.replicas;
    },
  };
}

/**
 * Returns the check that no running container of an existing Pod was removed. It reads the newest state of any node,
 * because other nodes may not know yet that a Pod was removed.
 */
function removalCheck(cluster: SimCluster, view: View): () => void {
  const seen = new Map<string, number>();
  return () => {
    for (const { name, engine } of [...cluster.nodes, ...cluster.agents]) {
      const before = seen.get(name) ?? 0;
      if (engine.removedRunning.length === before) continue;
      seen.set(name, engine.removedRunning.length);
      for (const uid of engine.removedRunning.slice(before)) {
        const pod = view.pods().find(({ metadata }) => metadata.uid === uid);
        if (!pod || pod.metadata.deletionTimestamp !== undefined) continue;
        const message = `${name} removed a running container of Pod ${pod.metadata.name}, which exists`;
        cluster.report({ kind: 'removed', message });
      }
    }
  };
}

/**
 * Returns the check that a deleted Pod has a final phase when its node removes it. Otherwise a Pod with a finalizer
 * would stay in its old phase, and its Job would wait forever.
 */
function finalPhaseCheck(cluster: SimCluster): () => void {
  let revision = 0;
  let keys = new Set<string>();
  return () => {
    const view = newestStoreView(cluster.nodes);
    if (view === undefined || view.revision <= revision) return;
    const present = new Set(view.range({ ...podsRange, ...UNLIMITED_RANGE_READ }).items.map(({ key }) => key));
    for (const key of revision < view.compactedRevision ? [] : keys.difference(present)) {
      let last = view.getAt(key, revision);
      for (let at = revision + 1; at < view.revision; at += 1) last = view.getAt(key, at) ?? last;
      const pod = last && (parse(last.bytes) as PodObject);
      // A Pod without a node is removed at once.
      if (pod?.metadata.deletionTimestamp === undefined || !pod.spec.nodeName || isPodTerminal(pod)) continue;
      const message = `the deleted Pod ${pod.metadata.name} left ${pod.spec.nodeName} in the phase ${pod.status?.phase}`;
      cluster.report({ kind: 'removed', message });
    }
    keys = present;
    revision = view.revision;
  };
}

const isReady = ({ metadata, status }: PodObject): boolean =>
  metadata.deletionTimestamp === undefined &&
  status?.conditions?.some(({ type, status: is }) => type === 'Ready' && is === 'True') === true;

/** Returns the Pod uid of each running container. */
function runningPods(cluster: SimCluster): string[] {
  return [...cluster.nodes, ...cluster.agents].flatMap(({ engine }) =>
    [...engine.containers.values()].filter(({ state }) => state.state === 'running').map(({ state }) => state.podUid),
  );
}
