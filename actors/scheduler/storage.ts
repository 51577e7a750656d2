/** The scheduler's copies of claims, volumes and classes, and the writes that tell a claim the node of its Pod. */
import { deepEqual } from '#src/api/object.ts';
import type {
  CSINode,
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import {
  isBound,
  REPLICATED,
  SELECTED_NODE,
  claimsOf,
  classOf,
  findVolume,
  isAllowed,
  isKeptFor,
  NO_PROVISIONER,
  reaches,
  strangerTo,
  waitsForPod,
} from '#src/api/volume-binding.ts';
import {
  CSI_NODES,
  PERSISTENT_VOLUMES,
  STORAGE_CLASSES,
  VOLUME_ATTACHMENTS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import type { Cache } from '#src/client/cache.ts';
import type { Write } from '#src/client/client.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { objectKey } from '#src/client/object-copy.ts';

const NODE = 'node';

export interface StorageLists {
  claims: readonly PersistentVolumeClaim[];
  volumes: readonly PersistentVolume[];
  classes: readonly StorageClass[];
  csiNodes: readonly CSINode[];
  attachments: readonly VolumeAttachment[];
}

export interface StorageCopies extends Storage {
  /** All storage objects, for callers that keep a copy elsewhere. */
  lists(): StorageLists;
  /** Writes for those that do not know the node yet. */
  choose(claims: readonly PersistentVolumeClaim[], node: string): Write[];
  /** Nodes that had no room for volumes of these claims (`namespace/name`) may be tried again. */
  tryAgain(claims: readonly string[]): void;
  /** Registers a handler for changes. It gets the claim whose Pods may find a place now, or undefined if any Pod may. */
  onChange(handler: (claim: PersistentVolumeClaim | undefined) => void): void;
  start(): void;
  caughtUp(): Promise<unknown>;
  stop(): void;
}

export function createStorage(cache: Cache, wholeCopies?: Storage['wholeCopies']): StorageCopies {
  const claims = cache.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
  const volumes = cache.whole<PersistentVolume>(PERSISTENT_VOLUMES);
  const classes = cache.whole<StorageClass>(STORAGE_CLASSES);
  const csiNodes = cache.whole<CSINode>(CSI_NODES);
  const attachments = cache.whole<VolumeAttachment>(VOLUME_ATTACHMENTS, {
    indices: { [NODE]: ({ spec }) => [spec.nodeName] },
  });
  const all = [claims, volumes, classes, csiNodes, attachments];
  /** The nodes by claim on which its provisioner has failed to make the volume. */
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
      attachments: attachments.list(),
    }),
    storageClass: (name) => classes.get(undefined, name),
    csiNode: (name) => csiNodes.get(undefined, name),
    // The driver of replicated volumes comes with the first claim, on the nodes that can carry them.
    hasDriver: (name) =>
      name === REPLICATED || csiNodes.list().some(({ spec }) => spec.drivers.some((driver) => driver.name === name)),
    attachments: (node) => attachments.byIndex(NODE, node),
    hadNoRoom: (claim, node) => full.get(objectKey(claim))?.has(node) === true,
    tryAgain(keys) {
      for (const key of keys) full.delete(key);
    },
    choose: (undecided, node) =>
      undecided
        .filter(({ metadata }) => metadata.annotations?.[SELECTED_NODE] === undefined)
        .map(({ metadata: { namespace = '', name = '', uid = '' } }): Write => {
          const body = { metadata: { uid, annotations: { [SELECTED_NODE]: node } } };
          return { verb: 'patch', resource: VOLUME_CLAIMS, namespace, name, patch: { type: 'merge', body } };
        }),
    onChange(handler) {
      claims.onChange((type, claim, previous) => {
        const before = previous && chosenFor(previous);
        const isLess = before !== undefined && chosenFor(claim) === undefined;
        const key = objectKey(claim);
        if (type === 'DELETED' || isBound(claim)) full.delete(key);
        else if (isLess) full.set(key, (full.get(key) ?? new Set()).add(before));
        const isNews = previous === undefined || isBound(claim) !== isBound(previous) || isLess;
        if (type !== 'DELETED' && isNews) handler(claim);
      });
      volumes.onChange((type, volume, previous) => {
        if (type === 'DELETED') full.clear();
        // The last piece of a bound claim, or room for another.
        if (type !== 'DELETED' && (previous === undefined || volume.status?.phase !== previous.status?.phase))
          handler(undefined);
      });
      classes.onChange((type) => {
        if (type !== 'DELETED') handler(undefined);
      });
      csiNodes.onChange((_type, { spec }, previous) => {
        if (!deepEqual(spec, previous?.spec)) handler(undefined);
      });
      attachments.onChange((type) => {
        // Room for another.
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

const chosenFor = ({ metadata }: PersistentVolumeClaim) => metadata.annotations?.[SELECTED_NODE];

// The demands of a Pod's claims on its node: where their volumes are, or could be made. Pure.

export interface Storage {
  claim(namespace: string, name: string): PersistentVolumeClaim | undefined;
  volume(name: string): PersistentVolume | undefined;
  volumes(): readonly PersistentVolume[];
  storageClass(name: string): StorageClass | undefined;
  /** The CSINode of a node, which lists its drivers. Absent where no CSINodes are known. */
  csiNode?(name: string): CSINode | undefined;
  /** Returns true if any node has this driver. */
  hasDriver?(name: string): boolean;
  /** The volumes that are attached to a node, or are to be. */
  attachments?(node: string): readonly VolumeAttachment[];
  /** The nodes with a whole copy of a replicated volume; undefined: it is none. */
  wholeCopies?(volume: PersistentVolume): readonly string[] | undefined;
  /** The claim was to have its volume on this node, and its provisioner has given that up. */
  hadNoRoom?(claim: PersistentVolumeClaim, node: string): boolean;
}

export interface VolumeNeeds {
  /** The reason why no node will do for now. */
  readonly obstacle?: string;
  /** The reason why this node will not do; undefined: it will. */
  refuse(node: Node): string | undefined;
  /** Claims that get their volume once the Pod has a node; the Pod is bound after them. */
  readonly undecided: readonly PersistentVolumeClaim[];
  /** Claims that one Pod at a time may use. */
  readonly exclusive: readonly string[];
}

const NONE: VolumeNeeds = { refuse: () => undefined, undecided: [], exclusive: [] };

export function volumeNeeds(pod: Pod, storage: Storage): VolumeNeeds {
  const names = claimsOf(pod);
  if (names.length === 0) return NONE;
  const obstacle = (text: string): VolumeNeeds => ({ ...NONE, obstacle: text });
  const bound: PersistentVolume[] = [];
  const undecided: PersistentVolumeClaim[] = [];
  const exclusive: string[] = [];
  for (const name of names) {
    const claim = storage.claim(pod.metadata.namespace ?? '', name);
    if (claim === undefined) return obstacle(`persistentvolumeclaim "${name}" not found`);
    const stranger = strangerTo(pod, claim);
    if (stranger !== undefined) return obstacle(stranger);
    if (claim.metadata.deletionTimestamp !== undefined)
      return obstacle(`persistentvolumeclaim "${name}" is being deleted`);
    if (claim.status?.phase === 'Lost')
      return obstacle(
        `persistentvolumeclaim "${name}" bound to non-existent persistentvolume "${claim.spec?.volumeName}"`,
      );
    if (claim.spec?.accessModes?.includes('ReadWriteOncePod') === true) exclusive.push(name);
    if (isBound(claim)) {
      const volume = storage.volume(claim.spec?.volumeName ?? '');
      if (volume === undefined) return obstacle(`persistentvolume "${claim.spec?.volumeName}" not found`);
      bound.push(volume);
    } else if ((claim.spec?.volumeName ?? '') === '' && waitsForPod(storage.storageClass(classOf(claim)))) {
      undecided.push(claim);
    } else return obstacle('pod has unbound immediate PersistentVolumeClaims');
  }
  return {
    undecided,
    exclusive,
    refuse(node) {
      if (!bound.every((volume) => reaches(volume, node)))
        return "node(s) didn't match PersistentVolume's node affinity";
      const taken = new Set<PersistentVolume>();
      for (const claim of undecided) {
        const chosen = claim.metadata.annotations?.[SELECTED_NODE];
        if (chosen === undefined && storage.hadNoRoom?.(claim, node.metadata.name ?? '') === true)
          return 'node(s) did not have enough free storage';
        const canBe = chosen === undefined ? couldBeOn(node, claim, taken, storage) : chosen === node.metadata.name;
        if (!canBe) return "node(s) didn't find available persistent volumes to bind";
      }
      return undefined;
    },
  };
}

function couldBeOn(node: Node, claim: PersistentVolumeClaim, taken: Set<PersistentVolume>, storage: Storage): boolean {
  const volumes = storage.volumes();
  const kept = volumes.find((one) => isKeptFor(one, claim));
  if (kept !== undefined) return reaches(kept, node);
  const found = findVolume(claim, volumes, { node, except: taken });
  if (found !== undefined) {
    taken.add(found);
    return true;
  }
  const storageClass = storage.storageClass(classOf(claim));
  return storageClass?.provisioner !== NO_PROVISIONER && isAllowed(storageClass?.allowedTopologies, node);
}
