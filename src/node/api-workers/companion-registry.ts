/**
 * The registry of a server's helper process, built on that process's copy of the server's store (feed.ts).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { NodeKeys, StoredNodeIdentity } from '#src/cluster/identity.ts';
import { decodeHexOrZeros } from '#src/cluster/join.ts';
import { allClusterKeys, keyringForStoreState } from '#src/cluster/own-key.ts';
import { type ClusterRecords, createClusterRecords } from '#src/cluster/records.ts';
import { createEncryptionAtRest, type EncryptionAtRest } from '#src/server/registry/encryption/encryption.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { NodeConfig } from '../settings/config.ts';
import { createServerRegistry, type RegistryServerDependencies } from '../shared-parts.ts';

/** The keys that a helper process needs to serve the API and read the state. */
export type HelperProcessKeys = Omit<NodeKeys, 'peer' | 'sealedTrust'>;

export interface RegistrySettings {
  config: Pick<NodeConfig, 'access' | 'network' | 'podSecurity' | 'times' | 'logLevel'>;
  identity: Pick<StoredNodeIdentity, 'clusterId' | 'ranges'>;
}

export function helperProcessKeysOf({ peer: _peer, sealedTrust: _sealed, ...keys }: NodeKeys): HelperProcessKeys {
  return keys;
}

/** Fills in an empty peer certificate, since a helper process has no peer links. */
export const withEmptyPeerKey = (keys: HelperProcessKeys): NodeKeys => ({
  ...keys,
  peer: { certificatePem: '', privateKeyPem: '' },
});

export function registrySettingsOf(config: NodeConfig, { clusterId, ranges }: StoredNodeIdentity): RegistrySettings {
  const { access, network, podSecurity, times, logLevel } = config;
  return {
    config: {
      network,
      times,
      logLevel,
      ...(access === undefined ? {} : { access }),
      ...(podSecurity === undefined ? {} : { podSecurity }),
    },
    identity: { clusterId, ranges },
  };
}

const NO_WRITES: Proposer = {
  propose: () => Promise.reject(new KontikiError('API_WORKER', 'this process writes nothing', 'elsewhere')),
};

export function createHelperProcessRegistry(
  options: RegistrySettings & {
    ports: Pick<Ports, 'clock' | 'random' | 'log' | 'crypto' | 'http' | 'jwtVerifier'>;
    keys: NodeKeys;
    reader: StoreReader;
    /**
     * The connection to the server for writes. Its proposer receives plaintext values, which the server encrypts. If
     * absent, this process only reads stored objects.
     */
    server?: { proposer: Proposer; links: RegistryServerDependencies };
  },
): { registry: Registry; records: ClusterRecords; isConfidential: EncryptionAtRest['isWanted'] } {
  const { ports, config, identity, keys, reader, server } = options;
  const { clock, random, crypto, log } = ports;
  const records = createClusterRecords({ proposer: NO_WRITES, reader, clock });
  const opened = createEncryptionAtRest({
    clock,
    random,
    crypto,
    log,
    reader,
    proposer: NO_WRITES,
    isNew: false,
    clusterKeys: (view) => allClusterKeys(keyringForStoreState(keys, view)).map(decodeHexOrZeros),
    // These values are stubs: only the leader's key management uses them, and it never runs in a helper process.
    commandVersion: () => 0,
    appliedIndex: () => 0,
    forgetHistory: () => undefined,
  });
  const sealing = { reader: opened.reader, proposer: server?.proposer ?? NO_WRITES };
  const registry = createServerRegistry({ ports, config, identity, keys, records, sealing, links: server?.links });
  return { registry, records, isConfidential: opened.isWanted };
}
