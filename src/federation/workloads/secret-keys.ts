/**
 * Earlier releases encrypt all federated Secrets of a cluster with one key, which all member clusters get.
 * These keys are kept in a Secret in `kube-system`, in order to read the Secrets of clusters that are not upgraded yet. This
 * release encrypts nothing of its own with them.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { SECRETS } from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER } from '#src/api/well-known.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { LocalClusterWriter } from './default-access.ts';
import { decodeKeyBytes, objectOfEncryptionKeyId, type SecretEncryptionKey } from './sealed-secrets.ts';

export const LEGACY_KEYS_SECRET = { name: 'kontiki-federation', namespace: 'kube-system' };
/** The maximum number of stored keys. The oldest are dropped first, and requested again when needed. */
const KEYS_MAX = 500;

interface Stored {
  /** The id of this cluster's own key. A leader of an earlier release creates one before it writes any record. */
  own?: string;
  /** The clusters that may have been given this cluster's own key. */
  givenTo: ClusterName[];
  /** The keys in base64, keyed by id. */
  keys: Record<string, string>;
}

export class LegacySecretKeys {
  #stored: Stored | undefined;

  /** Loads the keys that earlier leaders stored. */
  async load({ client }: LocalClusterWriter): Promise<void> {
    if (this.#stored !== undefined) return;
    let text: string | undefined;
    try {
      const { name, namespace } = LEGACY_KEYS_SECRET;
      text = (await client.get<KubeObject & { data?: { keys?: string } }>(SECRETS, name, { namespace })).data?.keys;
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
    }
    const stored = text === undefined ? { givenTo: [], keys: {} } : parsed(text);
    // A leader of an earlier release also stores the keys of single Secrets here. They are filtered out, because not
    // every member may have them.
    const keys = Object.entries(stored.keys).filter(([id]) => objectOfEncryptionKeyId(id) === undefined);
    this.#stored = { ...stored, keys: Object.fromEntries(keys) };
  }

  /**
   * Whether a node of an earlier release has led this cluster, and so may have left unsigned records; undefined until
   * loaded.
   */
  get hasUnsigned(): boolean | undefined {
    return this.#stored && this.#stored.own !== undefined;
  }

  /** Drops this cluster's own legacy key, once everything that it has written is signed. */
  async retire(writer: LocalClusterWriter): Promise<void> {
    await this.#keep(writer, { givenTo: [], keys: this.#stored!.keys });
  }

  find(id: string): SecretEncryptionKey | undefined {
    const bytes = decodeKeyBytes(this.#stored?.keys[id]);
    return bytes && { id, bytes };
  }

  async add(writer: LocalClusterWriter, found: SecretEncryptionKey[]): Promise<void> {
    const stored = this.#stored!;
    const keys = Object.fromEntries(found.map(({ id, bytes }) => [id, bytes.toBase64()]));
    await this.#keep(writer, { ...stored, keys: { ...stored.keys, ...keys } });
  }

  async #keep({ client, term }: LocalClusterWriter, stored: Stored): Promise<void> {
    const newest = Object.entries(stored.keys).filter(
      ([id], at, all) => id === stored.own || all.length - at <= KEYS_MAX,
    );
    const kept = { ...stored, keys: Object.fromEntries(newest) };
    const keys = new TextEncoder().encode(JSON.stringify(kept)).toBase64();
    const body = {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: LEGACY_KEYS_SECRET,
      type: 'kontiki/federation-keys',
      data: { keys },
    };
    const options = {
      namespace: LEGACY_KEYS_SECRET.namespace,
      term,
      fieldManager: FEDERATION_FIELD_MANAGER,
      force: true,
    };
    await client.patch(SECRETS, LEGACY_KEYS_SECRET.name, { type: 'apply', body }, options);
    this.#stored = kept;
  }
}

function parsed(base64: string): Stored {
  try {
    const stored = JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(base64))) as Stored;
    return { ...stored, keys: { ...stored.keys } };
  } catch {
    return { givenTo: [], keys: {} }; // The stored value is malformed; the other clusters still have the keys.
  }
}
