/**
 * A client that caches what an agent has read, so that its Pods keep running and restarting while no server is
 * reachable. Lists, with the changes from watches, are also saved to disk for the next process start. Secrets are
 * cached in memory only. Cached data is never treated as authoritative: the kubelet removes no container before a
 * server has responded (kubelet/pod-sync.ts).
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { isWithoutServer, type Client, type ListOptions, type ObjectWatch, type WatchEvent } from '../client.ts';
import { objectCacheKey } from '../object-copy.ts';

/** Changes within this interval are saved to disk together. */
const SAVE_MS = 10_000;
/** The memory limit for cached single objects, such as the ConfigMaps that Pods use. */
const OBJECTS_BYTES_MAX = 64 * MIB;
const OBJECTS_MAX = 4000;

/** The storage that keeps lists across process restarts. */
export interface OfflineListStorage {
  load(name: string): Promise<ObjectList | undefined>;
  save(name: string, list: ObjectList): Promise<void>;
}

interface Remembered {
  revision: string;
  objects: Map<string, KubeObject>;
  timer: Timer | undefined;
  /** True if the list was loaded from disk and no server has listed it since this process started. */
  isOld: boolean;
}

const listOf = ({ revision, objects }: Remembered): ObjectList => ({
  metadata: { resourceVersion: revision },
  items: [...objects.values()],
});

const nameOf = ({ group, resource }: ResourceRef): string => (group === '' ? resource : `${resource}.${group}`);

export interface OfflineCachingClient {
  client: Client;
  /** Saves any changes that are not yet on disk. */
  stop(): Promise<void>;
}

export function createOfflineCachingClient(
  client: Client,
  { store, clock }: { store: OfflineListStorage; clock: Clock },
): OfflineCachingClient {
  const lists = new Map<string, Remembered>();
  const single = new BoundedCache<string, KubeObject>({ bytesMax: OBJECTS_BYTES_MAX, entriesMax: OBJECTS_MAX });

  async function save(name: string): Promise<void> {
    const known = lists.get(name);
    if (known?.timer === undefined) return;
    known.timer.cancel();
    known.timer = undefined;
    await store.save(name, listOf(known));
  }

  /** Loads a list from disk. Later changes from watches are applied to it too. */
  async function loaded(name: string): Promise<Remembered | undefined> {
    const list = await store.load(name);
    if (list === undefined) return undefined;
    const objects = new Map(list.items.map((object) => [objectCacheKey(object), object]));
    const known = { revision: list.metadata.resourceVersion ?? '', objects, timer: undefined, isOld: true };
    lists.set(name, known);
    return known;
  }

  function changed(name: string): void {
    const known = lists.get(name);
    if (known !== undefined) known.timer ??= clock.after(SAVE_MS, () => void save(name).catch(() => undefined)); // A failed save is retried after the next change.
  }

  function noteList(name: string, { metadata, items }: ObjectList, isFirst: boolean): void {
    const before = isFirst ? undefined : lists.get(name);
    const { timer } = lists.get(name) ?? {};
    const known = before ?? { revision: '', objects: new Map<string, KubeObject>(), timer, isOld: false };
    known.revision = metadata.resourceVersion ?? '';
    for (const object of items) known.objects.set(objectCacheKey(object), object);
    lists.set(name, known);
    changed(name);
  }

  function noteEvent(name: string, event: WatchEvent): void {
    const known = lists.get(name);
    if (known === undefined) return;
    if (event.type === 'BOOKMARK') {
      known.revision = event.resourceVersion;
      return;
    }
    known.revision = event.object.metadata?.resourceVersion ?? known.revision;
    if (event.type === 'DELETED') known.objects.delete(objectCacheKey(event.object));
    else known.objects.set(objectCacheKey(event.object), event.object);
    changed(name);
  }

  async function list<T extends KubeObject>(resource: ResourceRef, options: ListOptions = {}): Promise<ObjectList<T>> {
    const name = nameOf(resource);
    try {
      const page = await client.list<T>(resource, options);
      noteList(name, page, options.continue === undefined);
      return page;
    } catch (error) {
      // Do not serve the cached list if this process has already listed the resource; its watch resumes when a server
      // responds.
      const known = lists.get(name);
      if (!isWithoutServer(error) || known?.isOld === false) throw error;
      const kept = known ?? (await loaded(name));
      if (kept === undefined) throw error;
      return listOf(kept) as ObjectList<T>;
    }
  }

  return {
    client: {
      ...client,
      list,
      async get<T extends KubeObject>(
        resource: ResourceRef,
        object: string,
        options: Parameters<Client['get']>[2] = {},
      ) {
        const key = `${nameOf(resource)} ${options.namespace ?? ''}/${object}`;
        try {
          const found = await client.get<T>(resource, object, options);
          single.set(key, found);
          return found;
        } catch (error) {
          if (isApiError(error, 'NotFound')) single.delete(key);
          const known = isWithoutServer(error) && options.resourceVersion === '0' ? single.get(key) : undefined;
          if (known === undefined) throw error;
          return known as T;
        }
      },
      async watch<T extends KubeObject>(resource: ResourceRef, options: Parameters<Client['watch']>[1]) {
        const watch = await client.watch<T>(resource, options);
        return followed(watch, (event) => noteEvent(nameOf(resource), event));
      },
    },
    async stop() {
      await Promise.all([...lists.keys()].map(save));
    },
  };
}

const followed = <T extends KubeObject>(
  watch: ObjectWatch<T>,
  note: (event: WatchEvent<T>) => void,
): ObjectWatch<T> => ({
  requestBookmark: () => watch.requestBookmark(),
  cancel: () => watch.cancel(),
  async next() {
    const event = await watch.next();
    if (event !== undefined) note(event);
    return event;
  },
});
