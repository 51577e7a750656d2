/**
 * Brings one namespace back from a backup, into this cluster: first a plan, which says what it would change, then the work. What is
 * there already is changed, not made anew, unless its claims get other volumes. A restore that was broken off is simply begun again.
 * Read next: namespace.ts (which objects, in which form), volumes.ts (the content of volumes).
 */
import { isApiError } from '#src/api/api-error.ts';
import { kindsOfDefinition, type Definition } from '#src/api/custom/custom-type.ts';
import { CSI_FINALIZER, classOf, REPLICATED, VOLUME_PROTECTION } from '#src/api/volume-binding.ts';
import { KINDS, type Kind } from '#src/api/kinds.ts';
import { controllerOf, type KubeObject, type OwnerReference } from '#src/api/object.ts';
import type { ClusterRoleBinding, RoleBinding } from '#src/api/objects/access.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { NAMESPACES, PERSISTENT_VOLUMES, PODS, STORAGE_CLASSES } from '#src/api/resources.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { formatQuantity, parseQuantity } from '#src/api/quantity.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Client } from '#src/client/client.ts';
import { objectRange } from '#src/server/registry/keys.ts';
import { objectOf } from '#src/server/registry/raw.ts';
import type { BackupHeader, OpenBackup } from '../backup.ts';
import { storeFrom } from '../rebuild.ts';
import { openerOf } from '../rehearsal.ts';
import {
  changesOf,
  claimsOf,
  itemsOf,
  titleOf,
  usesMachine,
  type Change,
  type Item,
  type Stored,
} from './namespace.ts';

const POLL_MS = 500;
/** Pods have their grace period, and volumes are detached after them. */
const GONE_MS = 300_000;
const SERVED_MS = 30_000;
const OBJECTS_MAX = 100_000;
/** On a volume that is made for a claim which may still have to come. */
const FILLED_BY_RESTORE = 'kontiki/filled-by-restore';

/** What a backup has of one namespace. */
export interface NamespaceBackup {
  header: BackupHeader;
  name: string;
  namespace: KubeObject | undefined;
  objects: Stored[];
  /** Objects without a namespace which the others may need. */
  around: Stored[];
  /** The replicated volumes of its claims, by the names of these. */
  volumes: ReadonlyMap<string, string>;
}

/** The content of volumes in a backup (volumes.ts). */
export interface VolumeContents {
  /** Undefined: the backup has nothing of this volume. */
  find(id: string): Promise<{ cutAt: string; bytes: number; usedBytes: number } | undefined>;
  /** Makes the volume `to` with the content of `id`. */
  fill(id: string, to: { id: string; copies: number; shared: boolean }): Promise<void>;
  /** Removes a volume that `fill` has made, or begun. */
  drop(id: string): Promise<void>;
}

export interface ClaimFate {
  claim: string;
  /** `filled`: with the content of the backup. `kept`: stays as it is. `empty`: is made anew, without content. */
  fate: 'filled' | 'kept' | 'empty';
  cutAt?: string;
  usedBytes?: number;
  /** Why the content does not come from the backup. */
  why?: string;
}

export interface Plan {
  cluster: string;
  takenAt: string;
  from: string;
  to: string;
  /** The namespace is not there yet. */
  isNew: boolean;
  changes: Change[];
  volumes: ClaimFate[];
  /** Workloads that stop meanwhile, since their volumes are replaced. */
  stopped: string[];
  notes: string[];
}

export interface RestoreOptions {
  client: Client;
  clock: Clock;
  uuid: () => string;
  backup: NamespaceBackup;
  /** The name of the namespace in this cluster. */
  to: string;
  /** Objects that are younger than the backup stay. */
  keepsNew?: boolean;
  /** Claims that are there keep their content. */
  keepsVolumes?: boolean;
  /** For a rehearsal: one Pod of each workload, which nobody reaches from outside. */
  isQuiet?: boolean;
  volumes: VolumeContents;
  /** Called as soon as the namespace is there, and before anything is in it. */
  before?: () => Promise<void>;
}

export interface Restore {
  plan: Plan;
  /** Returns what could not be done; [] when all was. `say` is told each step. */
  run(say: (step: string) => void): Promise<string[]>;
}

const AROUND = [
  'clusterroles',
  'clusterrolebindings',
  'priorityclasses',
  'ingressclasses',
  'storageclasses',
  'persistentvolumes',
  'customresourcedefinitions',
  'namespaces',
];

/** Reads all of the backup, and keeps what concerns the namespace. Faults: RESTORE_NO_NAMESPACE names those that it has. */
export async function readNamespace(
  { header, body }: OpenBackup,
  { name, crypto, clusterKey }: { name: string; crypto: Crypto; clusterKey: string },
): Promise<NamespaceBackup> {
  const around = KINDS.filter(({ resource, namespaced }) => !namespaced && AROUND.includes(resource));
  const prefixes = ['/kontiki/seal', ...around.map((kind) => objectRange(kind, undefined).from)];
  const store = await storeFrom(
    body(),
    (key) => key.includes(`/${name}/`) || prefixes.some((prefix) => key.startsWith(prefix)),
  );
  const open = openerOf(store, crypto, clusterKey);
  const listed = (kind: Kind, namespace?: string): Stored[] =>
    store
      .range({ ...objectRange(kind, namespace), limit: OBJECTS_MAX })
      .items.map(({ key, value }) => ({ kind, object: objectOf(kind, open(key, value)) }));
  const whole = around.flatMap((kind) => listed(kind));
  const namespaces = whole.filter(({ kind }) => kind.resource === 'namespaces').map(({ object }) => object);
  const namespace = namespaces.find(({ metadata }) => metadata?.name === name);
  if (namespace === undefined) {
    const names = namespaces.map(({ metadata }) => metadata?.name).join(', ');
    throw new Fault('RESTORE_NO_NAMESPACE', `the backup has no namespace '${name}'; it has ${names}`, 'never');
  }
  const custom = whole
    .filter(({ kind }) => kind.resource === 'customresourcedefinitions')
    .flatMap(({ object }) => kindsOfDefinition(object as Definition));
  const objects = storedKinds([...KINDS, ...custom]).flatMap((kind) => listed(kind, name));
  const handles = new Map(
    whole.flatMap(({ object }) => {
      const { csi } = (object as PersistentVolume).spec ?? {};
      return csi?.driver === REPLICATED ? [[object.metadata?.name, csi.volumeHandle] as const] : [];
    }),
  );
  const volumes = objects.flatMap(({ kind, object }) => {
    const handle = handles.get((object as PersistentVolumeClaim).spec?.volumeName);
    return kind.resource !== 'persistentvolumeclaims' || handle === undefined
      ? []
      : [[object.metadata?.name ?? '', handle] as const];
  });
  const others = whole.filter(({ kind }) => !['namespaces', 'persistentvolumes'].includes(kind.resource));
  return { header, name, namespace, objects, around: others, volumes: new Map(volumes) };
}

/** One version of each kind whose objects are stored in a namespace: that in which they are stored, where it is served. */
function storedKinds(kinds: readonly Kind[]): Kind[] {
  const chosen = new Map<string, Kind>();
  for (const kind of kinds) {
    if (!kind.namespaced || !kind.verbs.includes('create') || !kind.verbs.includes('list')) continue;
    const isStored = kind.storedAs.apiVersion === kind.apiVersion && kind.storedAs.kind === kind.kind;
    if (!chosen.has(kind.storagePrefix) || (isStored && kind.custom === undefined))
      chosen.set(kind.storagePrefix, kind);
  }
  return [...chosen.values()];
}

/** Looks at the cluster, and changes nothing. Faults: RESTORE_ENDING, and those of the cluster. */
export async function planRestore(options: RestoreOptions): Promise<Restore> {
  const { client, backup, to, isQuiet = false, keepsNew = false } = options;
  const existing = await orAbsent(client.get<Namespace>(NAMESPACES, to));
  if (existing?.metadata.deletionTimestamp !== undefined)
    throw new Fault('RESTORE_ENDING', `the namespace ${to} is just being deleted; try again when it is gone`, 'later');
  const live = existing === undefined ? [] : await objectsIn(client, to);
  const all = itemsOf(backup.objects, to, isQuiet);
  const onMachine = isQuiet ? all.filter(usesMachine) : [];
  const left = all.filter((item) => !onMachine.includes(item));
  const claims = isQuiet ? claimsOf(left) : undefined;
  const wanted = left.filter(
    (item) => claims === undefined || !isClaim(item) || claims.has(item.object.metadata.name ?? ''),
  );
  const present = itemsOf(live, to);
  const needed = await missingAround(options, wanted);
  const volumes = await fatesOf(options, { wanted, present });
  const replaced = new Set(volumes.flatMap(({ claim, fate }) => (fate === 'filled' ? [claim] : [])));
  const stopped = usersOf(live, replaced);
  const changes = changesOf(wanted, present, keepsNew);
  const plan: Plan = {
    ...{ cluster: backup.header.clusterId, takenAt: new Date(backup.header.takenAtMs).toISOString() },
    ...{ from: backup.name, to, isNew: existing === undefined, volumes },
    changes: [...needed.map((one): Change => ({ type: 'added', title: titleOfStored(one) })), ...changes],
    stopped: stopped.map(titleOfStored),
    notes: [
      ...onMachine.map(({ title }) => `${title} is left out: it uses the network or folders of its machine`),
      ...(changes.some(({ type, title }) => type === 'removed' && title.startsWith('PersistentVolumeClaim '))
        ? ['claims that are removed lose their content; --keep-new leaves them']
        : []),
    ],
  };
  return { plan, run: async (say) => await new Work(options, { plan, wanted, present, needed, stopped, say }).run() };
}

const titleOfStored = ({ kind, object }: Stored): string => titleOf(kind, object.metadata?.name);

/** @throws what is not NotFound. */
async function orAbsent<T>(asked: Promise<T>): Promise<T | undefined> {
  try {
    return await asked;
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

async function objectsIn(client: Client, namespace: string): Promise<Stored[]> {
  const found: Stored[] = [];
  for (const kind of storedKinds(client.kinds()))
    for (const object of (await client.list(kind, { namespace })).items) found.push({ kind, object });
  return found;
}

/** What the objects need beside their namespace, and this cluster does not have. Such objects are never changed. */
async function missingAround({ client, backup, to, isQuiet }: RestoreOptions, wanted: Item[]): Promise<Stored[]> {
  if (isQuiet === true) return [];
  const text = JSON.stringify(wanted.map(({ object }) => object));
  const definitions = new Set(
    wanted.map(({ kind }) => (kind.custom === undefined ? '' : `${kind.resource}.${kind.group}`)),
  );
  const roles = new Set(
    wanted.flatMap(({ kind, object }) =>
      kind.resource === 'rolebindings' ? [(object as unknown as RoleBinding).roleRef.name] : [],
    ),
  );
  const bindings = backup.around.flatMap(({ kind, object }) => {
    const { subjects = [], roleRef, metadata } = object as ClusterRoleBinding;
    const isOurs = ({ kind: type, namespace }: { kind: string; namespace?: string }): boolean =>
      type === 'ServiceAccount' && namespace === backup.name;
    if (kind.resource !== 'clusterrolebindings' || !subjects.some(isOurs)) return [];
    roles.add(roleRef.name);
    const name = to === backup.name ? metadata.name : `${metadata.name}-${to}`;
    const ours = subjects.filter(isOurs).map((subject) => ({ ...subject, namespace: to }));
    return [{ kind, object: { ...object, metadata: { ...metadata, name }, subjects: ours } as KubeObject }];
  });
  const isNeeded = ({ kind, object }: Stored): boolean => {
    const name = object.metadata?.name ?? '';
    if (kind.resource === 'customresourcedefinitions') return definitions.has(name);
    if (kind.resource === 'clusterroles') return roles.has(name);
    if (kind.resource === 'clusterrolebindings') return false;
    return ['priorityClassName', 'ingressClassName', 'storageClassName'].some((field) =>
      text.includes(`"${field}":${JSON.stringify(name)}`),
    );
  };
  const missing: Stored[] = [];
  for (const one of [...backup.around.filter(isNeeded), ...bindings])
    if ((await orAbsent(client.get(one.kind, one.object.metadata?.name ?? ''))) === undefined) missing.push(one);
  return missing;
}

const isClaim = ({ kind }: { kind: Kind }): boolean => kind.group === '' && kind.resource === 'persistentvolumeclaims';

async function fatesOf(
  { client, backup, volumes, keepsVolumes = false }: RestoreOptions,
  { wanted, present }: { wanted: Item[]; present: Item[] },
): Promise<ClaimFate[]> {
  const there = new Set(present.filter(isClaim).map(({ object }) => object.metadata.name));
  const classes = (await client.list<StorageClass>(STORAGE_CLASSES)).items;
  const fates: ClaimFate[] = [];
  for (const { object } of wanted.filter(isClaim)) {
    const claim = object.metadata.name ?? '';
    if (keepsVolumes && there.has(claim)) {
      fates.push({ claim, fate: 'kept', why: 'as you have asked' });
      continue;
    }
    const id = backup.volumes.get(claim);
    const content = id === undefined ? undefined : await volumes.find(id);
    const storageClass = classes.find(({ metadata }) => metadata.name === classOf(object as PersistentVolumeClaim));
    const isHere = storageClass?.provisioner === REPLICATED;
    if (content !== undefined && isHere) {
      fates.push({ claim, fate: 'filled', cutAt: content.cutAt, usedBytes: content.usedBytes });
      continue;
    }
    let why = 'the backup has no content of this volume';
    if (id === undefined) why = 'only volumes of the class replicated are in backups';
    else if (!isHere) why = 'this cluster has no class of this name with replicated volumes';
    fates.push({ claim, fate: there.has(claim) ? 'kept' : 'empty', why });
  }
  return fates;
}

/** The workloads whose Pods use these claims: each Pod's first owner in the namespace, or itself. */
function usersOf(live: readonly Stored[], claims: ReadonlySet<string>): Stored[] {
  const byUid = new Map(live.map((one) => [one.object.metadata?.uid, one]));
  const users = new Set<Stored>();
  for (const one of live) {
    if (one.kind.resource !== 'pods' || !usesAny(one.object as Pod, claims)) continue;
    let top = one;
    for (let owner = byUid.get(controllerOf(top.object)?.uid); owner !== undefined;) {
      top = owner;
      owner = byUid.get(controllerOf(top.object)?.uid);
    }
    users.add(top);
  }
  return [...users];
}

const usesAny = ({ spec, metadata }: Pod, claims: ReadonlySet<string>): boolean =>
  spec?.volumes?.some(({ name, persistentVolumeClaim, ephemeral }) =>
    claims.has(persistentVolumeClaim?.claimName ?? (ephemeral ? `${metadata.name}-${name}` : '')),
  ) === true;

interface Task {
  plan: Plan;
  wanted: Item[];
  present: Item[];
  needed: Stored[];
  stopped: Stored[];
  say: (step: string) => void;
}

/** One run of a plan. */
class Work {
  readonly #options: RestoreOptions;
  readonly #of: Task;
  /** Of objects that were brought back: their uid now, by the one in the backup. */
  readonly #uids = new Map<string, string>();
  readonly #troubles: string[] = [];

  constructor(options: RestoreOptions, of: Task) {
    this.#options = options;
    this.#of = of;
  }

  async run(): Promise<string[]> {
    const { plan, wanted, present, needed, stopped, say } = this.#of;
    const { client, backup, to } = this.#options;
    for (const one of needed) await this.#attempt(titleOfStored(one), () => this.#createAround(one));
    await this.#served(wanted);
    // The application goes on until its volumes are there, and a new namespace comes only with them.
    const volumes = await this.#fill();
    if (plan.isNew) {
      const { labels, annotations } = backup.namespace?.metadata ?? {};
      const { 'kubernetes.io/metadata.name': _own, ...kept } = labels ?? {};
      const metadata = { name: to, labels: kept, ...(annotations && { annotations }) };
      await client.create(NAMESPACES, { apiVersion: 'v1', kind: 'Namespace', metadata });
    }
    await this.#options.before?.();
    if (stopped.length > 0) say(`stops ${stopped.map(titleOfStored).join(', ')}`);
    // The claims first: no new Pod is scheduled with a claim that is being deleted. Deleting an owner would take its other claims along.
    const claims = new Set(volumes.keys());
    const replaced = present.filter((item) => isClaim(item) && claims.has(item.object.metadata.name ?? ''));
    for (const { kind, object } of replaced)
      await orAbsent(client.delete(kind, object.metadata.name ?? '', { namespace: to }));
    for (const pod of (await client.list<Pod>(PODS, { namespace: to })).items)
      if (usesAny(pod, claims)) await orAbsent(client.delete(PODS, pod.metadata.name ?? '', { namespace: to }));
    await this.#untilDeleted(replaced);
    const removed = new Set(plan.changes.flatMap(({ type, title }) => (type === 'removed' ? [title] : [])));
    const surplus = present.filter(({ title }) => removed.has(title));
    if (surplus.length > 0) say(`removes ${surplus.length} objects`);
    await this.#remove(surplus);
    const changed = new Set([...plan.changes.map(({ title }) => title), ...stopped.map(titleOfStored)]);
    const isSame = (item: Item): boolean =>
      !changed.has(item.title) && !(isClaim(item) && volumes.has(item.object.metadata.name ?? ''));
    say(`brings back ${wanted.filter((item) => !isSame(item)).length} objects`);
    for (const item of wanted) await this.#attempt(item.title, () => this.#bring(item, isSame(item), volumes));
    return this.#troubles;
  }

  async #attempt(title: string, work: () => Promise<unknown>): Promise<void> {
    await work().catch((error: unknown) => void this.#troubles.push(`${title}: ${messageOf(error)}`));
  }

  async #createAround({ kind, object }: Stored): Promise<void> {
    const { name = '', labels, annotations } = object.metadata ?? {};
    const { status: _status, ...rest } = object as KubeObject & { status?: unknown };
    const metadata = { name, ...(labels && { labels }), ...(annotations && { annotations }) };
    await this.#options.client.create(kind, { ...rest, metadata });
  }

  /** Kinds of definitions are served a moment after these were created. */
  async #served(wanted: readonly Item[]): Promise<void> {
    const { client, clock } = this.#options;
    const untilMs = clock.monotonicMs() + SERVED_MS;
    const isMissing = ({ kind }: Item): boolean =>
      kind.custom !== undefined &&
      !client.kinds().some((one) => one.apiVersion === kind.apiVersion && one.kind === kind.kind);
    while (wanted.some(isMissing) && clock.monotonicMs() < untilMs) await pause(this.#options.clock, POLL_MS);
  }

  /** Makes the new volumes. If one cannot be made, nothing of the application was touched. Returns them by claim. */
  async #fill(): Promise<Map<string, string>> {
    const { client, backup, volumes, uuid, to } = this.#options;
    const { plan, wanted, say } = this.#of;
    const made = new Map<string, string>();
    const classes = (await client.list<StorageClass>(STORAGE_CLASSES)).items;
    try {
      for (const { claim, fate, usedBytes = 0 } of plan.volumes) {
        if (fate !== 'filled') continue;
        const { object } = wanted.find((item) => isClaim(item) && item.object.metadata.name === claim)!;
        const from = backup.volumes.get(claim)!;
        const storageClass = classes.find(({ metadata }) => metadata.name === classOf(object as PersistentVolumeClaim));
        const id = `pvc-${uuid()}`;
        await this.#dropUnused(claim);
        say(`fills the volume of ${claim}: ${Math.ceil(usedBytes / 1024 / 1024)} MiB`);
        made.set(claim, id);
        const { bytes } = (await volumes.find(from))!;
        // First, so that nodes of a cluster without volumes start to carry them, and that a restore which is begun again finds the volume.
        await client.create(
          PERSISTENT_VOLUMES,
          volumeFor(object as PersistentVolumeClaim, { id, bytes, to, storageClass }),
        );
        const { accessModes = [] } = (object as PersistentVolumeClaim).spec ?? {};
        const shared = accessModes.some((mode) => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany');
        await volumes.fill(from, { id, copies: Number(storageClass?.parameters?.['copies'] ?? 2), shared });
      }
      return made;
    } catch (error) {
      for (const id of made.values()) {
        await orAbsent(client.delete(PERSISTENT_VOLUMES, id)).catch(() => undefined);
        await volumes.drop(id).catch(() => undefined);
      }
      throw error;
    }
  }

  /** What a restore that was broken off has filled for this claim. */
  async #dropUnused(claim: string): Promise<void> {
    const { client, volumes, to } = this.#options;
    for (const { metadata, spec } of (await client.list<PersistentVolume>(PERSISTENT_VOLUMES)).items) {
      const { claimRef, csi } = spec ?? {};
      const isReserved = claimRef?.namespace === to && claimRef.name === claim && (claimRef.uid ?? '') === '';
      if (!isReserved || csi?.driver !== REPLICATED || metadata.annotations?.[FILLED_BY_RESTORE] === undefined)
        continue;
      await orAbsent(client.delete(PERSISTENT_VOLUMES, metadata.name ?? ''));
      await volumes.drop(csi.volumeHandle);
    }
  }

  /** Removes objects, and waits until they are gone: others of their names are to come. */
  async #remove(objects: readonly { kind: Kind; object: KubeObject }[]): Promise<void> {
    const { client, to: namespace } = this.#options;
    for (const { kind, object } of objects)
      await orAbsent(client.delete(kind, object.metadata?.name ?? '', { namespace, propagationPolicy: 'Background' }));
    await this.#untilDeleted(objects);
  }

  async #untilDeleted(objects: readonly { kind: Kind; object: KubeObject }[]): Promise<void> {
    const { client, to: namespace } = this.#options;
    await this.#untilGone('what was removed', async () => {
      const left: string[] = [];
      for (const { kind, object } of objects) {
        const name = object.metadata?.name ?? '';
        const found = await orAbsent(client.get(kind, name, { namespace }));
        if (found?.metadata?.deletionTimestamp !== undefined)
          left.push(`${titleOf(kind, name)} (${found.metadata.finalizers?.join(', ') ?? ''})`);
      }
      return left;
    });
  }

  async #untilGone(what: string, look: () => Promise<string[]>): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + GONE_MS;
    for (;;) {
      const left = await look();
      if (left.length === 0) return;
      if (clock.monotonicMs() > untilMs) {
        const message = `${what} is still there after ${GONE_MS / 1000} s: ${left.slice(0, 5).join(', ')}`;
        throw new Fault('RESTORE_STUCK', `${message}; remove it, and start the restore again`, 'later');
      }
      await pause(this.#options.clock, POLL_MS);
    }
  }

  async #bring(item: Item, isSame: boolean, volumes: ReadonlyMap<string, string>): Promise<void> {
    const { client, to: namespace } = this.#options;
    const { kind, uid } = item;
    const object = { ...item.object, metadata: { ...item.object.metadata } };
    const { name = '' } = object.metadata;
    const owners = item.owners.flatMap((owner): OwnerReference[] => {
      const now = this.#uids.get(owner.uid);
      return now === undefined ? [] : [{ ...owner, uid: now }];
    });
    if (owners.length > 0) object.metadata.ownerReferences = owners;
    const volumeName = isClaim(item) ? volumes.get(name) : undefined;
    if (volumeName !== undefined)
      (object as PersistentVolumeClaim).spec = { ...(object as PersistentVolumeClaim).spec, volumeName };
    const live = await orAbsent(client.get(kind, name, { namespace }));
    let now = live;
    if (live === undefined) now = await this.#create(item, object);
    else if (!isSame) now = await this.#change(item, object, live);
    this.#uids.set(uid, now?.metadata?.uid ?? '');
  }

  async #create({ kind, title }: Item, object: Item['object']): Promise<KubeObject> {
    const { client, to: namespace } = this.#options;
    try {
      return await client.create(kind, object, { namespace });
    } catch (error) {
      // Controllers are quick: the account `default` comes with its namespace.
      if (isApiError(error, 'AlreadyExists'))
        return await this.#change(
          { kind, title } as Item,
          object,
          await client.get(kind, object.metadata.name ?? '', { namespace }),
        );
      const { spec } = object as { spec?: { ports?: { nodePort?: number }[] } };
      if (kind.resource !== 'services' || !/allocated/.test(messageOf(error)) || spec?.ports === undefined) throw error;
      const free = { ...object, spec: { ...spec, ports: spec.ports.map(({ nodePort: _taken, ...port }) => port) } };
      const made = await client.create(kind, free, { namespace });
      this.#of.say(`${title} gets another node port: its own is taken`);
      return made;
    }
  }

  /** Fields that cannot be changed make a new object necessary. */
  async #change(
    { kind, title }: Pick<Item, 'kind' | 'title'>,
    object: Item['object'],
    live: KubeObject,
  ): Promise<KubeObject> {
    const { client, to: namespace } = this.#options;
    try {
      return await client.update(kind, updated(kind, object, live));
    } catch (error) {
      if (!isApiError(error, 'Invalid') || isClaim({ kind })) throw error;
      this.#of.say(`makes ${title} anew`);
      await this.#remove([{ kind, object: live }]);
      return await client.create(kind, object, { namespace });
    }
  }
}

type Port = { name?: string; port: number; nodePort?: number };

/** The wished content in the life of the object that is there. */
export function updated(kind: Kind, wanted: Item['object'], live: KubeObject): KubeObject {
  const { labels, annotations, ownerReferences } = wanted.metadata;
  const { labels: _labels, annotations: before = {}, ...life } = live.metadata ?? {};
  const kept = Object.entries(before).filter(([key]) => /^(pv|volume(\.beta)?|deployment)\.kubernetes\.io\//.test(key));
  const metadata = {
    ...life,
    ...(labels && { labels }),
    annotations: { ...annotations, ...Object.fromEntries(kept) },
    ...(ownerReferences && { ownerReferences }),
  };
  const next = { ...wanted, metadata } as KubeObject & { spec?: Record<string, unknown>; status?: unknown };
  const { spec: own = {}, status } = live as { spec?: Record<string, unknown>; status?: unknown };
  if (status !== undefined) next.status = status;
  if (kind.group !== '') return next;
  if (kind.resource === 'persistentvolumeclaims') next.spec = { ...next.spec, volumeName: own['volumeName'] };
  if (kind.resource === 'services') {
    const ports = (own['ports'] ?? []) as Port[];
    const withPort = (port: Port): Port => {
      const nodePort = port.nodePort ?? ports.find((one) => one.name === port.name && one.port === port.port)?.nodePort;
      return nodePort === undefined || next.spec?.['type'] === 'ClusterIP' ? port : { ...port, nodePort };
    };
    const generated = Object.fromEntries(
      ['clusterIP', 'clusterIPs', 'healthCheckNodePort'].flatMap((field) =>
        own[field] === undefined || next.spec?.[field] !== undefined ? [] : [[field, own[field]]],
      ),
    );
    next.spec = { ...next.spec, ...generated, ports: ((next.spec?.['ports'] ?? []) as Port[]).map(withPort) };
  }
  return next;
}

/** The volume is reserved for a claim that is still to come. */
function volumeFor(
  claim: PersistentVolumeClaim,
  { id, bytes, to, storageClass }: { id: string; bytes: number; to: string; storageClass: StorageClass | undefined },
): PersistentVolume {
  const { accessModes = [], volumeMode = 'Filesystem' } = claim.spec ?? {};
  const { reclaimPolicy = 'Delete', mountOptions = [], parameters = {} } = storageClass ?? {};
  const fsType = parameters['csi.storage.k8s.io/fstype'];
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: id,
      annotations: { [PROVISIONED_BY_ANNOTATION]: REPLICATED, [FILLED_BY_RESTORE]: '' },
      finalizers: [VOLUME_PROTECTION, CSI_FINALIZER],
    },
    spec: {
      capacity: { storage: formatQuantity({ ...parseQuantity(bytes), format: 'BinarySI' }) },
      ...{ accessModes, volumeMode, storageClassName: classOf(claim), persistentVolumeReclaimPolicy: reclaimPolicy },
      ...(mountOptions.length === 0 ? {} : { mountOptions }),
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace: to, name: claim.metadata.name ?? '' },
      csi: { driver: REPLICATED, volumeHandle: id, ...(fsType === undefined ? {} : { fsType }) },
    },
  };
}
