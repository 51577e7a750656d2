/**
 * The states that in-place restores have replaced, kept for `kontiki restore --undo`. A state is stored in Secrets of
 * kube-system, so that it is encrypted and needs no backup destination:
 *
 *   restore-saved.NAMESPACE.NUMBER        a PreRestoreState, written last
 *   restore-saved.NAMESPACE.NUMBER.PART   the JSON of the objects, in parts
 *
 * The content of its claims remains on their volumes (set-aside.ts). Only `--forget` removes either.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { SECRETS } from '#src/api/resources.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { KontikiError } from '#src/base/errors.ts';
import { found, type Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import type { NamespaceBackup } from './namespace-backup.ts';
import { isVolumeSnapshotItem, type ObjectWithKind, restorableObjectsOf } from './namespace.ts';

/** The maximum number of saved states per namespace. */
export const PRE_RESTORE_STATES_MAX = 20;
/** The size of one part of a saved state, which must fit into a Secret's 1 MiB. */
const PART_BYTES = 768 * 1024;
const PARTS_MAX = 256;
const NAMESPACE_LABEL = 'kontiki/saved-namespace';
const PART_LABEL = 'kontiki/saved-part';
const HERE = { namespace: CLUSTER_SETTINGS_NAMESPACE };

export interface PreRestoreState {
  version: 1;
  number: number;
  atMs: number;
  namespaceUid: string;
  /** Identifies the backup and the flags, so that a repeated run of the same restore has the same value. */
  source: string;
  /** Set if an undo saved this state: the number of the state to which that undo returned. */
  undoes?: number;
  /**
   * Set if a restarted restore saved this state: the number of the state that was saved before the restore's first
   * attempt.
   */
  continues?: number;
  /** True if the restore that saved this state has completed all its steps. */
  isFinished: boolean;
  parts: number;
}

interface Body {
  namespace: KubeObject;
  objects: KubeObject[];
  volumes: PersistentVolume[];
}

const nameOf = (namespace: string, ...numbers: number[]): string => ['restore-saved', namespace, ...numbers].join('.');
const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
const bytesIn = ({ data }: Secret): Uint8Array => Uint8Array.fromBase64(data?.['json'] ?? '');

function secretOf(namespace: string, numbers: number[], bytes: Uint8Array): Secret {
  const labels = { [NAMESPACE_LABEL]: namespace, ...(numbers.length > 1 && { [PART_LABEL]: '' }) };
  const metadata = { name: nameOf(namespace, ...numbers), ...HERE, labels };
  return { apiVersion: 'v1', kind: 'Secret', metadata, data: { json: bytes.toBase64() } };
}

/** Lists a namespace's saved states, oldest first. @throws RESTORE_SAVED for a state of a later release. */
export async function listPreRestoreStates(client: Client, namespace: string): Promise<PreRestoreState[]> {
  const labelSelector = `${NAMESPACE_LABEL}=${namespace},!${PART_LABEL}`;
  const { items } = await client.list<Secret>(SECRETS, { ...HERE, labelSelector });
  const states = items.map((secret) => {
    const state = JSON.parse(new TextDecoder().decode(bytesIn(secret))) as PreRestoreState;
    if (state.version === 1) return state;
    const message = `the Secret ${CLUSTER_SETTINGS_NAMESPACE}/${secret.metadata.name} has version ${String(state.version)}`;
    throw new KontikiError('RESTORE_SAVED', `${message}; use a newer release`, 'never');
  });
  return states.toSorted((a, b) => a.number - b.number);
}

/** The state before the last restore that was not undone; undefined if there is none. */
export function lastUndoablePreRestoreState(
  states: readonly PreRestoreState[],
  namespaceUid: string | undefined,
): PreRestoreState | undefined {
  const finished = states.filter(({ isFinished }) => isFinished);
  return states.findLast(
    ({ number, undoes, continues, namespaceUid: uid }) =>
      (undoes ?? continues) === undefined &&
      uid === (namespaceUid ?? uid) &&
      !finished.some((other) => other.undoes === number),
  );
}

/**
 * Saves the state of a namespace.
 * @throws RESTORE_SAVED if it is too large, or if another restore has just used this number.
 */
export async function writePreRestoreState(
  client: Client,
  state: Omit<PreRestoreState, 'version' | 'parts' | 'isFinished'>,
  of: { namespace: KubeObject; live: readonly ObjectWithKind[]; volumes: readonly PersistentVolume[] },
): Promise<void> {
  const namespace = of.namespace.metadata?.name ?? '';
  const items = restorableObjectsOf(of.live, namespace);
  const uids = new Set(items.map(({ uid }) => uid));
  const named = new Set(items.map(({ volumeName }) => volumeName));
  const body: Body = {
    namespace: of.namespace,
    objects: of.live
      .filter((one) => uids.has(one.object.metadata?.uid ?? '') || isVolumeSnapshotItem(one))
      .map(({ kind, object }) => ({ ...object, apiVersion: kind.apiVersion, kind: kind.kind })),
    volumes: of.volumes.filter(({ metadata }) => named.has(metadata.name)),
  };
  const bytes = encode(body);
  const parts = Math.ceil(bytes.length / PART_BYTES);
  if (parts > PARTS_MAX) {
    const message = `the objects of ${namespace} have ${bytes.length} bytes, and at most ${PARTS_MAX * PART_BYTES} can be saved`;
    throw new KontikiError(
      'RESTORE_SAVED',
      `${message}: restore beside it with --as, or delete the namespace first`,
      'never',
    );
  }
  const taken = new KontikiError(
    'RESTORE_SAVED',
    `another restore of ${namespace} has just begun; wait for it to finish`,
    'later',
  );
  if ((await found(client.get(SECRETS, nameOf(namespace, state.number), HERE))) !== undefined) throw taken;
  for (let part = 0; part < parts; part += 1) {
    const secret = secretOf(
      namespace,
      [state.number, part],
      bytes.subarray(part * PART_BYTES, (part + 1) * PART_BYTES),
    );
    // An interrupted restore may have left a part of this name.
    await client.create(SECRETS, secret, HERE).catch(async (error: unknown) => {
      if (!isApiError(error, 'AlreadyExists')) throw error;
      await client.update(SECRETS, secret);
    });
  }
  const whole: PreRestoreState = { version: 1, ...state, parts, isFinished: false };
  await client.create(SECRETS, secretOf(namespace, [state.number], encode(whole)), HERE).catch((error: unknown) => {
    throw isApiError(error, 'AlreadyExists') ? taken : error;
  });
}

export async function markPreRestoreStateFinished(client: Client, namespace: string, number: number): Promise<void> {
  const state = (await listPreRestoreStates(client, namespace)).find((one) => one.number === number);
  if (state !== undefined)
    await client.update(SECRETS, secretOf(namespace, [number], encode({ ...state, isFinished: true })));
}

/**
 * Reads a saved state in the form of a backup. `unserved` lists the objects whose kind the cluster no longer has.
 * @throws RESTORE_SAVED.
 */
export async function readPreRestoreState(
  client: Client,
  name: string,
  { number, parts, atMs }: PreRestoreState,
): Promise<NamespaceBackup & { unserved: string[] }> {
  const chunks: Uint8Array[] = [];
  for (let part = 0; part < parts; part += 1) {
    const secret = await found(client.get<Secret>(SECRETS, nameOf(name, number, part), HERE));
    if (secret === undefined) {
      const message = `the saved state ${number} lacks its Secret ${CLUSTER_SETTINGS_NAMESPACE}/${nameOf(name, number, part)}`;
      throw new KontikiError(
        'RESTORE_SAVED',
        `${message}; 'kontiki restore ${name} --forget' removes the rest`,
        'never',
      );
    }
    chunks.push(bytesIn(secret));
  }
  const body = parseExactJson(Buffer.concat(chunks)) as Body;
  const kinds = new Map(client.kinds().map((kind) => [`${kind.apiVersion} ${kind.kind}`, kind]));
  const objects: ObjectWithKind[] = [];
  const unserved: string[] = [];
  for (const object of body.objects) {
    const kind = kinds.get(`${object.apiVersion} ${object.kind}`);
    if (kind === undefined) unserved.push(`${object.kind} ${object.metadata?.name}`);
    else objects.push({ kind, object });
  }
  return {
    header: { clusterId: '', takenAtMs: atMs },
    name,
    namespace: body.namespace,
    objects,
    unserved,
    around: [],
    copies: new Map(),
    volumes: new Map(body.volumes.map((one) => [one.metadata.name ?? '', one])),
  };
}

/** Deletes these saved states, and any parts that interrupted restores have left. */
export async function removePreRestoreStates(
  client: Client,
  namespace: string,
  numbers: readonly number[],
): Promise<void> {
  for (const number of numbers) await found(client.delete(SECRETS, nameOf(namespace, number), HERE));
  const kept = (await listPreRestoreStates(client, namespace)).map(({ number }) => `${nameOf(namespace, number)}.`);
  const { items } = await client.list(SECRETS, {
    ...HERE,
    labelSelector: `${NAMESPACE_LABEL}=${namespace},${PART_LABEL}`,
  });
  for (const { metadata: { name = '' } = {} } of items)
    if (!kept.some((prefix) => name.startsWith(prefix))) await found(client.delete(SECRETS, name, HERE));
}
