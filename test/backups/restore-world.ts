/**
 * A cluster for restore tests: the real API and controllers in virtual time, with one node, and a fake scheduler and
 * two fake storage drivers. The content of a volume is a string, which is deleted with its PersistentVolume as real
 * data would be.
 */
import { LOCAL_PATH_ROOT_ANNOTATION } from '#src/api/local-path.ts';
import { readFileSync } from 'node:fs';
import { parseAllDocuments } from 'yaml';
import { CSI_FINALIZER } from '#src/api/csi-volumes.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { PERSISTENT_VOLUMES, PODS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import {
  isClaimBound,
  LOCAL_PATH_FINALIZER,
  PV_PROTECTION_FINALIZER,
  REPLICATED_VOLUME_DRIVER,
  SELECTED_NODE_ANNOTATION,
  storageClassNameOf,
  volumeClaimNamesOf,
} from '#src/api/volume-binding.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { found, type Client } from '#src/client/client.ts';
import { createInformer } from '#src/client/informer.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { generateBackupChunks, openBackup } from '#src/backups/format/backup.ts';
import { readNamespaceBackup, type NamespaceBackup } from '#src/backups/restore/namespace-backup.ts';
import type { BackupVolumeReader } from '#src/backups/restore/restore-executor.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

export const KEY = 'ab'.repeat(32);
const SNAPSHOTS = readFileSync(
  new URL('../../cluster-config/manifests/volume-snapshots.jsonl', import.meta.url),
  'utf8',
);
const CLUSTER = `
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: replicated }, provisioner: replicated.kontiki, allowVolumeExpansion: true }
---
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: local-path }, provisioner: local-path.kontiki, volumeBindingMode: WaitForFirstConsumer }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: databases.example.com }
spec:
  group: example.com
  scope: Namespaced
  names: { plural: databases, kind: Database }
  versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } } }]
---
{ apiVersion: v1, kind: Namespace, metadata: { name: shop } }
`;

export interface Backup {
  backup: NamespaceBackup;
  volumes: BackupVolumeReader;
}

/** The parts of a control plane that the fake drivers and the backups use. */
export type Plane = Pick<ControlPlane, 'admin' | 'run' | 'pass'> & {
  clock: Clock;
  log: Log;
  replica: Pick<ControlPlane['replica'], 'store' | 'proposer'>;
};

export class RestoreWorld<P extends Plane = ControlPlane> {
  readonly plane: P;
  /** The content of each volume, keyed by PersistentVolume name. */
  readonly content = new Map<string, string>();
  readonly copies = new Map<string, number>();
  #count = 0;

  private constructor(plane: P) {
    this.plane = plane;
  }

  static async create(): Promise<RestoreWorld> {
    const plane = await controlPlane({ nodeMonitorGraceMs: 1e9 });
    plane.kubelet.accepts = (pod) => pod.spec?.nodeName !== undefined;
    plane.controllers.start(1);
    const ready = { type: 'Ready', status: 'True', lastHeartbeatTime: formatTime(plane.clock.wallMs()) };
    const annotations = { [LOCAL_PATH_ROOT_ANNOTATION]: '/volumes' };
    const node = {
      apiVersion: 'v1',
      kind: 'Node',
      metadata: { name: 'n1', annotations },
      status: { conditions: [ready] },
    };
    const definitions = SNAPSHOTS.split('\n').filter((line) => line.includes('"CustomResourceDefinition"'));
    // Unlike an administrator, the scheduler may annotate a claim that exceeds a LimitRange.
    const scheduler = plane.registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:masters'] });
    return await RestoreWorld.on(plane, [JSON.stringify(node), ...definitions], scheduler);
  }

  /**
   * Creates the restore test cluster on a control plane whose controllers are running. The cluster must have a Node n1,
   * unless `manifests` creates it.
   */
  static async on<P extends Plane>(
    plane: P,
    manifests: readonly string[] = [],
    scheduler = plane.admin,
  ): Promise<RestoreWorld<P>> {
    const world = new RestoreWorld(plane);
    await world.apply([CLUSTER, ...manifests].join('\n---\n'));
    world.#play(scheduler);
    await plane.pass(2000);
    return world;
  }

  readonly uuid = (): string => `id-${(this.#count += 1)}`;

  kind(name: string): ApiKind {
    return this.plane.admin.kinds().find(({ kind }) => kind === name)!;
  }

  /** Applies YAML documents. Namespaced objects go into the namespace `shop`. */
  async apply(text: string): Promise<void> {
    for (const document of parseAllDocuments(text)) {
      const object = document.toJS() as KubeObject;
      const kind = this.kind(object.kind!);
      await this.plane.run(this.plane.admin.create(kind, object, kind.namespaced ? { namespace: 'shop' } : {}));
    }
  }

  /** Adds the policy `rule`, which refuses this operation on a resource with `not here`. */
  async forbid(operation: string, resource: string, unless = 'false'): Promise<void> {
    const rule = `{ apiGroups: ['', apps], apiVersions: [v1], operations: [${operation}], resources: [${resource}] }`;
    await this.apply(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: rule }
spec: { matchConstraints: { resourceRules: [${rule}] }, validations: [{ expression: '${unless}', message: not here }] }
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: rule }
spec: { policyName: rule, validationActions: [Deny] }`);
    await this.plane.pass(2000);
  }

  #place = (kind: string): { namespace?: string } => (this.kind(kind).namespaced ? { namespace: 'shop' } : {});

  async get<T extends KubeObject>(kind: string, name: string): Promise<T | undefined> {
    return await this.plane.run(found(this.plane.admin.get<T>(this.kind(kind), name, this.#place(kind))));
  }

  async list<T extends KubeObject>(kind: string, namespace = 'shop'): Promise<T[]> {
    const place = this.kind(kind).namespaced ? { namespace } : {};
    return (await this.plane.run(this.plane.admin.list<T>(this.kind(kind), place))).items;
  }

  /** Patches an object, and does nothing if it does not exist. */
  async patch(kind: string, name: string, body: object): Promise<void> {
    await this.plane.run(
      found(this.plane.admin.patch(this.kind(kind), name, { type: 'merge', body }, this.#place(kind))),
    );
  }

  async delete(kind: string, name: string): Promise<void> {
    await this.plane.run(found(this.plane.admin.delete(this.kind(kind), name, this.#place(kind))));
  }

  async volumeOf(claim: string): Promise<string> {
    return (await this.get<PersistentVolumeClaim>('PersistentVolumeClaim', claim))?.spec?.volumeName ?? '';
  }

  /** Sets the content of each bound claim to its name followed by `word`. */
  async write(word: string): Promise<void> {
    for (const claim of await this.list<PersistentVolumeClaim>('PersistentVolumeClaim'))
      if (isClaimBound(claim)) this.content.set(claim.spec?.volumeName ?? '', `${claim.metadata.name} ${word}`);
  }

  /** Also returns the bytes of the backup's file. */
  async backUp(): Promise<Backup & { file: Uint8Array }> {
    const { replica, clock } = this.plane;
    const operations = [...this.copies].map(([id, wanted]) =>
      putClusterRecord(`/kontiki/volumes/${id}`, { id, wanted }),
    );
    if (operations.length > 0)
      await this.plane.run(replica.proposer.propose([{ conditions: [], operations }], { deadlineMs: 1000 }));
    const facts = {
      clusterId: 'c',
      node: 'n1',
      takenAtMs: clock.wallMs(),
      term: 1,
      voters: ['n1'],
      keys: { clusterKey: KEY },
    };
    const chunks: Uint8Array[] = [];
    for await (const chunk of generateBackupChunks(replica.store, facts, () => Promise.resolve()))
      chunks.push(chunk.slice());
    const bytes = Buffer.concat(chunks);
    const file = await openBackup({
      size: bytes.length,
      read: (at, length) => Promise.resolve(bytes.subarray(at, at + length)),
    });
    const crypto = createSimCrypto({ clock, prng: createPrng(1) });
    const then = new Map(this.content);
    const volumes: BackupVolumeReader = {
      find: (id) =>
        Promise.resolve(then.has(id) ? { cutAt: '2026-01-01T00:00:00Z', bytes: 2 ** 30, usedBytes: 5 } : undefined),
      fill: async (id, to) => {
        this.content.set(to.id, then.get(id)!);
        if (to.node === undefined) this.copies.set(to.id, to.copies);
        await Promise.resolve();
      },
      drop: (id) => Promise.resolve(void this.content.delete(id)),
      copies: () => Promise.resolve(this.copies),
    };
    return { backup: await readNamespaceBackup(file, { name: 'shop', crypto, clusterKey: KEY }), volumes, file: bytes };
  }

  #play(scheduler: Client): void {
    const { admin, clock, log } = this.plane;
    const random = createSimRandom(createPrng(9));
    const follow = <T extends KubeObject>(resource: typeof PODS) =>
      createInformer<T>({ client: admin, clock, log, random, resource });
    const pods = follow<Pod>(PODS);
    const claims = follow<PersistentVolumeClaim>(VOLUME_CLAIMS);
    const volumes = follow<PersistentVolume>(PERSISTENT_VOLUMES);
    const round = async (): Promise<void> => {
      const work = [
        ...pods.list().map((pod) => schedule(scheduler, pod, (name) => claims.get(pod.metadata.namespace, name))),
        ...claims.list().map((claim) => this.#provision(claim)),
        ...volumes.list().map((volume) => this.#reclaim(volume)),
      ];
      // Failures are ignored: a write that was stale is retried after the change that made it stale.
      await Promise.allSettled(work);
    };
    let isDue = false;
    for (const informer of [pods, claims, volumes]) {
      informer.onChange(() => {
        if (!isDue) clock.after(50, () => void ((isDue = false), round()));
        isDue = true;
      });
      informer.start();
    }
  }

  async #provision({ metadata, spec = {} }: PersistentVolumeClaim): Promise<void> {
    const { namespace, name, uid, annotations = {} } = metadata;
    if (
      spec.volumeName !== undefined ||
      annotations['volume.kubernetes.io/storage-provisioner'] !== REPLICATED_VOLUME_DRIVER
    )
      return;
    const id = `pvc-${uid}`;
    await this.plane.admin.create(PERSISTENT_VOLUMES, {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: {
        name: id,
        annotations: { 'pv.kubernetes.io/provisioned-by': REPLICATED_VOLUME_DRIVER },
        finalizers: [CSI_FINALIZER],
      },
      spec: {
        capacity: spec.resources?.requests,
        accessModes: spec.accessModes,
        storageClassName: 'replicated',
        persistentVolumeReclaimPolicy: 'Delete',
        claimRef: { namespace, name, uid },
        csi: { driver: REPLICATED_VOLUME_DRIVER, volumeHandle: id, volumeAttributes: {} },
      },
    } as KubeObject);
    this.copies.set(id, 2);
  }

  async #reclaim({ metadata, spec }: PersistentVolume): Promise<void> {
    const { name = '', finalizers = [], deletionTimestamp } = metadata;
    if (deletionTimestamp === undefined || finalizers.includes(PV_PROTECTION_FINALIZER)) return;
    if (spec?.persistentVolumeReclaimPolicy === 'Delete') this.content.delete(name);
    const body = { metadata: { '$deleteFromPrimitiveList/finalizers': [CSI_FINALIZER, LOCAL_PATH_FINALIZER] } };
    await this.plane.admin.patch(PERSISTENT_VOLUMES, name, { type: 'strategic', body });
  }
}

async function schedule(
  client: Client,
  pod: Pod,
  claimOf: (name: string) => PersistentVolumeClaim | undefined,
): Promise<void> {
  const { namespace = '', name = '', uid = '', deletionTimestamp } = pod.metadata;
  if ((pod.spec?.nodeName ?? deletionTimestamp) !== undefined) return;
  const claims = volumeClaimNamesOf(pod).map(claimOf);
  if (claims.some((claim) => claim === undefined || claim.metadata.deletionTimestamp !== undefined)) return;
  const waiting = (claims as PersistentVolumeClaim[]).filter((claim) => !isClaimBound(claim));
  for (const claim of waiting) {
    if (
      storageClassNameOf(claim) === 'replicated' ||
      claim.metadata.annotations?.[SELECTED_NODE_ANNOTATION] !== undefined
    )
      continue;
    const body = { metadata: { annotations: { [SELECTED_NODE_ANNOTATION]: 'n1' } } };
    await client.patch(VOLUME_CLAIMS, claim.metadata.name ?? '', { type: 'merge', body }, { namespace });
  }
  if (waiting.length === 0) await client.batch([{ verb: 'bind', namespace, name, uid, node: 'n1' }]);
}

/**
 * Wraps a client so that its process appears to crash after `writesMax` writes. `writes` lists what it wrote. Lease
 * writes are exempt, so that the next run can start at once.
 */
export function dying(client: Client, writesMax = Infinity): Client & { writes: string[] } {
  const writes: string[] = [];
  const mortal = <T extends keyof Client>(verb: T, isWrite: boolean): Client[T] =>
    (async (...args: [{ resource: string }, KubeObject | string, ...{ dryRun?: boolean; namespace?: string }[]]) => {
      const [{ resource }, subject] = args;
      const isCounted = resource !== 'leases';
      if (isCounted && writes.length >= writesMax) throw new Error('the node has died');
      const options = args.at(-1) as { dryRun?: boolean; namespace?: string };
      const { name, namespace = options.namespace ?? '' } =
        typeof subject === 'string' ? { name: subject } : (subject?.metadata ?? {});
      const result = await (client[verb] as (...all: unknown[]) => Promise<unknown>)(...args);
      if (isCounted && isWrite && options.dryRun !== true) writes.push(`${verb} ${resource} ${namespace}/${name}`);
      return result;
    }) as unknown as Client[T];
  return {
    ...client,
    writes,
    get: mortal('get', false),
    list: mortal('list', false),
    create: mortal('create', true),
    update: mortal('update', true),
    patch: mortal('patch', true),
    delete: mortal('delete', true),
    batch: () => Promise.reject(new Error('a batch would not be counted')),
  };
}

export const claimText = (name: string, className: string, more = '', metadata = ''): string =>
  `{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: ${name}, ${metadata} }, spec: { storageClassName: ${className}, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } }, ${more} } }`;

export const handMadeText = (name: string): string =>
  `{ apiVersion: v1, kind: PersistentVolume, metadata: { name: ${name} }, spec: { storageClassName: hand, capacity: { storage: 1Gi }, accessModes: [ReadWriteOnce], persistentVolumeReclaimPolicy: Retain, hostPath: { path: /${name} } } }`;

export const podSpecText = (claims: readonly string[], more = ''): string =>
  `{ containers: [{ name: c, image: "app:1" }], volumes: [${claims.map((name) => `{ name: ${name}, persistentVolumeClaim: { claimName: ${name} } }`).join(', ')}], ${more} }`;

export const workloadText = (kind: string, name: string, podSpec: string, more = ''): string =>
  `{ apiVersion: apps/v1, kind: ${kind}, metadata: { name: ${name} }, spec: { selector: { matchLabels: { app: ${name} } }, template: { metadata: { labels: { app: ${name} } }, spec: ${podSpec} }, ${more} } }`;

/** A StatefulSet with a replicated claim `data-NAME-N` and a local-path one, `files-NAME-N`. */
export const setText = (name: string, more = ''): string =>
  workloadText(
    'StatefulSet',
    name,
    podSpecText([]),
    `volumeClaimTemplates: [${claimText('data', 'replicated')}, ${claimText('files', 'local-path')}], ${more}`,
  );

export const snapshotText = (name: string, claim: string): string =>
  `{ apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: { name: ${name} }, spec: { source: { persistentVolumeClaimName: ${claim} } } }`;
