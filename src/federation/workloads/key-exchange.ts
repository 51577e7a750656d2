/**
 * Exchanges the keys of Secrets between clusters. A cluster has to request a key if the Secret's shared record does not
 * give it the key directly.
 *
 * A cluster releases a key only after checking the request against its own view of the shared state. The record must
 * carry the owner's valid signature, and the requester must be either a listed reader, or a listed standby cluster in
 * which the Secret is now placed. The requester's identity comes from its authenticated link. Without these checks any
 * member could obtain every Secret just by asking. A helper that cannot read the Secret itself returns only its pad,
 * which is useless to anyone but that standby cluster (sealed-secrets.ts).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { Federation } from '#src/federation/federation.ts';
import { clusterOfAuthorId, type ClusterAuthorId } from '#src/federation/identities.ts';
import {
  type ClusterName,
  FEDERATION_OBJECTS_PREFIX,
  FEDERATION_PLACEMENTS_PREFIX,
} from '#src/federation/shared-records.ts';
import { isPlacedInCluster } from './copies.ts';
import type { LocalClusterWriter } from './default-access.ts';
import type { ClusterPlacementRecord, PropagatedObjectKey, StoredPropagatedObject } from './records.ts';
import {
  decodeKeyBytes,
  objectOfEncryptionKeyId,
  type SecretEncryptionKey,
  type SecretRecordCipher,
} from './sealed-secrets.ts';
import type { LegacySecretKeys } from './secret-keys.ts';
import type { ClusterSignatures } from './signatures.ts';

const PATH = 'workloads.secret-key';
const ASK_TIMEOUT_MS = 3_000;
/** The retry interval for a key that no cluster has released. */
const ASK_AGAIN_MS = 1_000;
/** A cluster that did not respond is skipped for this long. */
const SILENT_MS = 5_000;

/**
 * The response to a request for a Secret's key: either `key`, the complete key in base64, or `help`, a helper cluster's
 * pad for unmasking it (sealed-secrets.ts).
 */
interface Answer {
  key?: unknown;
  help?: unknown;
}

export interface KeyExchangeDependencies {
  clock: Clock;
  federation: Federation;
  signatures: ClusterSignatures;
  secrets: SecretRecordCipher;
  earlier: LegacySecretKeys;
  /** Checks that the owner cluster has signed this record. */
  isSigned: (key: PropagatedObjectKey, stored: StoredPropagatedObject) => Promise<boolean>;
}

export class SecretKeyExchange {
  readonly #parts: KeyExchangeDependencies;
  /** The Secret keys that other clusters have released to this cluster, as a standby for failover. */
  readonly #released = new Map<PropagatedObjectKey, SecretEncryptionKey>();
  /** The time of the last request for each key, keyed by key id. */
  readonly #askedMs = new Map<string, number>();
  readonly #silentMs = new Map<ClusterName, number>();
  /**
   * The ids of the legacy encryption keys that shared records need but this cluster lacks, each with its owner cluster.
   */
  readonly #missing = new Map<string, ClusterName>();

  constructor(parts: KeyExchangeDependencies) {
    this.#parts = parts;
    parts.federation.onAsk(PATH, async (from, body) => {
      const { id } = (body ?? {}) as { id?: unknown };
      return typeof id === 'string' ? await this.#answer(from, id) : {};
    });
  }

  async #answer(from: ClusterName, id: string): Promise<Answer> {
    const { federation, signatures, secrets, earlier, isSigned } = this.#parts;
    const objectKey = objectOfEncryptionKeyId(id);
    if (objectKey === undefined) return { key: earlier.find(id)?.bytes.toBase64() };
    const view = federation.reader.local();
    const stored = getClusterRecord<StoredPropagatedObject>(view, FEDERATION_OBJECTS_PREFIX + objectKey);
    const placement = getClusterRecord<ClusterPlacementRecord>(view, FEDERATION_PLACEMENTS_PREFIX + objectKey);
    const asker = signatures.authorOf(from);
    if (asker === undefined || stored?.access === undefined || stored.sealed?.key !== id) return {};
    if (!(await isSigned(objectKey, stored))) return {};
    const { readers, standby } = stored.access;
    const takesOver = Object.hasOwn(standby, asker) && placement !== undefined && isPlacedInCluster(placement, from);
    // A cluster listed as a reader may request the key too: while its leader runs an earlier release, that is its only
    // way to get the key.
    if (!takesOver && !Object.hasOwn(readers, asker)) return {};
    const key = this.#ownKey(objectKey, stored);
    if (key !== undefined) return { key: key.bytes.toBase64() };
    return takesOver ? { help: secrets.helpFor(stored.home, id, asker) } : {};
  }

  #self(): ClusterAuthorId {
    return this.#parts.signatures.authorOf(this.#parts.federation.self) ?? '';
  }

  #ownKey(
    objectKey: PropagatedObjectKey,
    { home, sealed, access }: StoredPropagatedObject,
  ): SecretEncryptionKey | undefined {
    const released = this.#released.get(objectKey);
    if (released?.id === sealed!.key) return released;
    return this.#parts.secrets.keyOfReader(home, sealed!.key, access!.readers[this.#self()]);
  }

  /** Whether the owner cluster gives this cluster neither the Secret's key nor a way to request it. */
  isWithheld({ access }: StoredPropagatedObject): boolean {
    return access !== undefined && [access.readers, access.standby].every((of) => !Object.hasOwn(of, this.#self()));
  }

  /**
   * Returns the key of an encrypted shared record whose origin is verified. `fits` checks whether a key received from
   * another cluster decrypts the record.
   */
  async keyFor(
    objectKey: PropagatedObjectKey,
    stored: StoredPropagatedObject,
    { isPlacedHere, fits }: { isPlacedHere: boolean; fits: (key: SecretEncryptionKey) => boolean },
  ): Promise<SecretEncryptionKey | undefined> {
    const { secrets, earlier } = this.#parts;
    const { home, access } = stored;
    const id = stored.sealed!.key;
    if (access === undefined) {
      const key = earlier.find(id);
      // The key of a single Secret must never be mixed with the legacy keys, which every member gets.
      if (key === undefined && objectOfEncryptionKeyId(id) === undefined) this.#missing.set(id, home);
      return key;
    }
    const own = this.#ownKey(objectKey, stored);
    const entries = access.standby[this.#self()];
    if (own !== undefined || entries === undefined || !isPlacedHere || !this.#isDue(id)) return own;
    for (const [helper, entry] of Object.entries(entries)) {
      const { key, help } = await this.#ask(clusterOfAuthorId(helper), id);
      const bytes = decodeKeyBytes(key);
      const found = bytes === undefined ? secrets.keyOfStandby(home, id, { entry, help }) : { id, bytes };
      if (found === undefined || !fits(found)) continue;
      this.#released.set(objectKey, found);
      return found;
    }
    return undefined;
  }

  /** Requests the missing legacy keys, from their owner clusters first. Returns true if any key was received. */
  async fetchEarlier(writer: LocalClusterWriter): Promise<boolean> {
    const { federation, earlier } = this.#parts;
    const wanted = [...this.#missing].filter(([id]) => this.#isDue(id));
    this.#missing.clear();
    const found: SecretEncryptionKey[] = [];
    for (const [id, home] of wanted) {
      const others = federation.members().flatMap(({ name, isSelf, isWitness }) => (isSelf || isWitness ? [] : [name]));
      for (const name of others.toSorted((a, b) => Number(b === home) - Number(a === home))) {
        const bytes = decodeKeyBytes((await this.#ask(name, id)).key);
        if (bytes === undefined) continue;
        found.push({ id, bytes });
        break;
      }
    }
    if (found.length > 0) await earlier.add(writer, found);
    return found.length > 0;
  }

  /** Drops the cached state of all objects except the given ones. */
  keep(keys: { has(key: PropagatedObjectKey): boolean }): void {
    const nowMs = this.#parts.clock.monotonicMs();
    for (const key of this.#released.keys()) if (!keys.has(key)) this.#released.delete(key);
    for (const [id, atMs] of this.#askedMs) if (nowMs - atMs >= ASK_AGAIN_MS) this.#askedMs.delete(id);
  }

  #isDue(id: string): boolean {
    if (this.#askedMs.has(id)) return false;
    this.#askedMs.set(id, this.#parts.clock.monotonicMs());
    return true;
  }

  async #ask(cluster: ClusterName, id: string): Promise<Answer> {
    const { clock, federation } = this.#parts;
    if (clock.monotonicMs() - (this.#silentMs.get(cluster) ?? -Infinity) < SILENT_MS) return {};
    try {
      return ((await federation.ask(cluster, PATH, { id }, { timeoutMs: ASK_TIMEOUT_MS })) as Answer | null) ?? {};
    } catch {
      this.#silentMs.set(cluster, clock.monotonicMs());
      return {};
    }
  }
}
