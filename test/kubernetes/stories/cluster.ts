/**
 * A cluster that scenarios run on: its request methods, its clock, and a cache of its objects that watches keep
 * current.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Connection } from '../connection.ts';

const GROUPS = {
  v1: 'Namespace Node PersistentVolume Pod Service Endpoints ConfigMap Secret ServiceAccount Event ResourceQuota LimitRange PersistentVolumeClaim ReplicationController',
  'apps/v1': 'Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision',
  'batch/v1': 'Job CronJob',
  'policy/v1': 'PodDisruptionBudget',
  'autoscaling/v2': 'HorizontalPodAutoscaler',
  'discovery.k8s.io/v1': 'EndpointSlice',
  'storage.k8s.io/v1': 'StorageClass CSINode CSIDriver VolumeAttachment',
  'scheduling.k8s.io/v1': 'PriorityClass',
  'rbac.authorization.k8s.io/v1': 'ClusterRole',
  'apiextensions.k8s.io/v1': 'CustomResourceDefinition',
  'coordination.k8s.io/v1': 'Lease',
  'stories.example/v1': 'Widget',
};
const WITHOUT_NAMESPACE =
  /^(Namespace|Node|PersistentVolume|\w+Class|CSI\w+|VolumeAttachment|ClusterRole|CustomResourceDefinition)$/;

export const API_VERSIONS: Record<string, string> = Object.fromEntries(
  Object.entries(GROUPS).flatMap(([apiVersion, kinds]) => kinds.split(' ').map((kind) => [kind, apiVersion])),
);

export interface Condition {
  type: string;
  status: string;
  reason?: string;
  lastTransitionTime?: string;
}

/** An object of any kind, with the fields that scenarios read. */
export interface Seen {
  kind: string;
  metadata: KubeObject['metadata'] & { name: string; uid: string };
  spec?: {
    nodeName?: string;
    replicas?: number;
    containers?: { name: string; image: string }[];
    taints?: { key: string; effect: string }[];
  };
  status?: {
    phase?: string;
    podIP?: string;
    startTime?: string;
    conditions?: Condition[];
  } & Partial<Record<'availableReplicas' | 'readyReplicas' | 'numberReady' | 'active' | 'failed', number>>;
  data?: Record<string, string>;
  /** This field and the following ones belong to Events. */
  involvedObject?: { kind: string; name: string; namespace?: string };
  type?: string;
  reason?: string;
  message?: string;
}

export interface Reply {
  code: number;
  /** An object, a list, or a Status. */
  body: Seen & { items?: Seen[] };
}

export interface Place {
  namespace?: string | undefined;
  name?: string | undefined;
  version?: string | undefined;
}

export function pathOf(kind: string, place: Place = {}, subresource?: string): string {
  const { namespace, name, version = API_VERSIONS[kind] } = place;
  const plural = kind === 'Endpoints' ? 'endpoints' : kind.toLowerCase() + (kind.endsWith('s') ? 'es' : 's');
  const scope = namespace && !WITHOUT_NAMESPACE.test(kind) && `namespaces/${namespace}`;
  return [version === 'v1' ? '/api' : '/apis', version, scope, plural, name, subresource].filter(Boolean).join('/');
}

/** A real or virtual clock. */
export interface Time {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
}

export type Listener = (object: Seen, isGone: boolean) => void;

export class Cluster {
  /** The cached objects, keyed by uid, in the order in which they were first seen. */
  readonly objects = new Map<string, Seen>();
  readonly listeners = new Set<Listener>();
  readonly name: string;
  readonly time: Time;
  readonly #connection: Connection;

  constructor(name: string, connection: Connection, time: Time) {
    this.name = name;
    this.time = time;
    this.#connection = connection;
  }

  async send(method: string, path: string, body?: unknown, contentType?: string): Promise<Reply> {
    return (await this.#connection.send(method, path, body, contentType)) as Reply;
  }

  patch(path: string, body: object, type = 'merge'): Promise<Reply> {
    return this.send('PATCH', path, body, `application/${type}-patch+json`);
  }

  /** Starts watching a kind, and resolves once its objects are listed. The watch continues until the program exits. */
  async follow(kind: string): Promise<void> {
    const { code, body } = await this.send('GET', pathOf(kind));
    if (code !== 200) throw new Error(`${this.name} does not list ${kind}: ${body.message}`);
    for (const object of body.items ?? []) this.#see({ ...object, kind }, false);
    void this.#watch(kind, body.metadata.resourceVersion);
  }

  async #watch(kind: string, version: string | undefined): Promise<void> {
    for (; ; await this.time.sleep(200)) {
      const path = `${pathOf(kind)}?watch=1&allowWatchBookmarks=true&resourceVersion=${version}`;
      for await (const line of this.#connection.lines(path)) {
        const { type, object } = JSON.parse(line) as { type: string; object: Seen };
        if (type === 'ERROR') throw new Error(`${this.name} ended the watch of ${kind}: ${object.message}`);
        version = object.metadata.resourceVersion;
        if (type !== 'BOOKMARK') this.#see(object, type === 'DELETED');
      }
    }
  }

  #see(object: Seen, isGone: boolean): void {
    if (isGone) this.objects.delete(object.metadata.uid);
    else this.objects.set(object.metadata.uid, object);
    for (const listener of this.listeners) listener(object, isGone);
  }
}
