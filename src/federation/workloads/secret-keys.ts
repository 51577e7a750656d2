/**
 * The keys of earlier releases, which encrypt all Secrets of a cluster with one key and give it to every member. They are kept to read the
 * Secrets of clusters that are not upgraded yet, in a Secret of `kube-system`. Nothing of this release's own is encrypted with them.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { SECRETS } from '#src/api/resources.ts';
import { FEDERATION_MANAGER } from '#src/api/well-known.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { LocalWriter } from './default-access.ts';
import { bytesOf, objectOfKeyId, type SecretKey } from './sealed-secrets.ts';

export const KEYS_SECRET = { name: 'kontiki-federation', namespace: 'kube-system' };
/** The oldest are dropped first, and requested again when needed. */
const KEYS_MAX = 500;

interface Stored {
  /** The id of this cluster's own key. A leader of an earlier release makes one before it writes any record. */
  own?: string;
  /** Clusters that may have been given it. */
  givenTo: ClusterName[];
  /** In base64, by id. */
  keys: Record<string, string>;
}

export class EarlierKeys {
  #stored: Stored | undefined;

  /** Loads the keys that earlier leaders stored. */
  async load({ client }: LocalWriter): Promise<void> {
    if (this.#stored !== undefined) return;
    let text: string | undefined;
    try {
      const { name, namespace } = KEYS_SECRET;
      text = (await client.get<KubeObject & { data?: { keys?: string } }>(SECRETS, name, { namespace })).data?.keys;
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
    }
    const stored = text === undefined ? { givenTo: [], keys: {} } : parsed(text);
    // A leader of an earlier release also keeps the keys of single Secrets, which are not for every member.
    const keys = Object.entries(stored.keys).filter(([id]) => objectOfKeyId(id) === undefined);
    this.#stored = { ...stored, keys: Object.fromEntries(keys) };
  }

  /** A node of an earlier release has led this cluster, and may have left records without signatures. Undefined: not known yet. */
  get hasUnsigned(): boolean | undefined {
    return this.#stored && this.#stored.own !== undefined;
  }

  /** All that this cluster has written is signed now. */
  async retire(writer: LocalWriter): Promise<void> {
    await this.#keep(writer, { givenTo: [], keys: this.#stored!.keys });
  }

  find(id: string): SecretKey | undefined {
    const bytes = bytesOf(this.#stored?.keys[id]);
    return bytes && { id, bytes };
  }

  async add(writer: LocalWriter, found: SecretKey[]): Promise<void> {
    const stored = this.#stored!;
    const keys = Object.fromEntries(found.map(({ id, bytes }) => [id, bytes.toBase64()]));
    await this.#keep(writer, { ...stored, keys: { ...stored.keys, ...keys } });
  }

  async #keep({ client, term }: LocalWriter, stored: Stored): Promise<void> {
    const newest = Object.entries(stored.keys).filter(
      ([id], at, all) => id === stored.own || all.length - at <= KEYS_MAX,
    );
    const kept = { ...stored, keys: Object.fromEntries(newest) };
    const keys = new TextEncoder().encode(JSON.stringify(kept)).toBase64();
    const body = {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: KEYS_SECRET,
      type: 'kontiki/federation-keys',
      data: { keys },
    };
    const options = { namespace: KEYS_SECRET.namespace, term, fieldManager: FEDERATION_MANAGER, force: true };
    await client.patch(SECRETS, KEYS_SECRET.name, { type: 'apply', body }, options);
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
