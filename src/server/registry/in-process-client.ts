/** Implements `Client` inside the process of the registry: the same verbs, with objects instead of bytes. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { TIME_SLICE_MS, TimeSlicer } from '#src/base/slices.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import { writingVerbs, type Client, type ListOptions, type ObjectWatch, type WatchEvent } from '#src/client/client.ts';
import { batchedWatch } from './reads/batched-watch.ts';
import type { RegistryCore } from './core.ts';
import { LARGE_OBJECT_BYTES } from './writes/large-writes.ts';
import { decodeCoreMetadata, type RawObject } from './reads/raw.ts';
import { requireKind } from './served-kinds.ts';
import type { RegistryVerbs } from './verbs.ts';
import type { RawWatch, RawWatchEvent } from './reads/watch.ts';

export { requireKind };

export function inProcessClient(core: RegistryCore, verbs: RegistryVerbs): Client {
  return {
    identity: verbs.identity,
    kinds: () => core.kinds.all(),
    revision: () => core.reader.local().revision,
    async get<T extends KubeObject>(
      resource: ResourceRef,
      name: string,
      options: { namespace?: string; resourceVersion?: string } = {},
    ) {
      return (await verbs.get(requireKind(core, resource), { ...options, name })).object() as KubeObject as T;
    },
    async getScale(resource, name, { namespace }) {
      return await verbs.getScale(requireKind(core, resource), { namespace, name });
    },
    async list<T extends KubeObject>(resource: ResourceRef, options: ListOptions = {}) {
      const kind = requireKind(core, resource);
      const list = await verbs.list(kind, options);
      return {
        apiVersion: kind.apiVersion,
        kind: kind.listKind,
        metadata: {
          resourceVersion: String(list.revision),
          ...(list.continue === undefined ? {} : { continue: list.continue }),
          ...(list.remainingItemCount === undefined ? {} : { remainingItemCount: list.remainingItemCount }),
        },
        items: await decodeInSlices<T>(core, list.items, decoderOf(kind, options)),
      } satisfies ObjectList<T>;
    },
    async watch<T extends KubeObject>(resource: ResourceRef, options: Parameters<Client['watch']>[1]) {
      const kind = requireKind(core, resource);
      const watch = await verbs.watch(kind, options);
      const raw = options.metadataOnly === undefined ? watch : batchedWatch(core.clock, watch);
      return objectWatch<T>(core, raw, decoderOf(kind, options));
    },
    ...writingVerbs(async (write, options) => (await verbs.write(write, options)).object),
    async requestToken(account, request) {
      const kind = requireKind(core, { group: '', version: 'v1', resource: 'serviceaccounts' });
      const { warnings: _none, ...answer } = await verbs.requestToken(kind, account, request, {});
      return answer;
    },
    batch: async (writes, options) => await verbs.writeAll(writes, options),
  };
}

type Decode = (raw: RawObject) => KubeObject;

function decoderOf(kind: ApiKind, { isLean, metadataOnly }: ListOptions): Decode {
  if (metadataOnly === undefined) return (raw) => raw.object(isLean);
  const { exceptTypes = [], exceptNames = [] } = metadataOnly;
  return (raw) => {
    const stripped = decodeCoreMetadata(kind, raw);
    const isWhole = exceptTypes.includes(stripped.type ?? '') || exceptNames.includes(stripped.metadata?.name ?? '');
    return isWhole ? raw.object(isLean) : stripped;
  };
}

/**
 * The time that a watch's reader gets in one event-loop turn. It is twice the slice of a writer, so that writers do not
 * outrun the node's cache.
 */
const WATCH_SLICE_MS = 2 * TIME_SLICE_MS;

/** The number of bytes decoded before yielding to other work. */
const DECODE_SLICE_BYTES = 1024 * 1024;

async function decodeInSlices<T extends KubeObject>(
  core: RegistryCore,
  raws: readonly RawObject[],
  decode: Decode,
): Promise<T[]> {
  const objects: T[] = [];
  const slices = new TimeSlicer(core.clock, DECODE_SLICE_BYTES);
  for (const raw of raws) {
    objects.push(decode(raw) as T);
    if (slices.isOver(storedValueByteLength(raw.value))) await slices.next();
  }
  return objects;
}

function objectWatch<T extends KubeObject>(core: RegistryCore, raw: RawWatch, decode: Decode): ObjectWatch<T> {
  const waiting: RawWatchEvent[] = [];
  const slices = new TimeSlicer(core.clock, Infinity, { lengthMs: WATCH_SLICE_MS });
  return {
    async next() {
      if (waiting.length === 0) {
        waiting.push(...((await raw.next()) ?? []));
        slices.restart();
      }
      const event = waiting.shift();
      if (event === undefined) return undefined;
      // The watch yields to the event loop directly, without joining the queue that lists use. Waiting behind a hundred
      // lists would make the node's cache fall behind the retained history.
      const isLarge = event.type !== 'BOOKMARK' && storedValueByteLength(event.object.value) >= LARGE_OBJECT_BYTES;
      if (isLarge || slices.isOver(0)) await slices.next();
      return objectEvent<T>(event, decode);
    },
    requestBookmark: () => {
      raw.requestBookmark();
    },
    cancel: () => {
      raw.cancel();
    },
  };
}

function objectEvent<T extends KubeObject>(event: RawWatchEvent, decode: Decode): WatchEvent<T> {
  if (event.type === 'BOOKMARK') {
    return { type: 'BOOKMARK', resourceVersion: String(event.revision), initialEventsEnd: event.initialEventsEnd };
  }
  return { type: event.type, object: decode(event.object) as T };
}
