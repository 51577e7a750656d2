/**
 * Encryption at rest: Secrets, and other resources that the operator names, are stored as encrypted values, and so are
 * encrypted in the log, in snapshots, on other members and in backups. Values are encrypted before they are proposed
 * and decrypted when the registry reads them, so conditions, revisions, watches and replica hashes work as for any
 * other value.
 * Owns: the records below /kontiki/sealing/.
 * Read next: keyring.ts (the format of a value, the records), decrypting-view.ts, keeper.ts (the leader's work), orders.ts
 * (the operator's commands).
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type {
  Proposer,
  StoreKey,
  StoreOperation,
  Transaction,
  TransactionCondition,
  TransactionResult,
} from '#src/base/store/command.ts';
import type { StoreReader, StoreView } from '#src/base/store/view.ts';
import { createEncryptionReconciler, type EncryptionReconciler, type EncryptionReconcilerOptions } from './keeper.ts';
import {
  ACTIVE_DATA_KEY_PREFIX,
  type ClusterKeys,
  DEFAULT_ENCRYPTED_RESOURCES,
  encryptedKeyPrefixes,
  ENCRYPTION_SETTINGS_KEY,
  Keyring,
  resourceKeyPrefixOf,
} from './keyring.ts';
import { DecryptingStoreView, ValueDecrypter } from './decrypting-view.ts';
import { createEncryptionAdmin, type EncryptionAdmin } from './orders.ts';
import { encryptRevisionSplitValue } from './encrypted-value.ts';

/** How long Secrets of a new cluster wait for the first key. */
const FIRST_KEY_MS = 10_000;

export interface EncryptionAtRestOptions extends Pick<
  EncryptionReconcilerOptions,
  'isNew' | 'commandVersion' | 'appliedIndex' | 'forgetHistory'
> {
  crypto: Crypto;
  /** The cluster keys for a given state. The first one encrypts the data keys in the store; all of them can decrypt. */
  clusterKeys: ClusterKeys;
  random: Random;
  clock: Clock;
  log: Log;
  /** The proposer and reader of the raw store, with values as they are stored. */
  proposer: Proposer;
  reader: StoreReader;
}

export interface EncryptionAtRest {
  /** The proposer and reader for the registry, which deal only in plaintext values. */
  proposer: Proposer;
  reader: StoreReader;
  reconciler: EncryptionReconciler;
  admin: EncryptionAdmin;
  /** Whether the objects of this resource are to be encrypted. */
  isWanted: (group: string, resource: string) => boolean;
  /**
   * Returns the log index before which no log entry or snapshot may remain on any disk; 0 if there is no such limit.
   */
  cleanIndex(): number;
}

export function createEncryptionAtRest(options: EncryptionAtRestOptions): EncryptionAtRest {
  const { crypto, reader, proposer, clock, isNew } = options;
  const log = options.log.scope('sealing');
  const keyring = new Keyring(crypto, options.clusterKeys);
  const decrypter = new ValueDecrypter({ crypto, keyring, log });
  const view = (): StoreView => reader.local();
  const opened = new WeakMap<StoreView, StoreView>();
  const open = (stored: StoreView): StoreView => {
    let known = opened.get(stored);
    if (known === undefined) opened.set(stored, (known = new DecryptingStoreView(stored, decrypter)));
    return known;
  };
  const shared = { ...options, log, keyring, decrypter, view };
  return {
    proposer: sealingProposer({ proposer, crypto, clock, keyring, view, patienceMs: isNew ? FIRST_KEY_MS : 0 }),
    reader: {
      confirm: (freshness, how) => reader.confirm(freshness, how).then(open),
      local: () => open(reader.local()),
      ageMs: () => reader.ageMs(),
    },
    reconciler: createEncryptionReconciler(shared),
    admin: createEncryptionAdmin(shared),
    isWanted: (group, resource) =>
      keyring.settings(view())?.resources[group === '' ? resource : `${group}/${resource}`] === true,
    cleanIndex: () => keyring.settings(view())?.cleanIndex ?? 0,
  };
}

const CHECK_MS = 20;
const FIRST_PREFIXES = Object.keys(DEFAULT_ENCRYPTED_RESOURCES).map(resourceKeyPrefixOf);

interface SealingProposerOptions {
  proposer: Proposer;
  crypto: Crypto;
  clock: Clock;
  keyring: Keyring;
  view: () => StoreView;
  /**
   * How long a write waits for the first key, which a new cluster has soon after its first election. 0 means no wait.
   */
  patienceMs: number;
}

/**
 * Wraps a proposer so that it encrypts values on their way into the log. Each transaction gets a condition: when the
 * entry is applied, the key, or the setting to store this resource in plaintext, must still be current. So a node that
 * is behind never writes plaintext by mistake and never uses a key that is about to be dropped; its write is replanned
 * instead.
 */
function sealingProposer(options: SealingProposerOptions): Proposer {
  const { proposer, clock, keyring, view } = options;
  const untilMs = clock.monotonicMs() + options.patienceMs;
  const isReady = (): boolean => clock.monotonicMs() >= untilMs || keyring.settings(view()) !== undefined;

  async function whenReady(
    transactions: Transaction[],
    how: Parameters<Proposer['propose']>[1],
  ): Promise<TransactionResult[]> {
    while (!isReady()) await pause(clock, CHECK_MS);
    return await proposer.propose(sealedOf(options, transactions), how);
  }

  return {
    // This method is not async, so that other writes do not pay for an extra promise.
    propose(transactions, how) {
      const settings = keyring.settings(view());
      const prefixes = settings === undefined ? FIRST_PREFIXES : encryptedKeyPrefixes(settings);
      if (!transactions.some(({ operations }) => operations.some((one) => isIn(prefixes, one))))
        return proposer.propose(transactions, how);
      return whenReady(transactions, how);
    },
  };
}

const isIn = (prefixes: readonly StoreKey[], operation: StoreOperation): boolean =>
  operation.type === 'put' && prefixes.some((prefix) => operation.key.startsWith(prefix));

function sealedOf(
  { crypto, keyring, view: viewOf }: SealingProposerOptions,
  transactions: Transaction[],
): Transaction[] {
  const view = viewOf();
  const settings = keyring.settings(view);
  const resources = settings?.resources ?? DEFAULT_ENCRYPTED_RESOURCES;
  const prefixes = Object.entries(resources).flatMap(([name, isWanted]) =>
    isWanted ? [resourceKeyPrefixOf(name)] : [],
  );
  const by = settings === undefined || settings.isOff === true ? undefined : keyring.sealing(view);
  const still: TransactionCondition =
    by === undefined ? unchanged(view) : { type: 'exists', key: ACTIVE_DATA_KEY_PREFIX + by.id };
  return transactions.map((transaction) => {
    if (!transaction.operations.some((one) => isIn(prefixes, one))) return transaction;
    const operations = transaction.operations.map((one) =>
      by !== undefined && one.type === 'put' && isIn(prefixes, one)
        ? { ...one, ...encryptRevisionSplitValue(crypto, by, one.key, one) }
        : one,
    );
    // The new condition goes last, because callers identify their own conditions by index.
    return { conditions: [...transaction.conditions, still], operations };
  });
}

function unchanged(view: StoreView): TransactionCondition {
  const value = view.get(ENCRYPTION_SETTINGS_KEY);
  return value === undefined
    ? { type: 'absent', key: ENCRYPTION_SETTINGS_KEY }
    : { type: 'modRevision', key: ENCRYPTION_SETTINGS_KEY, revision: value.modRevision };
}
