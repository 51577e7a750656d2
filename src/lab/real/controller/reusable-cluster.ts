/**
 * The one-node cluster of a controller experiment. Starting a cluster takes seconds, so it is emptied between runs, and
 * replaced only if emptying does not restore its initial state.
 */
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ControllerExperiment } from '#src/lab/controllers/experiment.ts';
import type { TestbedClock } from '#src/lab/controllers/stage.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { LocalLabCluster } from '../nodes/local-cluster.ts';
import { requireEngineForImages } from '../missing-engine.ts';
import { ClusterObjectCache, CRD_KIND } from './all-objects.ts';
import { LabApiConnection } from '../api-connection.ts';
import type { InitialClusterState } from '#src/lab/controllers/first-states.ts';
import type { LoadCompensatedClock } from './stage-time.ts';

export const LAB_NODE_NAME = 'n1';
const AUTOMANAGED = 'kube-aggregator.kubernetes.io/automanaged';
const MERGE = 'application/merge-patch+json';
/** A new cluster has all its default objects when nothing has changed for this long. */
const FIRST_QUIET_MS = 500;
/** The time that the cluster's controllers are given to react to a deletion. */
const REACTION_MS = 80;
const EMPTYING_MS_MAX = 20_000;
/**
 * The cluster's timing settings, which are deliberately slow. A single node needs few Raft heartbeats, and on a busy
 * machine each heartbeat pauses the experiment's clock. Simulated nodes renew their Leases by that clock.
 */
const TIMES = {
  heartbeatMs: 500,
  electionMinMs: 1500,
  electionMaxMs: 2000,
  leaderWaitMs: 60_000,
  leaseRenewMs: 60_000,
  nodeGraceMs: 3_600_000,
};

export interface LabClusterSetup {
  experiment: ControllerExperiment;
  data: string;
  port: number;
  time: LoadCompensatedClock;
  signal: AbortSignal;
  note: (text: string) => void;
  /** Called with the error when the cluster can no longer be watched. */
  failed: (error: unknown) => void;
}

export interface LabClusterConnection {
  admin: LabApiConnection;
  /** A connection without a client certificate, for requests that carry a token. */
  anonymous: LabApiConnection;
  all: ClusterObjectCache;
  /** The address at which a Pod reaches this machine. */
  nodeAddress: string;
  first: InitialClusterState;
}

export class ReusableLabCluster {
  readonly #setup: LabClusterSetup;
  readonly #time: TestbedClock;
  #local: LocalLabCluster | undefined;
  #pid: number | undefined;
  #connected: LabClusterConnection | undefined;
  /** The objects of the new cluster, by path. */
  #first = new Map<string, string>();

  constructor(setup: LabClusterSetup) {
    this.#setup = setup;
    this.#time = setup.time.until(setup.signal);
  }

  /**
   * Resolves with a cluster that contains nothing from earlier runs except the CustomResourceDefinitions of `setup`.
   * @throws LAB_CLUSTER, LAB_COMMAND.
   */
  async clean(): Promise<LabClusterConnection> {
    if (this.#connected !== undefined) {
      const obstacle = await this.#empty(this.#connected);
      if (obstacle === undefined) return this.#connected;
      this.#setup.note(`a new cluster starts, since the last run ${obstacle}`);
    }
    await this.close();
    this.#setup.signal.throwIfAborted();
    return await this.#start();
  }

  /** Stops the node and its containers, even in the middle of a start. */
  async close(): Promise<void> {
    this.#connected?.all.close();
    this.#connected?.admin.close();
    this.#connected?.anonymous.close();
    this.#connected = undefined;
    if (this.#pid !== undefined) this.#setup.time.pids.delete(this.#pid);
    await this.#local?.abandon();
  }

  async #start(): Promise<LabClusterConnection> {
    const { experiment, data, time, failed } = this.#setup;
    const isPretended = experiment.pods === 'pretended';
    const needsImages = !isPretended || experiment.variants.some(({ controller }) => controller.type === 'deployment');
    const isController = ({ metadata }: KubeObject): boolean =>
      experiment.variants.some(
        ({ controller }) => controller.type === 'deployment' && controller.name === metadata?.name,
      );
    if (needsImages)
      await requireEngineForImages(isPretended ? experiment.setup.filter(isController) : experiment.setup);
    const local = (this.#local = new LocalLabCluster(data, { settings: {}, rules: undefined }));
    await local.up({
      nodes: 1,
      port: this.#setup.port,
      config: { runtime: needsImages ? 'auto' : 'process', telemetry: false, times: TIMES },
    });
    this.#pid = runningNodePid(local.layout, LAB_NODE_NAME);
    if (this.#pid === undefined)
      throw new KontikiError('LAB_CLUSTER', "the experiment's node ended after its start", 'later');
    time.pids.add(this.#pid);
    const port = local.shape.sharedPort;
    const credentials = readAdminCredentials(local.layout);
    const admin = new LabApiConnection(port, credentials);
    const anonymous = new LabApiConnection(port, { authorityPem: credentials.authorityPem });
    const all = new ClusterObjectCache(admin, this.#time, failed);
    const first: InitialClusterState = { objects: [], authorityPem: credentials.authorityPem };
    const connected = (this.#connected = { admin, anonymous, all, first, nodeAddress: '' });
    // Use a taint to keep Pods off the real node, because DaemonSets ignore `unschedulable`.
    const spec = isPretended ? { taints: [{ key: 'kontiki.io/pretended-pods', effect: 'NoSchedule' }] } : {};
    type Node = { status: { addresses: { type: string; address: string }[] } };
    const { status } = await admin.require<Node>('PATCH', `/api/v1/nodes/${LAB_NODE_NAME}`, { spec }, MERGE);
    connected.nodeAddress = status.addresses.find(({ type }) => type === 'InternalIP')?.address ?? '127.0.0.1';
    await all.begin();
    for (let revision = 0; revision !== all.revision; await this.#time.sleep(FIRST_QUIET_MS)) ({ revision } = all);
    const lasting = [...all.objects].filter(([, { kind }]) => kind !== 'Event');
    this.#first = new Map(lasting.map(([path, object]) => [path, comparableObjectContent(object)]));
    first.objects = lasting.map(([, object]) => object);
    return connected;
  }

  /**
   * Deletes the objects of the last run. Resolves with the reason why the initial state could not be restored, or
   * undefined on success.
   */
  async #empty({ admin, all }: LabClusterConnection): Promise<string | undefined> {
    const time = this.#time;
    for (const endMs = time.nowMs() + EMPTYING_MS_MAX; ;) {
      await time.sleep(REACTION_MS);
      const left = [...all.objects].filter(([path, object]) => !this.#stays(path, object));
      if (left.length === 0) break;
      if (time.nowMs() > endMs) return `left ${left[0]?.[0]}, which cannot be deleted`;
      // Delete webhooks first: those of a stopped controller would block the other deletions.
      const webhooks = left.filter(([, { apiVersion }]) => apiVersion?.startsWith('admissionregistration.'));
      await Promise.all((webhooks.length > 0 ? webhooks : left).map(([path, object]) => remove(admin, path, object)));
    }
    const [changed] =
      [...this.#first].find(([path, content]) => comparableObjectContent(all.objects.get(path) ?? {}) !== content) ??
      [];
    return changed && `changed ${changed}`;
  }

  #stays(path: string, { kind, metadata }: KubeObject): boolean {
    if (kind === 'Event' || this.#first.has(path)) return true;
    // The cluster itself maintains an APIService for each version that a CustomResourceDefinition serves.
    if (kind === 'APIService' && metadata?.labels?.[AUTOMANAGED] !== undefined) return true;
    const isOfSetup = this.#setup.experiment.setup.some((one) => one.metadata?.name === metadata?.name);
    return kind === CRD_KIND && isOfSetup && metadata?.generation === 1 && metadata.deletionTimestamp === undefined;
  }
}

/** Force-deletes an object. The responses are ignored, because the next cleanup pass retries whatever remains. */
async function remove(admin: LabApiConnection, path: string, { kind, metadata }: KubeObject): Promise<void> {
  await admin.send('DELETE', path, { gracePeriodSeconds: 0, propagationPolicy: 'Background' });
  // Keep the finalizer of a CustomResourceDefinition. It deletes the custom resources, which would otherwise reappear
  // when the definition is recreated.
  if (metadata?.finalizers?.length && kind !== CRD_KIND)
    await admin.send('PATCH', path, { metadata: { finalizers: null } }, MERGE);
}

/**
 * Serializes the parts of an object that a run may have changed. Statuses and Lease contents are excluded, because the
 * cluster updates them by itself.
 */
export function comparableObjectContent({ metadata, ...rest }: KubeObject): string {
  const { labels, annotations, finalizers, deletionTimestamp } = metadata ?? {};
  const own = rest.kind === 'Lease' ? {} : { ...rest, status: undefined };
  return JSON.stringify([labels, annotations, finalizers, deletionTimestamp, own]);
}
