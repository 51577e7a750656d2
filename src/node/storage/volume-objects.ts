/** Answers a server's questions about replicated volumes from its cache of Nodes, claims, classes and attachments. */
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type {
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import { NODES, PERSISTENT_VOLUMES, STORAGE_CLASSES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { REPLICATED_VOLUME_DRIVER, storageClassNameOf } from '#src/api/volume-binding.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Informer } from '#src/client/informer.ts';
import type { ServerContext } from '../shared-parts.ts';

/** Returns the id of the replicated volume that a PersistentVolume names, if it names one. */
export const replicatedVolumeIdOf = ({ spec }: PersistentVolume): string | undefined =>
  spec?.csi?.driver === REPLICATED_VOLUME_DRIVER ? spec.csi.volumeHandle : undefined;

export class VolumeObjects {
  readonly nodes: Informer<Node>;
  readonly claims: Informer<PersistentVolumeClaim>;
  readonly #classes: Informer<StorageClass>;
  readonly #volumes: Informer<PersistentVolume>;
  readonly #attachments: Informer<VolumeAttachment>;
  readonly #clock: Clock;
  /** The cached result of `areVolumesRequested`, which is polled twice a second. */
  #areVolumesRequested: boolean | undefined;

  constructor(cache: ServerContext['cache'], clock: Clock) {
    this.nodes = cache.whole(NODES);
    this.claims = cache.whole(VOLUME_CLAIMS);
    this.#classes = cache.whole(STORAGE_CLASSES);
    this.#volumes = cache.whole(PERSISTENT_VOLUMES);
    this.#attachments = cache.whole(VOLUME_ATTACHMENTS);
    this.#clock = clock;
    for (const informer of [this.claims, this.#classes, this.#volumes])
      informer.onChange(() => (this.#areVolumesRequested = undefined));
  }

  start(): void {
    for (const informer of this.#informers) informer.start();
  }

  stop(): void {
    for (const informer of this.#informers) informer.stop();
  }

  get #informers() {
    return [this.nodes, this.claims, this.#classes, this.#volumes, this.#attachments];
  }

  /** Whether a claim asks for a replicated volume, or a PersistentVolume names one that a restore is about to fill. */
  get areVolumesRequested(): boolean {
    this.#areVolumesRequested ??=
      this.#volumes.list().some((volume) => replicatedVolumeIdOf(volume) !== undefined) ||
      this.replicatedClaims().length > 0;
    return this.#areVolumesRequested;
  }

  replicatedClaims(): PersistentVolumeClaim[] {
    const provisionerOf = (claim: PersistentVolumeClaim): string | undefined =>
      this.#classes.get(undefined, storageClassNameOf(claim))?.provisioner;
    return this.claims.list().filter((claim) => provisionerOf(claim) === REPLICATED_VOLUME_DRIVER);
  }

  /** Returns the PersistentVolumes that name a replicated volume. Normally there is one. */
  persistentVolumesOf(id: string): PersistentVolume[] {
    return this.#volumes.list().filter((volume) => replicatedVolumeIdOf(volume) === id);
  }

  boundVolumeOf(id: string): PersistentVolume | undefined {
    return this.persistentVolumesOf(id).find(({ status }) => status?.phase === 'Bound');
  }

  /** Maps the id of each replicated volume to the `namespace/name` of its claim. */
  claimNames(): Map<string, string> {
    const names = new Map<string, string>();
    for (const volume of this.#volumes.list()) {
      const id = replicatedVolumeIdOf(volume);
      const { namespace = '', name } = volume.spec?.claimRef ?? {};
      if (id !== undefined && name) names.set(id, `${namespace}/${name}`);
    }
    return names;
  }

  attachedNodesOf(id: string): string[] {
    return this.#attachments.list().flatMap(({ spec }) => {
      const volume = this.#volumes.get(undefined, spec.source.persistentVolumeName ?? '');
      const isOfVolume = spec.attacher === REPLICATED_VOLUME_DRIVER && volume?.spec?.csi?.volumeHandle === id;
      return isOfVolume ? [spec.nodeName] : [];
    });
  }

  /** Returns the `namespace/name` of each claim whose local-path volume is on the node. */
  localPathClaimsOn(node: string): string[] {
    return this.#volumes.list().flatMap((volume) => {
      const { claimRef } = volume.spec ?? {};
      return localPathOf(volume)?.node === node && claimRef ? [`${claimRef.namespace}/${claimRef.name}`] : [];
    });
  }

  /** Returns for how long a node has not been ready: 0 if it is ready, and Infinity if it has left the cluster. */
  downtimeMs(name: string): number {
    const node = this.nodes.get(undefined, name);
    if (node === undefined) return Infinity;
    const ready = findCondition(node.status?.conditions, 'Ready');
    if (ready === undefined || ready.status === 'True') return 0;
    return Math.max(1, this.#clock.wallMs() - Date.parse(ready.lastTransitionTime ?? ''));
  }
}
