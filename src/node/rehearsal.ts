/**
 * Prepares a backup's state for a rehearsal in a simulated cluster (src/lab/sim/rehearsal.ts). The trust roots are replaced
 * by simulated ones, once the real ones are shown to decrypt. Webhooks are removed, since nothing answers them there.
 */
import { KINDS, type Kind } from '#src/api/kinds.ts';
import { controllerOf, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseQuantity, quantityMilliValue, quantityValue } from '#src/api/quantity.ts';
import { validateCreate } from '#src/api/validation.ts';
import { unhex } from '#src/cluster/join.ts';
import { createTrust, openTrust, sealTrust } from '#src/cluster/pki.ts';
import { getRecord, putRecord, TRUST_KEY } from '#src/cluster/record-data.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { objectRange } from '#src/server/registry/keys.ts';
import { objectOf } from '#src/server/registry/raw.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { toHex } from '#src/base/sha256.ts';
import type { Store } from '#src/consensus/store/store.ts';
import { applyAlone } from './rebuild.ts';
import { type Open, openerOf } from '#src/backups/sealed-values.ts';

/** More objects than any cluster has. */
const OBJECTS_MAX = 10_000_000;
const PROBLEMS_MAX = 20;

export interface StoredState {
  /** The number of objects of built-in kinds that were decoded. */
  objects: number;
  /** What is wrong with them, as KEY: WHY. */
  problems: string[];
  /** The Pods that were ready, by the workload that they belong to: KIND NAMESPACE/NAME. */
  ready: Map<string, number>;
  nodes: { name: string; cpuMillis: number; memoryBytes: number }[];
  /** Containers that end before the others of their Pod start, as `NAME IMAGE`. */
  ending: Set<string>;
  /** Webhooks that are not asked in a rehearsal. */
  webhooks: string[];
}

const WEBHOOKS = ['validatingwebhookconfigurations', 'mutatingwebhookconfigurations'];

/** `crypto` and the key are those of the real cluster. */
export function readState(store: Store, crypto: Crypto, clusterKey: string): StoredState {
  const open = openerOf(store, crypto, clusterKey);
  const state: StoredState = {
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
  for (const kind of KINDS) {
    // Several versions of a kind may share a place.
    const range = objectRange(kind, undefined);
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
    if (!isServing(pod)) continue;
    const workload = workloadOf(pod, (uid) => owners.get(uid));
    state.ready.set(workload, (state.ready.get(workload) ?? 0) + 1);
  }
  return state;
}

function* objectsIn(
  { store, kind, open }: { store: Store; kind: Kind; open: Open },
  state: StoredState,
): Generator<KubeObject> {
  const { items } = store.range({ ...objectRange(kind, undefined), limit: OBJECTS_MAX, bytesMax: Infinity });
  for (const { key, value } of items) {
    const note = (why: string): void =>
      void (state.problems.length < PROBLEMS_MAX && state.problems.push(`${key}: ${why}`));
    try {
      const object = objectOf(kind, open(key, value), true);
      state.objects += 1;
      for (const { field, message } of validateCreate(kind, object)) note(`${field}: ${message}`);
      yield object;
    } catch (error) {
      note(messageOf(error));
    }
  }
}

export const isServing = ({ metadata, status }: Pod): boolean =>
  metadata?.deletionTimestamp === undefined && isConditionTrue(status?.conditions, 'Ready');

/** The workload that makes the Pod: the Deployment behind a ReplicaSet, or the Pod itself. */
export function workloadOf(pod: KubeObject, find: (uid: string) => KubeObject | undefined): string {
  const { namespace = '' } = pod.metadata ?? {};
  const owner = controllerOf(pod);
  if (owner === undefined) return `Pod ${namespace}/${pod.metadata?.name}`;
  const found = find(owner.uid);
  const { kind, name } = (found && controllerOf(found)) ?? owner;
  return `${kind} ${namespace}/${name}`;
}

function machineIn({ metadata, status }: Node): StoredState['nodes'][number] {
  const { cpu = '8', memory = '16Gi' } = status?.capacity ?? {};
  return {
    name: metadata?.name ?? '',
    cpuMillis: quantityMilliValue(parseQuantity(cpu)),
    memoryBytes: quantityValue(parseQuantity(memory)),
  };
}

/** Faults: REHEARSAL_KEY when the trust roots of the backup do not open with its key. */
export async function replaceTrust(options: {
  store: Store;
  clusterKey: string;
  /** Opens what the real cluster has sealed. */
  real: Crypto;
  /** What the nodes of the rehearsal use. */
  simulated: Crypto;
  term: number;
}): Promise<void> {
  const { store, clusterKey, real, simulated, term } = options;
  const record = getRecord<{ sealed: string }>(store, TRUST_KEY);
  if (record === undefined)
    throw new Fault(
      'REHEARSAL_KEY',
      'the state holds no trust roots: it was taken before the cluster had finished bootstrapping',
      'never',
    );
  try {
    await openTrust(real, unhex(clusterKey), unhex(record.sealed));
  } catch (error) {
    throw new Fault('REHEARSAL_KEY', `the key does not decrypt the trust roots: ${messageOf(error)}`, 'never', error);
  }
  const sealed = toHex(await sealTrust(simulated, unhex(clusterKey), await createTrust(simulated)));
  const hooks = KINDS.filter(({ resource }) => WEBHOOKS.includes(resource)).map((kind) => objectRange(kind, undefined));
  applyAlone(
    store,
    term,
    [
      putRecord(TRUST_KEY, { sealed }),
      ...hooks.map((range) => ({ type: 'deleteRange' as const, ...range, limit: OBJECTS_MAX })),
    ],
    'rehearsal',
  );
}
