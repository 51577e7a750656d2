/**
 * The leader's work on encrypted values. It creates the first key, rewrites each value into the form that the settings
 * require, and drops old keys. All its progress is in the store, so another leader can resume at any step:
 *
 * - rewriting: values in plaintext, or under an old key, are rewritten in small batches
 * - waiting: the history still has the earlier versions, which a watch may request
 * - clean: the old keys are dropped, and each node removes older logs and snapshots (`cleanIndex`)
 */
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import {
  ENCRYPTION_MARKER_KEY,
  type Proposer,
  type StoredValue,
  type StoreKey,
  type StoreOperation,
  type Transaction,
  type TransactionCondition,
} from '#src/base/store/command.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { StoreView } from '#src/base/store/view.ts';
import {
  ACTIVE_DATA_KEY_PREFIX,
  clusterKeyUnchangedCondition,
  DEFAULT_ENCRYPTED_RESOURCES,
  ENCRYPTION_SETTINGS_KEY,
  type EncryptionSettings,
  type Keyring,
  listDataKeys,
  OLD_DATA_KEYS_PREFIX,
  putEncryptionRecord,
  resourceKeyPrefixOf,
} from './keyring.ts';
import type { ValueDecrypter } from './decrypting-view.ts';
import {
  type DataEncryptionKey,
  dataKeyIdOf,
  encryptRevisionSplitValue,
  isEncryptedValue,
  splitValueAtRevision,
} from './encrypted-value.ts';

/** The command version at which all members can read encrypted values. */
export const ENCRYPTION_COMMAND_VERSION = 3;
/** The pause between two batches, so that other writes proceed. */
const REST_MS = 20;
const LOT_OBJECTS = 64;
const LOT_BYTES = 256 * 1024;
const CHECK_MS = 1000;
/** The check interval in a new cluster, short so that the first key exists before the first Secret. */
const FIRST_CHECK_MS = 20;
/**
 * The delay before a leader's first check in an existing cluster. The check takes several ms, so the writes that waited
 * for the leader go first.
 */
const LATER_MS = 50;
/**
 * How often the store is rescanned for values that are not encrypted as the settings require. After a change of the
 * settings, a lagging member keeps writing in the old form until it has the change; that ends once the history is
 * compacted past the change.
 */
const PASS_INTERVAL_MS = 600_000;
const STALE_PASS_INTERVAL_MS = 2000;
const DEADLINE_MS = 10_000;
/** A key is rotated automatically after this time. */
export const ENCRYPTION_KEY_LIFETIME_MS = 365 * 86_400_000;

export interface EncryptionReconcilerOptions {
  /** The raw proposer, not the registry's, because the keeper reads and writes values as they are stored. */
  proposer: Proposer;
  view: () => StoreView;
  keyring: Keyring;
  decrypter: ValueDecrypter;
  crypto: Crypto;
  random: Random;
  clock: Clock;
  log: Log;
  /** Whether this process created the cluster, in which case nothing can have been stored in plaintext. */
  isNew: boolean;
  commandVersion: () => number;
  appliedIndex: () => number;
  /** Compacts the history up to this revision immediately. Only the leader may call it. */
  forgetHistory: (revision: number) => void;
}

export interface EncryptionReconciler {
  start(term: number): void;
  stop(): void;
}

export function createEncryptionReconciler(options: EncryptionReconcilerOptions): EncryptionReconciler {
  const { clock, log } = options;
  let leading: number | undefined;
  let office: Leadership | undefined;
  let isBeginning = options.isNew;
  const loop = createLoop({
    clock,
    run: () => office?.round(),
    pauseMs: CHECK_MS,
    failed: (error) =>
      log.warn('failed to update the encryption of stored objects; retrying', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'encryption',
      effect: 'Stored objects are not encrypted with the current key.',
      needsLeader: true,
    },
  });
  return {
    start(term) {
      leading = term;
      office = new Leadership(options, () => leading === term);
      loop.stop();
      loop.start(isBeginning ? 0 : LATER_MS);
      isBeginning = false;
    },
    stop() {
      leading = undefined;
      loop.stop();
    },
  };
}

interface Settled {
  settings: EncryptionSettings;
  key: string | undefined;
  /** The revision since which every value has been encrypted as the settings require. */
  revision: number;
  /** The revision and the time of the last scan. */
  seenRevision: number;
  atMs: number;
  /** The number of values that could not be decrypted, and so were left in their old form. */
  unreadable: number;
}

/** The re-encryption work of one leader in one term. */
class Leadership {
  readonly #of: EncryptionReconcilerOptions;
  readonly #leads: () => boolean;
  /** The settings and the revision at which every value was last found to be encrypted as required. */
  #settled: Settled | undefined;

  constructor(of: EncryptionReconcilerOptions, leads: () => boolean) {
    this.#of = of;
    this.#leads = leads;
  }

  /** Runs one step of the re-encryption work, and returns the time until the next step. */
  async round(): Promise<number> {
    const { keyring, view: viewOf, commandVersion, isNew, clock } = this.#of;
    const view = viewOf();
    const settings = keyring.settings(view);
    if (commandVersion() < ENCRYPTION_COMMAND_VERSION)
      return isNew && settings === undefined ? FIRST_CHECK_MS : CHECK_MS;
    if (settings === undefined) {
      await this.#begin();
      return 0;
    }
    const [active] = listDataKeys(view, ACTIVE_DATA_KEY_PREFIX);
    if (
      settings.isOff !== true &&
      (active === undefined || clock.wallMs() - active.record.madeMs > ENCRYPTION_KEY_LIFETIME_MS)
    ) {
      await this.#of.proposer.propose([dataKeyRotationTransaction(this.#of)], { deadlineMs: DEADLINE_MS });
      return 0;
    }
    const settled = this.#settled;
    const isKnown = settled?.settings === settings && settled.key === active?.id;
    const intervalMs = settings.isStale === true ? STALE_PASS_INTERVAL_MS : PASS_INTERVAL_MS;
    const isDue = isKnown && view.revision !== settled.seenRevision;
    if (!isKnown || (isDue && clock.monotonicMs() - settled.atMs >= intervalMs)) {
      await this.#pass(settings, settings.isOff === true ? undefined : active?.id);
      return 0;
    }
    return await this.#finish(settings, settled);
  }

  async #begin(): Promise<void> {
    const { proposer, keyring, random, clock, isNew, log, view: viewOf } = this.#of;
    const view = viewOf();
    const { id, record } = keyring.make(view, random, clock.wallMs());
    const settings: EncryptionSettings = {
      resources: DEFAULT_ENCRYPTED_RESOURCES,
      ...(isNew ? {} : { isStale: true }),
    };
    const conditions: TransactionCondition[] = [
      { type: 'absent', key: ENCRYPTION_SETTINGS_KEY },
      clusterKeyUnchangedCondition(view),
    ];
    const operations = [
      putEncryptionRecord(ENCRYPTION_MARKER_KEY, {}),
      putEncryptionRecord(ACTIVE_DATA_KEY_PREFIX + id, record),
      putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, settings),
    ];
    await proposer.propose([{ conditions, operations }], { deadlineMs: DEADLINE_MS });
    log.info('Secrets are stored encrypted from now on', { key: id });
  }

  /** Rewrites all values that are not encrypted as the settings require. */
  async #pass(settings: EncryptionSettings, active: string | undefined): Promise<void> {
    const { view, clock, log } = this.#of;
    const seenRevision = view().revision;
    let written = 0;
    let unreadable = 0;
    for (const [resource, isWanted] of Object.entries(settings.resources)) {
      const prefix = resourceKeyPrefixOf(resource);
      const wanted = isWanted ? active : undefined;
      for (let from: StoreKey | undefined = prefix; from !== undefined && this.#leads();) {
        const { lot, next, ...found } = this.#lotFrom(from, `${prefix}~`, wanted);
        if (lot.length > 0) await this.#of.proposer.propose(lot, { deadlineMs: DEADLINE_MS });
        written += lot.length;
        unreadable += found.unreadable;
        from = next;
        await new Promise<void>((resolve) => {
          if (lot.length > 0) clock.after(REST_MS, resolve);
          else clock.soon(resolve);
        });
      }
    }
    if (written > 0) {
      log.info('rewrote stored objects with the current encryption settings', {
        objects: written,
        key: active ?? 'none',
      });
      // A rewrite may have lost a race, so the work is done only after a pass that finds nothing.
      this.#settled = undefined;
    } else if (this.#leads()) {
      const before = this.#settled;
      const isSame = before?.settings === settings && before.key === active;
      const revision = isSame ? before.revision : view().revision;
      this.#settled = { settings, key: active, revision, seenRevision, atMs: clock.monotonicMs(), unreadable };
    }
  }

  #lotFrom(
    from: StoreKey,
    to: StoreKey,
    wanted: string | undefined,
  ): { lot: Transaction[]; next: StoreKey | undefined; unreadable: number } {
    const { view: viewOf, keyring } = this.#of;
    const view = viewOf();
    const by = wanted === undefined ? undefined : keyring.find(view, wanted);
    const lot: Transaction[] = [];
    let bytes = 0;
    let unreadable = 0;
    const { items, more } = view.range({ from, to, limit: 4 * LOT_OBJECTS, bytesMax: 4 * LOT_BYTES, uncounted: true });
    for (const { key, value } of items) {
      const isRight = isEncryptedValue(value) ? dataKeyIdOf(value) === wanted : wanted === undefined;
      if (isRight) continue;
      const put = this.#rewritten(view, key, value, by);
      if (put === undefined) {
        unreadable += 1;
        continue;
      }
      bytes += value.bytes.length;
      lot.push({ conditions: [{ type: 'modRevision', key, revision: value.modRevision }], operations: [put] });
      if (lot.length >= LOT_OBJECTS || bytes >= LOT_BYTES) return { lot, next: `${key}\0`, unreadable };
    }
    const last = items.at(-1);
    return { lot, next: more && last !== undefined ? `${last.key}\0` : undefined, unreadable };
  }

  /** Returns the operation that rewrites a value; undefined if the value cannot be decrypted, which is reported. */
  #rewritten(
    view: StoreView,
    key: StoreKey,
    value: StoredValue,
    by: DataEncryptionKey | undefined,
  ): StoreOperation | undefined {
    const { crypto, decrypter } = this.#of;
    const opened = decrypter.open(view, key, value);
    if (typeof opened === 'string') return undefined;
    const halves = splitValueAtRevision(opened);
    return { type: 'put', key, ...(by === undefined ? halves : encryptRevisionSplitValue(crypto, by, key, halves)) };
  }

  /** Drops the old keys and history, once every value has been encrypted as required since the given revision. */
  async #finish(settings: EncryptionSettings, { revision: settledRevision, unreadable }: Settled): Promise<number> {
    const { view: viewOf, proposer, appliedIndex, forgetHistory, log } = this.#of;
    const view = viewOf();
    const old = listDataKeys(view, OLD_DATA_KEYS_PREFIX);
    // The encryption marker key is kept while any value is still encrypted, even an unreadable value, because an older
    // release must never encounter such a value.
    const isOpen = settings.isOff === true && unreadable === 0 && view.get(ENCRYPTION_MARKER_KEY) !== undefined;
    if (old.length === 0 && settings.isStale !== true && !isOpen) return CHECK_MS;
    if (view.compactedRevision <= settledRevision) {
      if (settings.isHurried !== true) return CHECK_MS;
      // An idle cluster gets a dummy write, because the history can only be compacted up to a later revision.
      if (view.revision <= settledRevision) await this.#touch();
      forgetHistory(viewOf().revision);
      return FIRST_CHECK_MS * 5;
    }
    const { isStale: _done, isHurried: _over, ...rest } = settings;
    const conditions: TransactionCondition[] = [sameEncryptionSettingsCondition(view)];
    const operations: StoreOperation[] = [
      ...old.map(({ id }): StoreOperation => ({ type: 'delete', key: OLD_DATA_KEYS_PREFIX + id })),
      ...(isOpen ? [{ type: 'delete' as const, key: ENCRYPTION_MARKER_KEY }] : []),
      putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, {
        ...rest,
        ...(settings.isOff === true ? {} : { cleanIndex: appliedIndex() }),
      }),
    ];
    await proposer.propose([{ conditions, operations }], { deadlineMs: DEADLINE_MS });
    log.info('finished applying the encryption-at-rest settings; older object versions are compacted', {
      keysDropped: old.length,
    });
    return FIRST_CHECK_MS;
  }

  async #touch(): Promise<void> {
    const key = '/kontiki/sealing/touched';
    await this.#of.proposer.propose([{ conditions: [], operations: [putEncryptionRecord(key, {})] }], {
      deadlineMs: DEADLINE_MS,
    });
  }
}

export function sameEncryptionSettingsCondition(view: StoreView): TransactionCondition {
  return {
    type: 'modRevision',
    key: ENCRYPTION_SETTINGS_KEY,
    revision: view.get(ENCRYPTION_SETTINGS_KEY)?.modRevision ?? 0,
  };
}

/** Returns the transaction that creates a new key for new values. The previous key is then used only for decryption. */
export function dataKeyRotationTransaction(
  { view: viewOf, keyring, random, clock }: Pick<EncryptionReconcilerOptions, 'view' | 'keyring' | 'random' | 'clock'>,
  changes: Partial<EncryptionSettings> = {},
): Transaction {
  const view = viewOf();
  const { id, record } = keyring.make(view, random, clock.wallMs());
  const before = listDataKeys(view, ACTIVE_DATA_KEY_PREFIX);
  const settings = keyring.settings(view);
  return {
    conditions: [
      sameEncryptionSettingsCondition(view),
      clusterKeyUnchangedCondition(view),
      ...before.map((one): TransactionCondition => ({ type: 'exists', key: ACTIVE_DATA_KEY_PREFIX + one.id })),
    ],
    operations: [
      putEncryptionRecord(ENCRYPTION_MARKER_KEY, {}),
      putEncryptionRecord(ACTIVE_DATA_KEY_PREFIX + id, record),
      ...retireActiveDataKeys(view),
      putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, { ...settings, isStale: true, ...changes }),
    ],
  };
}

/** Returns the operations that turn the active keys into decrypt-only keys. */
export function retireActiveDataKeys(view: StoreView): StoreOperation[] {
  return listDataKeys(view, ACTIVE_DATA_KEY_PREFIX).flatMap(({ id, record }): StoreOperation[] => [
    { type: 'delete', key: ACTIVE_DATA_KEY_PREFIX + id },
    putEncryptionRecord(OLD_DATA_KEYS_PREFIX + id, record),
  ]);
}
