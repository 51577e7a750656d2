/**
 * The reduced view that a node gets of objects it may not read in full: its own Pods completely, only the fields of
 * other Pods that packet rules and DNS need, and the volumes whose directories are on the node. Permission for these
 * reduced lists is a rule in node-authorizer.ts.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { toPodNetworkView } from '#src/api/network-pod.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { localPathOf } from '#src/api/local-path.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { NotPermittedError } from './authorization-queries.ts';
import { isRequestAuthorized } from './authorize.ts';
import { watchConvertedObjects } from '../extensions/conversion.ts';
import { awaitFreshStoreView, type RegistryCore } from '../core.ts';
import { REDUCED_NODE_VIEW_SUBRESOURCE } from './node-authorizer.ts';
import { computedRawObject, type RawObject } from '../reads/raw.ts';
import { readList, readObject } from '../reads/read.ts';
import type { RegistryVerbs } from '../verbs.ts';
import type { RawWatch, RawWatchEvent } from '../reads/watch.ts';

/**
 * The node and the reduced form of each Pod, keyed by stored version. All watches share them, so a version is decoded
 * once however many agents there are.
 */
const reduced = new WeakMap<StoredValue, ReducedPod>();

interface ReducedPod {
  nodeName: string | undefined;
  object: RawObject;
}

/** The JSON of each reduced Pod without its revision, which differs with every change. */
const shownTexts = new WeakMap<RawObject, string>();

export function withReducedNodeView(core: RegistryCore, verbs: RegistryVerbs, node: string): RegistryVerbs {
  const mayReduced = (resource: ApiKind, verb: string): boolean =>
    isRequestAuthorized({
      identity: verbs.identity,
      verb,
      resource,
      subresource: REDUCED_NODE_VIEW_SUBRESOURCE,
      rbac: core.rbac,
    });

  /**
   * Retries a denied action against a confirmed state, because the authorizer reads relations from the local state,
   * which may not have a new Pod yet.
   */
  const confirmed = <T>(act: () => Promise<T>): Promise<T> =>
    unlessRefused(act, async () => {
      await awaitFreshStoreView(core, { type: 'linearizable' });
      return await act();
    });

  return {
    ...verbs,
    get: (kind, place) =>
      unlessRefused(
        () => confirmed(() => verbs.get(kind, place)),
        async (refusal) => {
          // A missing VolumeAttachment is reported as NotFound, because a kubelet that is waiting for one must
          // distinguish that from a denial.
          if (!mayReduced(kind, 'get')) throw refusal;
          await readObject(core, kind, place);
          // The object exists, and may have been created since the denial, so the read is tried again.
          return await verbs.get(kind, place);
        },
      ),
    list(kind, options) {
      const whole = () => verbs.list(kind, options);
      if (!mayReduced(kind, 'list')) return confirmed(whole);
      return unlessRefused(whole, async () => {
        const list = await readList(core, kind, options);
        return { ...list, items: list.items.flatMap((raw) => shownTo(kind, node, raw) ?? []) };
      });
    },
    watch(kind, options) {
      const whole = () => verbs.watch(kind, options);
      if (!mayReduced(kind, 'watch')) return confirmed(whole);
      return unlessRefused(whole, async () =>
        filtered(await watchConvertedObjects(core, kind, options), (raw) => shownTo(kind, node, raw)),
      );
    },
    write: (write, options) => confirmed(() => verbs.write(write, options)),
    requestToken: (...asked) => confirmed(() => verbs.requestToken(...asked)),
  };
}

async function unlessRefused<T>(
  act: () => Promise<T>,
  otherwise: (refusal: NotPermittedError) => Promise<T>,
): Promise<T> {
  try {
    return await act();
  } catch (error) {
    if (!(error instanceof NotPermittedError)) throw error;
    return await otherwise(error);
  }
}

/** Returns a Pod or a volume as the node may see it; undefined if the node may not see it at all. */
function shownTo(kind: ApiKind, node: string, raw: RawObject): RawObject | undefined {
  if (kind.resource !== 'pods')
    return localPathOf(raw.object(true) as PersistentVolume)?.node === node ? raw : undefined;
  const { nodeName, object } = reducedPod(kind, raw);
  return nodeName === node ? raw : object;
}

function reducedPod(kind: ApiKind, raw: RawObject): ReducedPod {
  const known = reduced.get(raw.value);
  if (known !== undefined) return known;
  const pod = toPodNetworkView(raw.object(true) as Pod);
  const made = { nodeName: pod.spec?.nodeName, object: computedRawObject(kind, pod) };
  reduced.set(raw.value, made);
  const { resourceVersion: _each, ...metadata } = pod.metadata;
  shownTexts.set(made.object, JSON.stringify({ ...pod, metadata }));
  return made;
}

/** Whether nothing that the node may see has changed. Most changes to a Pod are in its status. */
function isSame(object: RawObject, before: RawObject | undefined): boolean {
  const now = shownTexts.get(object);
  const then = before && shownTexts.get(before);
  return now !== undefined && now === then;
}

function filtered(watch: RawWatch, show: (raw: RawObject) => RawObject | undefined): RawWatch {
  return {
    requestBookmark: () => watch.requestBookmark(),
    cancel: () => watch.cancel(),
    async next() {
      for (;;) {
        const events = await watch.next();
        const shown = events?.flatMap((event): RawWatchEvent[] => {
          if (event.type === 'BOOKMARK') return [event];
          const object = show(event.object);
          const before = event.previous && show(event.previous);
          return object === undefined || isSame(object, before) ? [] : [{ type: event.type, object }];
        });
        if (shown === undefined || shown.length > 0) return shown;
      }
    },
  };
}
