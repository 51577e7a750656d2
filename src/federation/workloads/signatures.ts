/**
 * Cryptography with the key that a cluster joined with: signing statements, and deriving a secret shared with one other
 * cluster. Both use the certificates that this cluster has pinned, so neither depends on the federation's leader.
 */
import { assert, isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Federation } from '#src/federation/federation.ts';
import { clusterAuthorId, type ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';

/**
 * A list of JSON values to sign. The first names the kind of statement, so that one kind can never be mistaken for
 * another.
 */
export type SignedStatement = readonly [kind: string, ...content: unknown[]];

type Signer = Pick<Federation, 'id' | 'members' | 'certificateOf' | 'privateKeyPem'>;

interface Pinned {
  certificatePem: string;
  author: ClusterAuthorId;
  shared?: Uint8Array;
}

export class ClusterSignatures {
  readonly #crypto: Crypto;
  readonly #federation: Signer;
  readonly #privateKeyPem: string;
  #pinned = new Map<ClusterName, Pinned | undefined>();

  constructor(crypto: Crypto, federation: Signer) {
    assert(federation.privateKeyPem !== undefined, 'a cluster that runs workloads has its key');
    this.#crypto = crypto;
    this.#federation = federation;
    this.#privateKeyPem = federation.privateKeyPem;
  }

  /** Reloads the current members and their certificates. */
  refresh(): void {
    const pinned = (name: ClusterName): Pinned | undefined => {
      const certificatePem = this.#federation.certificateOf?.(name);
      if (typeof certificatePem !== 'string') return undefined;
      const known = this.#pinned.get(name);
      return known?.certificatePem === certificatePem
        ? known
        : { certificatePem, author: clusterAuthorId(name, certificatePem) };
    };
    this.#pinned = new Map(this.#federation.members().map(({ name }) => [name, pinned(name)]));
  }

  /** The author id of a cluster; undefined if it is not a member, or has only just joined. */
  authorOf(cluster: ClusterName): ClusterAuthorId | undefined {
    return this.#pinned.get(cluster)?.author;
  }

  /** Whether a cluster is a member whose certificate is not pinned yet, so that its signatures cannot be verified. */
  isArriving(cluster: ClusterName): boolean {
    return this.#pinned.has(cluster) && this.#pinned.get(cluster) === undefined;
  }

  async sign(statement: SignedStatement): Promise<string> {
    return (await this.#crypto.sign(this.#privateKeyPem, this.#bytesOf(statement))).toBase64();
  }

  async verify(cluster: ClusterName, statement: SignedStatement, signature: unknown): Promise<boolean> {
    const pinned = this.#pinned.get(cluster);
    if (pinned === undefined || typeof signature !== 'string' || !/^[A-Za-z\d+/]{86}==$/u.test(signature)) return false;
    const bytes = Uint8Array.fromBase64(signature);
    return await this.#crypto.verifySignature(pinned.certificatePem, this.#bytesOf(statement), bytes);
  }

  /**
   * Derives a 32-byte pad for this statement that only this cluster and the other one can compute. Undefined if the
   * other has no usable certificate.
   */
  padWith(cluster: ClusterName, statement: SignedStatement): Uint8Array | undefined {
    const pinned = this.#pinned.get(cluster);
    if (pinned === undefined) return undefined;
    try {
      pinned.shared ??= this.#crypto.agree(this.#privateKeyPem, pinned.certificatePem);
    } catch (error) {
      if (isKontikiError(error, 'CERTIFICATE_INVALID')) return undefined;
      throw error;
    }
    return this.#crypto.sha256(Uint8Array.of(...pinned.shared, ...this.#bytesOf(statement)));
  }

  /**
   * The bytes that are signed for a statement. The same key also signs certificates, but those begin with the byte 0x30
   * and a statement never does, so neither signature can pass for the other. The federation's id is included, so that a
   * statement is valid in one federation only.
   */
  #bytesOf(statement: SignedStatement): Uint8Array {
    return new TextEncoder().encode(JSON.stringify(['kontiki federation', this.#federation.id, ...statement]));
  }
}
