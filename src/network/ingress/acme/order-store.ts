/**
 * Reads and writes the Secrets of certificates on the leader's node. Its writes are rejected once the leader's term has
 * ended.
 */
import type { Secret } from '#src/api/objects/namespace.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { type Client, found } from '#src/client/client.ts';
import { ACME_ORDERS_NAMESPACE, acmeNameHash, decodeSecretValue, encodeSecretValue } from './orders.ts';

/** Returns the name of the Secret with the cluster's account key. There is one for each authority. */
const accountNameOf = (directory: string): string => `kontiki-acme-account-${acmeNameHash(directory)}`;

const SECRETS: ResourceRef = { group: '', version: 'v1', resource: 'secrets' };
const KEY = 'account.key';

export interface AcmeSecretStore {
  read(namespace: string, name: string): Promise<Secret | undefined>;
  /** Writes a Secret. `before` is the Secret being replaced; the write fails if it has changed meanwhile. */
  write(secret: Secret, before: Secret | undefined): Promise<void>;
  /** Deletes the Secret of a certificate order. */
  drop(name: string): Promise<void>;
  /** Returns the cluster's account key for this authority, and creates it if there is none. */
  accountKey(directory: string): Promise<string>;
}

export function createAcmeSecretStore(client: Client, crypto: Crypto, term: number): AcmeSecretStore {
  const vault: AcmeSecretStore = {
    read: (namespace, name) => found(client.get<Secret>(SECRETS, name, { namespace })),
    async write(secret, before) {
      const stamp = before?.metadata;
      const metadata = { ...secret.metadata, resourceVersion: stamp?.resourceVersion, uid: stamp?.uid };
      if (before === undefined) await client.create<Secret>(SECRETS, secret, { term });
      else await client.update<Secret>(SECRETS, { ...secret, metadata } as Secret, { term });
    },
    async drop(name) {
      await found(client.delete(SECRETS, name, { namespace: ACME_ORDERS_NAMESPACE, term }));
    },
    async accountKey(directory) {
      const name = accountNameOf(directory);
      const known = decodeSecretValue((await vault.read(ACME_ORDERS_NAMESPACE, name))?.data?.[KEY]);
      if (known !== '') return known;
      const { privateKeyPem } = await crypto.generateKeyPair();
      const metadata = { namespace: ACME_ORDERS_NAMESPACE, name, annotations: { 'kontiki/acme-for': directory } };
      const secret = { apiVersion: 'v1', kind: 'Secret', metadata, data: { [KEY]: encodeSecretValue(privateKeyPem) } };
      await vault.write(secret, undefined);
      return privateKeyPem;
    },
  };
  return vault;
}
