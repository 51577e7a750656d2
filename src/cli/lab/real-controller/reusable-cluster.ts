/**
 * The one-node cluster of an experiment on a controller. A start takes seconds, so the cluster is emptied between runs. It is
 * replaced only when that does not bring back its first state.
 */
import type { KubeObject } from '#src/api/object.ts';
import { Fault } from '#src/base/fault.ts';
import type { ControllerExperiment } from '#src/lab/controllers/experiment.ts';
import type { Time } from '#src/lab/controllers/stage.ts';
import { readCredentials } from '../../local/admin.ts';
import { runningPid } from '../../local/processes.ts';
import { LocalCluster } from '../local-cluster.ts';
import { AllObjects, DEFINITION } from './all-objects.ts';
import { ApiConnection } from './api-connection.ts';
import type { FirstState } from './first-states.ts';
import type { StageTime } from './stage-time.ts';

export const NODE = 'n1';
const AUTOMANAGED = 'kube-aggregator.kubernetes.io/automanaged';
const MERGE = 'application/merge-patch+json';
/** A new cluster has all its default objects when nothing has changed for this long. */
const FIRST_QUIET_MS = 500;
/** The cluster's controllers have reacted to a deletion after this long. */
const REACTION_MS = 80;
const EMPTYING_MS_MAX = 20_000;
/**
 * A lone node needs few heartbeats, and each one stops the experiment's time on a busy machine. Pretended nodes renew their Leases
 * in that time.
 */
const TIMES = {
  heartbeatMs: 500,
  electionMinMs: 1500,
  electionMaxMs: 2000,
  leaderWaitMs: 60_000,
  leaseRenewMs: 60_000,
  nodeGraceMs: 3_600_000,
};

export interface ClusterSetup {
  experiment: ControllerExperiment;
  data: string;
  port: number;
  time: StageTime;
  signal: AbortSignal;
  note: (text: string) => void;
  /** Gets the error when the cluster can no longer be watched. */
  failed: (error: unknown) => void;
}

export interface Connected {
  admin: ApiConnection;
  /** For requests with a token. */
  anonymous: ApiConnection;
  all: AllObjects;
  /** Where a Pod reaches this machine. */
  nodeAddress: string;
  first: FirstState;
}

export class ReusableCluster {
  readonly #setup: ClusterSetup;
  readonly #time: Time;
  #local: LocalCluster | undefined;
  #pid: number | undefined;
  #connected: Connected | undefined;
  /** The objects of the new cluster, by path. */
  #first = new Map<string, string>();

  constructor(setup: ClusterSetup) {
    this.#setup = setup;
    this.#time = setup.time.until(setup.signal);
  }

  /** Resolves with a cluster that has nothing of earlier runs but the definitions of `setup`. Faults: LAB_CLUSTER, LAB_COMMAND. */
  async clean(): Promise<Connected> {
    if (this.#connected !== undefined) {
      const obstacle = await this.#empty(this.#connected);
      if (obstacle === undefined) return this.#connected;
      this.#setup.note(`a new cluster starts, since the last run ${obstacle}`);
    }
    await this.close();
    this.#setup.signal.throwIfAborted();
    return await this.#start();
  }

  /** Ends the node and its containers, also in the middle of a start. */
  async close(): Promise<void> {
    this.#connected?.all.close();
    this.#connected?.admin.close();
    this.#connected?.anonymous.close();
    this.#connected = undefined;
    if (this.#pid !== undefined) this.#setup.time.pids.delete(this.#pid);
    await this.#local?.abandon();
  }

  async #start(): Promise<Connected> {
    const { experiment, data, time, failed } = this.#setup;
    const isPretended = experiment.pods === 'pretended';
    const needsImages = !isPretended || experiment.variants.some(({ controller }) => controller.type === 'deployment');
    const local = (this.#local = new LocalCluster(data, { settings: {}, rules: undefined }));
    await local.up({
      nodes: 1,
      port: this.#setup.port,
      config: { runtime: needsImages ? 'auto' : 'process', telemetry: false, times: TIMES },
    });
    this.#pid = runningPid(local.layout, NODE);
    if (this.#pid === undefined) throw new Fault('LAB_CLUSTER', "the experiment's node ended after its start", 'later');
    time.pids.add(this.#pid);
    const port = local.shape.sharedPort;
    const credentials = readCredentials(local.layout);
    const admin = new ApiConnection(port, credentials);
    const anonymous = new ApiConnection(port, { authorityPem: credentials.authorityPem });
    const all = new AllObjects(admin, this.#time, failed);
    const first: FirstState = { objects: [], authorityPem: credentials.authorityPem };
    const connected = (this.#connected = { admin, anonymous, all, first, nodeAddress: '' });
    // The taint keeps DaemonSets away, which ignore `unschedulable`.
    const spec = isPretended ? { taints: [{ key: 'kontiki.io/pretended-pods', effect: 'NoSchedule' }] } : {};
    type Node = { status: { addresses: { type: string; address: string }[] } };
    const { status } = await admin.require<Node>('PATCH', `/api/v1/nodes/${NODE}`, { spec }, MERGE);
    connected.nodeAddress = status.addresses.find(({ type }) => type === 'InternalIP')?.address ?? '127.0.0.1';
    await all.begin();
    for (let revision = 0; revision !== all.revision; await this.#time.sleep(FIRST_QUIET_MS)) ({ revision } = all);
    const lasting = [...all.objects].filter(([, { kind }]) => kind !== 'Event');
    this.#first = new Map(lasting.map(([path, object]) => [path, contentOf(object)]));
    first.objects = lasting.map(([, object]) => object);
    return connected;
  }

  /** Resolves with what keeps the cluster from being as at first, if anything does. */
  async #empty({ admin, all }: Connected): Promise<string | undefined> {
    const time = this.#time;
    for (const endMs = time.nowMs() + EMPTYING_MS_MAX; ;) {
      await time.sleep(REACTION_MS);
      const left = [...all.objects].filter(([path, object]) => !this.#stays(path, object));
      if (left.length === 0) break;
      if (time.nowMs() > endMs) return `left ${left[0]?.[0]}, which cannot be deleted`;
      // Webhooks of a controller that is gone would refuse the other deletions.
      const webhooks = left.filter(([, { apiVersion }]) => apiVersion?.startsWith('admissionregistration.'));
      await Promise.all((webhooks.length > 0 ? webhooks : left).map(([path, object]) => remove(admin, path, object)));
    }
    const [changed] =
      [...this.#first].find(([path, content]) => contentOf(all.objects.get(path) ?? {}) !== content) ?? [];
    return changed && `changed ${changed}`;
  }

  #stays(path: string, { kind, metadata }: KubeObject): boolean {
    if (kind === 'Event' || this.#first.has(path)) return true;
    // The cluster keeps one for each version that a definition serves.
    if (kind === 'APIService' && metadata?.labels?.[AUTOMANAGED] !== undefined) return true;
    const isOfSetup = this.#setup.experiment.setup.some((one) => one.metadata?.name === metadata?.name);
    return kind === DEFINITION && isOfSetup && metadata?.generation === 1 && metadata.deletionTimestamp === undefined;
  }
}

/** The answers do not matter: what is not gone is left for the next round. */
async function remove(admin: ApiConnection, path: string, { kind, metadata }: KubeObject): Promise<void> {
  await admin.send('DELETE', path, { gracePeriodSeconds: 0, propagationPolicy: 'Background' });
  // The finalizer of a definition removes its objects, which would otherwise come back with it.
  if (metadata?.finalizers?.length && kind !== DEFINITION)
    await admin.send('PATCH', path, { metadata: { finalizers: null } }, MERGE);
}

/** What a run may have changed of an object. The cluster renews statuses and Leases by itself. */
export function contentOf({ metadata, ...rest }: KubeObject): string {
  const { labels, annotations, finalizers, deletionTimestamp } = metadata ?? {};
  const own = rest.kind === 'Lease' ? {} : { ...rest, status: undefined };
  return JSON.stringify([labels, annotations, finalizers, deletionTimestamp, own]);
}
