/**
 * A cache of all objects in a cluster, maintained by one watch per resource. Changes are reported in revision order, so
 * that an invariant sees only states that the cluster really had.
 */
import { NODE_PROBLEMS_ANNOTATION } from '#src/api/node-problems.ts';
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { TestbedClock, TestbedWatchEvent } from '#src/lab/controllers/stage.ts';
import {
  type LabApiConnection,
  type LabObjectList,
  type LabWatchEvent,
  listItemsWithKind,
  readWatchLines,
} from '../api-connection.ts';

/**
 * How long a change waits for changes with earlier revisions. The wait is limited because some revisions belong to no
 * watchable object.
 */
const ORDER_MS = 80;
const RETRY_MS = 40;
export const CRD_KIND = 'CustomResourceDefinition';

interface Resource {
  /** The API path prefix: `/api/v1` or `/apis/GROUP/VERSION`. */
  root: string;
  plural: string;
}

interface Definition {
  spec: { group: string; names: { plural: string }; versions: { name: string; served: boolean; storage: boolean }[] };
}

export class ClusterObjectCache {
  /** The cached objects, keyed by API path. */
  readonly objects = new Map<string, KubeObject>();
  readonly listeners = new Set<(change: TestbedWatchEvent) => void>();
  /** The revision of the last change that was reported. */
  revision = 0;
  readonly #api: LabApiConnection;
  readonly #time: TestbedClock;
  readonly #failed: (error: unknown) => void;
  /** The abort controller for each custom resource's watch, keyed by the name of its CustomResourceDefinition. */
  readonly #custom = new Map<string, AbortController>();
  readonly #closed = new AbortController();
  /** Changes that have not been reported yet, sorted by revision. */
  readonly #waiting: { revision: number; path: string; change: TestbedWatchEvent }[] = [];

  constructor(api: LabApiConnection, time: TestbedClock, failed: (error: unknown) => void) {
    this.#api = api;
    this.#time = time;
    this.#failed = failed;
  }

  /** Discovers all resources and starts watching them. @throws LAB_CLUSTER. */
  async begin(): Promise<void> {
    const { groups } = await this.#api.require<{ groups: { name: string; preferredVersion: { version: string } }[] }>(
      'GET',
      '/apis',
    );
    // Skip events.k8s.io, which serves the same Events as the core group.
    const roots = groups
      .filter(({ name }) => name !== 'events.k8s.io')
      .map(({ name, preferredVersion }) => `/apis/${name}/${preferredVersion.version}`);
    for (const root of ['/api/v1', ...roots]) {
      const { code, body } = await this.#api.send('GET', root);
      // A group such as metrics.k8s.io may be unavailable, and stores nothing.
      if (code !== 200) continue;
      for (const { name: plural, verbs } of (body as { resources: { name: string; verbs: string[] }[] }).resources) {
        if (plural.includes('/') || !verbs.includes('watch')) continue;
        const resource = { root, plural };
        const list = await this.#api.require<LabObjectList>('GET', `${root}/${plural}`);
        for (const object of listItemsWithKind(list))
          this.objects.set(pathOf(resource, object), withoutNodeProblems(object));
        this.revision = Number(list.metadata.resourceVersion);
        this.#follow(resource, list.metadata.resourceVersion, this.#closed.signal);
      }
    }
  }

  close(): void {
    this.#closed.abort();
  }

  #follow(resource: Resource, revision: string, signal: AbortSignal): void {
    this.#watch(resource, revision, signal).catch((error: unknown) => signal.aborted || this.#failed(error));
  }

  async #watch(resource: Resource, from: string, signal: AbortSignal): Promise<void> {
    const collection = `${resource.root}/${resource.plural}`;
    for (let revision = from; !signal.aborted; await this.#time.sleep(RETRY_MS)) {
      const path = `${collection}?watch=true&allowWatchBookmarks=true&resourceVersion=${revision}`;
      const answer = await this.#api.open({ method: 'GET', path, signal });
      for await (const line of readWatchLines(answer)) {
        // Ignore a 404. A custom resource is not served for a moment after it is defined, nor once its definition is
        // being deleted.
        if (answer.statusCode === 404) continue;
        const { type, object } = JSON.parse(line) as LabWatchEvent;
        if (answer.statusCode !== 200 || type === 'ERROR')
          throw new KontikiError('LAB_CLUSTER', `the experiment's watch of ${collection} failed: ${line}`, 'later');
        revision = object.metadata?.resourceVersion ?? revision;
        if (type !== 'BOOKMARK')
          this.#arrived(Number(revision), pathOf(resource, object), { type, object: withoutNodeProblems(object) });
      }
    }
  }

  #arrived(revision: number, path: string, change: TestbedWatchEvent): void {
    const at = this.#waiting.findLastIndex((one) => one.revision < revision) + 1;
    this.#waiting.splice(at, 0, { revision, path, change });
    this.#report(0);
    if (this.revision >= revision) return;
    this.#time
      .sleep(ORDER_MS)
      .then(() => this.#report(revision))
      .catch(this.#failed);
  }

  /** Reports the changes up to this revision, and any later changes that follow without a gap in the revisions. */
  #report(upTo: number): void {
    for (let [next] = this.#waiting; next !== undefined; [next] = this.#waiting) {
      const { revision, path, change } = next;
      if (revision > Math.max(upTo, this.revision + 1)) return;
      this.#waiting.shift();
      this.revision = Math.max(this.revision, revision);
      if (change.type === 'DELETED') this.objects.delete(path);
      else this.objects.set(path, change.object);
      if (change.object.kind === CRD_KIND) this.#defined(change);
      for (const listener of this.listeners) listener(change);
    }
  }

  #defined({ type, object }: TestbedWatchEvent): void {
    const { name = '', resourceVersion = '' } = object.metadata ?? {};
    if (type === 'DELETED') this.#custom.get(name)?.abort();
    if (type !== 'ADDED') return;
    const { group, names, versions } = (object as unknown as Definition).spec;
    const served = versions.filter((one) => one.served);
    const version = served.find(({ storage }) => storage) ?? served[0];
    if (version === undefined) return;
    const ended = new AbortController();
    this.#custom.set(name, ended);
    const resource = { root: `/apis/${group}/${version.name}`, plural: names.plural };
    this.#follow(resource, resourceVersion, AbortSignal.any([ended.signal, this.#closed.signal]));
  }
}

/** A node's problems, such as a slow disk, come and go with the machine's load. They must not make runs differ. */
function withoutNodeProblems(object: KubeObject): KubeObject {
  if (object.kind !== 'Node' || object.metadata?.annotations === undefined) return object;
  const { [NODE_PROBLEMS_ANNOTATION]: _problems, ...annotations } = object.metadata.annotations;
  return { ...object, metadata: { ...object.metadata, annotations } };
}

function pathOf({ root, plural }: Resource, { metadata: { namespace, name = '' } = {} }: KubeObject): string {
  return `${root}${namespace ? `/namespaces/${namespace}` : ''}/${plural}/${encodeURIComponent(name)}`;
}
