/**
 * Prepares a backup's state for a rehearsal in a simulated cluster (src/sim/rehearsal.ts). The trust roots are replaced
 * by simulated ones, once the real ones are shown to decrypt. Webhooks are removed, since nothing answers them there.
 */
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { controllerOf, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import { validateCreate } from '#src/api/validation.ts';
import { decodeHexOrZeros } from '#src/cluster/join.ts';
import { createTrustBundle, decryptTrustWithKey, encryptTrustWithKey } from '#src/cluster/pki.ts';
import { getClusterRecord, putClusterRecord, TRUST_RECORD_KEY } from '#src/cluster/record-data.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { objectKeyRange } from '#src/server/registry/keys.ts';
import { decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { toHex } from '#src/base/sha256.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { applyWithoutConsensus } from './rebuild.ts';
import { createBackupDecryptor, type StoreValueDecryptor } from '#src/backups/format/encrypted-values.ts';

/** A list limit that is higher than the number of objects in any cluster. */
const OBJECTS_MAX = 10_000_000;
const PROBLEMS_MAX = 20;

export interface BackupStateSummary {
  /** The number of objects of built-in kinds that were decoded. */
  objects: number;
  /** The problems found in those objects, each as KEY: WHY. */
  problems: string[];
  /** The number of ready Pods of each workload, keyed by KIND NAMESPACE/NAME. */
  ready: Map<string, number>;
  nodes: { name: string; cpuMillis: number; memoryBytes: number }[];
  /** The containers that exit before the other containers of their Pod start, each as `NAME IMAGE`. */
  ending: Set<string>;
  /** The webhooks, which are not called in a rehearsal. */
  webhooks: string[];
}

const WEBHOOKS = ['validatingwebhookconfigurations', 'mutatingwebhookconfigurations'];

/** Reads and summarizes the stored objects. `crypto` and `clusterKey` are those of the real cluster. */
export function summarizeBackupState(store: KeyValueStore, crypto: Crypto, clusterKey: string): BackupStateSummary {
  const open = createBackupDecryptor(store, crypto, clusterKey);
  const state: BackupStateSummary = {
    objects: 0,
    problems: [],
    ready: new Map(),
    nodes: [],
    ending: new Set(),
    webhooks: [],
  };
  const owners = new Map<string, KubeObject>();
  const pods: Pod[] = [];
  const seen = new Set<string>();
  for (const kind of BUILT_IN_KINDS) {
    // Several versions of a kind may share one key range.
    const range = objectKeyRange(kind, undefined);
    if (seen.has(range.from)) continue;
    seen.add(range.from);
    for (const object of objectsIn({ store, kind, open }, state)) {
      if (kind.resource === 'pods') pods.push(object as Pod);
      else if (kind.resource === 'replicasets') owners.set(object.metadata?.uid ?? '', object);
      else if (kind.resource === 'nodes') state.nodes.push(machineIn(object as Node));
      else if (WEBHOOKS.includes(kind.resource)) state.webhooks.push(object.metadata?.name ?? '');
    }
  }
  for (const pod of pods) {
    for (const { name, image = '', restartPolicy } of pod.spec?.initContainers ?? [])
      if (restartPolicy !== 'Always') state.ending.add(`${name} ${image}`);
    if (!isReadyAndNotTerminating(pod)) continue;
    const workload = owningWorkloadOf(pod, (uid) => owners.get(uid));
    state.ready.set(workload, (state.ready.get(workload) ?? 0) + 1);
  }
  return state;
}

function* objectsIn(
  { store, kind, open }: { store: KeyValueStore; kind: ApiKind; open: StoreValueDecryptor },
  state: BackupStateSummary,
): Generator<KubeObject> {
  const { items } = store.range({ ...objectKeyRange(kind, undefined), limit: OBJECTS_MAX, bytesMax: Infinity });
  for (const { key, value } of items) {
    const note = (why: string): void =>
      void (state.problems.length < PROBLEMS_MAX && state.problems.push(`${key}: ${why}`));
    try {
      const object = decodeObjectAsKind(kind, open(key, value), true);
      state.objects += 1;
      for (const { field, message } of validateCreate(kind, object)) note(`${field}: ${message}`);
      yield object;
    } catch (error) {
      note(errorMessageOf(error));
    }
  }
}

export const isReadyAndNotTerminating = ({ metadata, status }: Pod): boolean =>
  metadata?.deletionTimestamp === undefined && isConditionTrue(status?.conditions, 'Ready');

/**
 * Returns the workload that owns a Pod: the Deployment in the case of a ReplicaSet, or the Pod itself if it has no
 * owner.
 */
export function owningWorkloadOf(pod: KubeObject, find: (uid: string) => KubeObject | undefined): string {
  const { namespace = '' } = pod.metadata ?? {};
  const owner = controllerOf(pod);
  if (owner === undefined) return `Pod ${namespace}/${pod.metadata?.name}`;
  const found = find(owner.uid);
  const { kind, name } = (found && controllerOf(found)) ?? owner;
  return `${kind} ${namespace}/${name}`;
}

function machineIn({ metadata, status }: Node): BackupStateSummary['nodes'][number] {
  const { cpu = '8', memory = '16Gi' } = status?.capacity ?? {};
  return {
    name: metadata?.name ?? '',
    cpuMillis: quantityMilliValue(parseQuantity(cpu)),
    memoryBytes: quantityWholeValue(parseQuantity(memory)),
  };
}

/**
 * Replaces the backup's trust roots with simulated ones.
 * @throws REHEARSAL_KEY if they cannot be decrypted with the backup's key.
 */
export async function replaceTrustRootsForRehearsal(options: {
  store: KeyValueStore;
  clusterKey: string;
  /** The crypto that decrypts the real cluster's data. */
  real: Crypto;
  /** The crypto that the rehearsal's nodes use. */
  simulated: Crypto;
  term: number;
}): Promise<void> {
  const { store, clusterKey, real, simulated, term } = options;
  const record = getClusterRecord<{ sealed: string }>(store, TRUST_RECORD_KEY);
  if (record === undefined)
    throw new KontikiError(
      'REHEARSAL_KEY',
      'the state holds no trust roots: it was taken before the cluster had finished bootstrapping',
      'never',
    );
  try {
    await decryptTrustWithKey(real, decodeHexOrZeros(clusterKey), decodeHexOrZeros(record.sealed));
  } catch (error) {
    throw new KontikiError(
      'REHEARSAL_KEY',
      `the key does not decrypt the trust roots: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
  const sealed = toHex(
    await encryptTrustWithKey(simulated, decodeHexOrZeros(clusterKey), await createTrustBundle(simulated)),
  );
  const hooks = BUILT_IN_KINDS.filter(({ resource }) => WEBHOOKS.includes(resource)).map((kind) =>
    objectKeyRange(kind, undefined),
  );
  applyWithoutConsensus(
    store,
    term,
    [
      putClusterRecord(TRUST_RECORD_KEY, { sealed }),
      ...hooks.map((range) => ({ type: 'deleteRange' as const, ...range, limit: OBJECTS_MAX })),
    ],
    'rehearsal',
  );
}
