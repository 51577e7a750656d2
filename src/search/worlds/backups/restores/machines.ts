/** A model of three machines: their heartbeats and kubelets, the scheduler, and replicated volumes that hold one number. */
import { isApiError } from '#src/api/api-error.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { NODES, PERSISTENT_VOLUMES, PODS, type ResourceRef, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { isClaimBound, REPLICATED_VOLUME_DRIVER, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Client } from '#src/client/client.ts';
import { createInformer, type Informer } from '#src/client/informer.ts';

const HEARTBEAT_MS = 30_000;
const ROUND_MS = 1000;

type MachinePorts = Pick<Ports, 'clock' | 'log' | 'random'> & { client: Client };

export class SimRestoreMachines {
  /** Pods with claims go to the last, and others to the first. */
  readonly alive = ['a', 'b', 'c'];
  readonly volumes = new Map<string, { content: number; wholeCopies: string[] }>();
  readonly pods: Informer<Pod>;
  readonly claims: Informer<PersistentVolumeClaim>;
  /** How long a Pod with claims takes to get ready. It takes twice as long to stop. */
  startMs = 0;
  readonly #ports: MachinePorts;
  /** When each Pod began to start or to stop. */
  readonly #beganMs = new Map<string, number>();

  constructor(ports: MachinePorts) {
    this.#ports = ports;
    const follow = <T extends KubeObject>(resource: ResourceRef): Informer<T> =>
      createInformer<T>({ ...ports, resource });
    this.pods = follow(PODS);
    this.claims = follow(VOLUME_CLAIMS);
  }

  async start(): Promise<void> {
    const { client, clock } = this.#ports;
    for (const name of this.alive) await client.create(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name } });
    await this.#sendHeartbeats();
    this.pods.start();
    this.claims.start();
    const onFailure = (error: unknown): void => {
      // A write from a stale cache is decided again in the next round.
      if (!isApiError(error)) throw error;
    };
    createLoop({ clock, pauseMs: HEARTBEAT_MS, run: () => this.#sendHeartbeats().catch(onFailure) }).start();
    createLoop({ clock, pauseMs: ROUND_MS, run: () => this.#round().catch(onFailure) }).start();
  }

  addVolume(id: string, content: number): void {
    this.volumes.set(id, { content, wholeCopies: this.alive.slice(-2) });
  }

  readonly wholeCopies = ({ metadata }: PersistentVolume): string[] | undefined =>
    this.volumes.get(metadata.name ?? '')?.wholeCopies;

  async #sendHeartbeats(): Promise<void> {
    const { client, clock } = this.#ports;
    const conditions = [{ type: 'Ready', status: 'True', lastHeartbeatTime: formatTime(clock.wallMs()) }];
    for (const name of this.alive)
      await client.patch(NODES, name, { type: 'merge', body: { status: { conditions } } }, { subresource: 'status' });
  }

  async #round(): Promise<void> {
    for (const claim of this.claims.list()) if (claim.spec?.volumeName === undefined) await this.#provision(claim);
    for (const pod of this.pods.list())
      if (pod.spec?.nodeName === undefined) await this.#schedule(pod);
      else if (this.alive.includes(pod.spec.nodeName)) await this.#runPod(pod);
  }

  async #provision({ metadata: { namespace = '', name = '', uid = '' }, spec }: PersistentVolumeClaim): Promise<void> {
    const id = `pvc-${uid}`;
    if (this.volumes.has(id)) return;
    this.addVolume(id, 0);
    await this.#ports.client.create<PersistentVolume>(PERSISTENT_VOLUMES, {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: id, annotations: { [PROVISIONED_BY_ANNOTATION]: REPLICATED_VOLUME_DRIVER } },
      spec: {
        capacity: spec?.resources?.requests ?? {},
        accessModes: ['ReadWriteOnce'],
        storageClassName: 'replicated',
        persistentVolumeReclaimPolicy: 'Delete',
        claimRef: { namespace, name, uid },
        csi: { driver: REPLICATED_VOLUME_DRIVER, volumeHandle: id },
      },
    });
  }

  async #schedule(pod: Pod): Promise<void> {
    const { namespace = '', name = '', uid = '' } = pod.metadata;
    const claims = volumeClaimNamesOf(pod).map((claim) => this.claims.get(namespace, claim));
    const isUsable = (claim: PersistentVolumeClaim | undefined): boolean =>
      claim !== undefined &&
      isClaimBound(claim) &&
      claim.metadata.deletionTimestamp === undefined &&
      this.volumes.get(claim.spec?.volumeName ?? '')?.wholeCopies.some((node) => this.alive.includes(node)) === true;
    const node = this.alive.at(claims.length === 0 ? 0 : -1)!;
    if (claims.every(isUsable)) await this.#ports.client.batch([{ verb: 'bind', namespace, name, uid, node }]);
  }

  async #runPod(pod: Pod): Promise<void> {
    const { client, clock } = this.#ports;
    const { namespace = '', name = '', uid = '', deletionTimestamp } = pod.metadata;
    const isStopping = deletionTimestamp !== undefined;
    const takesMs = volumeClaimNamesOf(pod).length === 0 ? 0 : this.startMs * (isStopping ? 2 : 1);
    if (clock.monotonicMs() - this.#beganMs.getOrInsert(`${uid} ${isStopping}`, clock.monotonicMs()) < takesMs) return;
    if (isStopping) await client.delete(PODS, name, { namespace, gracePeriodSeconds: 0, preconditions: { uid } });
    else if (pod.status?.phase !== 'Running') {
      const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: formatTime(clock.wallMs()) }];
      const body = { status: { phase: 'Running', conditions } };
      await client.patch(PODS, name, { type: 'merge', body }, { namespace, subresource: 'status' });
    }
  }
}
