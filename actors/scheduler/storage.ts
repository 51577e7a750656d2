/**
 * The scheduler's informers for claims, volumes and storage classes, and the writes that annotate a claim with the node
 * selected for its Pod.
 */
import { deepEqual } from '#src/api/object.ts';
import type {
  CSIDriver,
  CSINode,
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import {
  CSI_DRIVERS,
  CSI_NODES,
  PERSISTENT_VOLUMES,
  STORAGE_CLASSES,
  VOLUME_ATTACHMENTS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { isClaimBound, REPLICATED_VOLUME_DRIVER, SELECTED_NODE_ANNOTATION } from '#src/api/volume-binding.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Write } from '#src/client/client.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { SchedulerStorageView } from './volume-needs.ts';

const NODE = 'node';

export interface SchedulerStorageLists {
  claims: readonly PersistentVolumeClaim[];
  volumes: readonly PersistentVolume[];
  classes: readonly StorageClass[];
  csiNodes: readonly CSINode[];
  csiDrivers?: readonly CSIDriver[];
  attachments: readonly VolumeAttachment[];
}

export interface StorageInformers extends SchedulerStorageView {
  /** All storage objects, for callers that keep a copy elsewhere. */
  lists(): SchedulerStorageLists;
  /** Builds the writes that set the selected node on the claims that do not have it yet. */
  choose(claims: readonly PersistentVolumeClaim[], node: string): Write[];
  /**
   * Allows the scheduler to retry the nodes that had no capacity for the volumes of these claims (`namespace/name`).
   */
  tryAgain(claims: readonly string[]): void;
  /**
   * Registers a change handler. It receives the claim whose Pods may be schedulable now, or undefined if any Pod may
   * be.
   */
  onChange(handler: (claim: PersistentVolumeClaim | undefined) => void): void;
  start(): void;
  caughtUp(): Promise<unknown>;
  stop(): void;
}

export function createStorageInformers(
  cache: ServerCache,
  wholeCopies?: SchedulerStorageView['wholeCopies'],
): StorageInformers {
  const claims = cache.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
  const volumes = cache.whole<PersistentVolume>(PERSISTENT_VOLUMES);
  const classes = cache.whole<StorageClass>(STORAGE_CLASSES);
  const csiNodes = cache.whole<CSINode>(CSI_NODES);
  const attachments = cache.whole<VolumeAttachment>(VOLUME_ATTACHMENTS, {
    indices: { [NODE]: ({ spec }) => [spec.nodeName] },
  });
  const csiDrivers = cache.whole<CSIDriver>(CSI_DRIVERS);
  const all = [claims, volumes, classes, csiNodes, csiDrivers, attachments];
  /** The nodes on which provisioning has failed, keyed by claim. */
  const full = new Map<string, Set<string>>();
  return {
    ...(wholeCopies === undefined ? {} : { wholeCopies }),
    claim: (namespace, name) => claims.get(namespace, name),
    volume: (name) => volumes.get(undefined, name),
    volumes: () => volumes.list(),
    lists: () => ({
      claims: claims.list(),
      volumes: volumes.list(),
      classes: classes.list(),
      csiNodes: csiNodes.list(),
      csiDrivers: csiDrivers.list(),
      attachments: attachments.list(),
    }),
    storageClass: (name) => classes.get(undefined, name),
    csiNode: (name) => csiNodes.get(undefined, name),
    // The CSI driver for replicated volumes is always treated as present: it is started for the first claim, on the
    // nodes that can store such volumes.
    hasDriver: (name) =>
      name === REPLICATED_VOLUME_DRIVER ||
      csiDrivers.get(undefined, name)?.spec.preventPodSchedulingIfMissing === true ||
      csiNodes.list().some(({ spec }) => spec.drivers.some((driver) => driver.name === name)),
    attachments: (node) => attachments.byIndex(NODE, node),
    hadNoRoom: (claim, node) => full.get(objectCacheKey(claim))?.has(node) === true,
    tryAgain(keys) {
      for (const key of keys) full.delete(key);
    },
    choose: (undecided, node) =>
      undecided
        .filter(({ metadata }) => metadata.annotations?.[SELECTED_NODE_ANNOTATION] === undefined)
        .map(({ metadata: { namespace = '', name = '', resourceVersion } }): Write => {
          // Require the resourceVersion, because a stale cache may not show an earlier choice for which a volume is
          // already being provisioned.
          const body = { metadata: { resourceVersion, annotations: { [SELECTED_NODE_ANNOTATION]: node } } };
          return { verb: 'patch', resource: VOLUME_CLAIMS, namespace, name, patch: { type: 'merge', body } };
        }),
    onChange(handler) {
      claims.onChange((type, claim, previous) => {
        const before = previous && chosenFor(previous);
        const isLess = before !== undefined && chosenFor(claim) === undefined && !claim.spec?.volumeName;
        const key = objectCacheKey(claim);
        if (type === 'DELETED' || isClaimBound(claim)) full.delete(key);
        else if (isLess) full.set(key, (full.get(key) ?? new Set()).add(before));
        const isNews = previous === undefined || isClaimBound(claim) !== isClaimBound(previous) || isLess;
        if (type !== 'DELETED' && isNews) handler(claim);
      });
      volumes.onChange((type, volume, previous) => {
        if (type === 'DELETED') full.clear();
        // A new volume or phase may complete a claim's binding, or provide capacity for another claim.
        if (type !== 'DELETED' && (previous === undefined || volume.status?.phase !== previous.status?.phase))
          handler(undefined);
      });
      classes.onChange((type) => {
        if (type !== 'DELETED') handler(undefined);
      });
      csiNodes.onChange((_type, { spec }, previous) => {
        if (!deepEqual(spec, previous?.spec)) handler(undefined);
      });
      csiDrivers.onChange((_type, driver, previous) => {
        if ((previous ?? driver).spec.preventPodSchedulingIfMissing === true) handler(undefined);
      });
      attachments.onChange((type) => {
        // A deleted attachment frees an attachment slot on its node.
        if (type === 'DELETED') handler(undefined);
      });
    },
    start() {
      for (const informer of all) informer.start();
    },
    caughtUp: () => Promise.all(all.map((informer) => informer.caughtUp())),
    stop() {
      for (const informer of all) informer.stop();
    },
  };
}

const chosenFor = ({ metadata }: PersistentVolumeClaim) => metadata.annotations?.[SELECTED_NODE_ANNOTATION];
