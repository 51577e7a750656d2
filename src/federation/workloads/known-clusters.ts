/**
 * What this cluster remembers about the other clusters in its own store, where the federation's leader cannot change
 * it: the first certificate seen for each name, and which clusters sign their writes.
 *
 * Unsigned records must be accepted from clusters of earlier releases. That alone would allow a downgrade attack: the
 * leader could forge a record in any cluster's name simply by omitting the signature. So once a cluster is known to
 * sign, unsigned records in its name are rejected, unless it states over its own link that a node of an earlier release
 * leads it. The first certificate is remembered so that a different cluster admitted under the same name does not
 * inherit the trust placed in the old one.
 */
import { isApiError } from '#src/api/api-error.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER } from '#src/api/well-known.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { OWNER_CLUSTER_CONFIRM_PATH } from './acceptance.ts';
import type { LocalClusterWriter } from './default-access.ts';
import type { ClusterSignatures } from './signatures.ts';

export const KNOWN_CLUSTERS_CONFIG_MAP = { name: 'kontiki-federation-clusters', namespace: 'kube-system' };
/**
 * The prefix of the records `openers/CLUSTER`, which state the format version in which a cluster reads and writes
 * records. Version 1 does not sign.
 */
const OPENERS = 'openers/';
const ASK_TIMEOUT_MS = 3_000;
/** A cluster that did not respond is not asked again for this long. */
const SILENT_MS = 10_000;
/**
 * The maximum number of entries in the ConfigMap, two for each name. A name that does not fit is treated as having a
 * new certificate.
 */
const ENTRIES_MAX = 4_000;

interface Opener {
  version: number;
  author?: ClusterAuthorId;
  signature?: string;
}

/**
 * The ConfigMap's entries. `federation` is the federation's id, `first.NAME` the author that is trusted with this name,
 * and `signs.NAME` the author that is known to sign.
 */
type Entries = Record<string, string>;

export class KnownClusters {
  readonly #federation: Federation;
  readonly #signatures: ClusterSignatures;
  readonly #clock: Clock;
  #stored: Entries | undefined;
  /** The stored entries plus what has been learned since they were stored. */
  #entries: Entries = {};
  #earlier = new Set<ClusterName>();
  /** The cached results of `mayBeUnsigned` for the current reconciliation round. */
  readonly #answers = new Map<ClusterName, Promise<boolean>>();
  readonly #silentMs = new Map<ClusterName, number>();

  constructor(clock: Clock, federation: Federation, signatures: ClusterSignatures) {
    this.#clock = clock;
    this.#federation = federation;
    this.#signatures = signatures;
  }

  /**
   * Updates the certificates and signing status stored for the other clusters. Called before each reconciliation round.
   */
  async learn(view: StoreView, writer: LocalClusterWriter): Promise<void> {
    this.#answers.clear();
    const names = this.#federation.members().flatMap(({ name, isWitness }) => (isWitness ? [] : [name]));
    // The entries are reloaded while a cluster is untrusted, because the administrator may have accepted its new
    // certificate.
    if (this.#stored === undefined || names.some((name) => this.isStranger(name))) await this.#load(writer);
    const earlier = new Set<ClusterName>();
    for (const name of names) {
      const author = this.#signatures.authorOf(name);
      if (author === undefined || name === this.#federation.self) continue;
      if (Object.keys(this.#entries).length < ENTRIES_MAX) this.#entries[`first.${name}`] ??= author;
      if (this.signs(name)) continue;
      const opener = getClusterRecord<Opener>(view, OPENERS + name);
      if (await this.#signatures.verify(name, ['signs', author], opener?.signature)) this.#noteSigner(name);
      else if (opener?.version === 1) earlier.add(name);
    }
    this.#earlier = earlier;
    if (deepEqual(this.#entries, this.#stored)) return;
    const entries = { ...this.#entries };
    await writeEntries(writer, entries);
    this.#stored = entries;
  }

  async #load({ client }: LocalClusterWriter): Promise<void> {
    let data: Entries = {};
    try {
      const { name, namespace } = KNOWN_CLUSTERS_CONFIG_MAP;
      data = (await client.get<KubeObject & { data?: Entries }>(CONFIG_MAPS, name, { namespace })).data ?? {};
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
    }
    const federation = this.#federation.id;
    this.#stored = data;
    this.#entries = { ...this.#entries, ...(data['federation'] === federation && data), federation };
  }

  /** Announces that this cluster signs all that it writes. */
  async announce(view: StoreView, writes: { put(key: string, record: object): void }): Promise<void> {
    const { self } = this.#federation;
    const author = this.#signatures.authorOf(self);
    if (author === undefined || getClusterRecord<Opener>(view, OPENERS + self)?.author === author) return;
    const signature = await this.#signatures.sign(['signs', author]);
    writes.put(OPENERS + self, { version: 2, author, signature } satisfies Opener);
  }

  /**
   * Whether a cluster uses the name of an earlier cluster with a different certificate, and the administrator has not
   * confirmed that it is the same one.
   */
  isStranger(cluster: ClusterName): boolean {
    const author = this.#signatures.authorOf(cluster);
    return cluster !== this.#federation.self && author !== undefined && this.#entries[`first.${cluster}`] !== author;
  }

  signs(cluster: ClusterName): boolean {
    const author = this.#signatures.authorOf(cluster);
    return author !== undefined && this.#entries[`signs.${cluster}`] === author;
  }

  /** Whether a cluster runs an earlier release that does not sign records, and has never run a release that does. */
  isEarlier(cluster: ClusterName): boolean {
    return this.#earlier.has(cluster);
  }

  /** Whether an unsigned shared record in the given cluster's name may be accepted. */
  mayBeUnsigned(cluster: ClusterName): Promise<boolean> {
    let answer = this.#answers.get(cluster);
    if (answer === undefined) this.#answers.set(cluster, (answer = this.#ask(cluster)));
    return answer;
  }

  async #ask(cluster: ClusterName): Promise<boolean> {
    if (this.#signatures.authorOf(cluster) === undefined) return false;
    if (this.#clock.monotonicMs() - (this.#silentMs.get(cluster) ?? -Infinity) < SILENT_MS) return !this.signs(cluster);
    try {
      const answer = await this.#federation.ask(cluster, OWNER_CLUSTER_CONFIRM_PATH, {}, { timeoutMs: ASK_TIMEOUT_MS });
      if ((answer as { signs?: unknown }).signs !== true) return true;
      this.#noteSigner(cluster);
    } catch {
      // For an unreachable cluster the stored information is used, because its workloads must fail over even if it runs
      // an earlier release.
      this.#silentMs.set(cluster, this.#clock.monotonicMs());
    }
    return !this.signs(cluster);
  }

  #noteSigner(cluster: ClusterName): void {
    const author = this.#signatures.authorOf(cluster);
    if (author !== undefined) this.#entries[`signs.${cluster}`] = author;
  }
}

/**
 * Records the administrator's confirmation that a cluster with a new certificate is the same cluster that had the name
 * before.
 */
export async function trustRejoinedCluster(
  { client, term }: LocalClusterWriter,
  cluster: ClusterName,
  author: ClusterAuthorId,
): Promise<void> {
  const { name, namespace } = KNOWN_CLUSTERS_CONFIG_MAP;
  const body = { data: { [`first.${cluster}`]: author } };
  try {
    await client.patch(
      CONFIG_MAPS,
      name,
      { type: 'merge', body },
      { namespace, term, fieldManager: FEDERATION_FIELD_MANAGER },
    );
  } catch (error) {
    // Without the ConfigMap no certificate is remembered, and the current ones will be trusted.
    if (!isApiError(error, 'NotFound')) throw error;
  }
}

async function writeEntries({ client, term }: LocalClusterWriter, data: Entries): Promise<void> {
  const { name, namespace } = KNOWN_CLUSTERS_CONFIG_MAP;
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: KNOWN_CLUSTERS_CONFIG_MAP, data };
  const options = { namespace, term, fieldManager: FEDERATION_FIELD_MANAGER, force: true };
  await client.patch(CONFIG_MAPS, name, { type: 'apply', body }, options);
}
