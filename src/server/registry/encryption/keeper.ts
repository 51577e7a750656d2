/**
 * The leader's work on encrypted values. It makes the first key, gives each value the form that the settings want, and drops old
 * keys. All of its progress is in the store, so that another leader can resume at any step:
 *
 *   rewriting   values in clear, or under an old key, are rewritten in small batches
 *   waiting     the history still has what was there before; a watch may ask for it
 *   clean       the old keys are dropped, and each node removes older logs and snapshots (`cleanIndex`)
 */
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import {
  type Condition,
  type Key,
  type Operation,
  type Proposer,
  SEALED_KEY,
  type Transaction,
  type Value,
} from '#src/base/store/command.ts';
import { messageOf } from '#src/base/fault.ts';
import type { StoreView } from '#src/base/store/view.ts';
import {
  FIRST_RESOURCES,
  type Keyring,
  keysIn,
  OLD_KEYS,
  prefixOf,
  putRecord,
  sameClusterKey,
  SEALING_KEY,
  type SealingSettings,
  SETTINGS,
} from './keyring.ts';
import type { Opener } from './opened-view.ts';
import { halvesOf, isSealed, keyIdOf, sealHalves, type SealKey } from './sealed-value.ts';

/** The command version at which all members can read encrypted values. */
export const VERSION = 3;
/** The pause between two batches, so that other writes proceed. */
const REST_MS = 20;
const LOT_OBJECTS = 64;
const LOT_BYTES = 256 * 1024;
const CHECK_MS = 1000;
/** A new cluster gets its first key before its first Secret. */
const FIRST_CHECK_MS = 20;
/** Every other leader answers the writes that have waited for it before it looks: its first look takes several ms. */
const LATER_MS = 50;
/**
 * Stragglers are looked for this often: values that were in no wanted form after all. After a change of the settings a member that is
 * behind still writes as before, until it has them; that is over when the history ends behind the change.
 */
const PASS_INTERVAL_MS = 600_000;
const STALE_PASS_INTERVAL_MS = 2000;
const DEADLINE_MS = 10_000;
/** A key is replaced after this time even if nobody asks for it. */
export const KEY_LIFE_MS = 365 * 86_400_000;

export interface KeeperOptions {
  /** Not the registry's: the keeper sees and writes values as they are stored. */
  proposer: Proposer;
  view: () => StoreView;
  keyring: Keyring;
  opener: Opener;
  crypto: Crypto;
  random: Random;
  clock: Clock;
  log: Log;
  /** This process has begun the cluster: nothing can have been stored in clear. */
  isNew: boolean;
  commandVersion: () => number;
  appliedIndex: () => number;
  /** Gives up the history up to this revision now; leader only. */
  forgetHistory: (revision: number) => void;
}

export interface SealingKeeper {
  start(term: number): void;
  stop(): void;
}

export function createKeeper(options: KeeperOptions): SealingKeeper {
  const { clock, log } = options;
  let leading: number | undefined;
  let office: Leadership | undefined;
  let isBeginning = options.isNew;
  const loop = createLoop({
    clock,
    look: () => office?.round(),
    pauseMs: CHECK_MS,
    failed: (error) => log.warn('the encryption of stored objects has to wait', { why: messageOf(error) }),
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
  settings: SealingSettings;
  key: string | undefined;
  /** Since this revision every value was found in its form. */
  revision: number;
  /** The revision and the time of the last look. */
  seenRevision: number;
  atMs: number;
  /** Values that could not be opened, and so have the form that they had. */
  unreadable: number;
}

/** The work of one leader in one term. */
class Leadership {
  readonly #of: KeeperOptions;
  readonly #leads: () => boolean;
  /** The settings and the revision at which every value was found in its form. */
  #settled: Settled | undefined;

  constructor(of: KeeperOptions, leads: () => boolean) {
    this.#of = of;
    this.#leads = leads;
  }

  /** Returns the time until the next round. */
  async round(): Promise<number> {
    const { keyring, view: viewOf, commandVersion, isNew, clock } = this.#of;
    const view = viewOf();
    const settings = keyring.settings(view);
    if (commandVersion() < VERSION) return isNew && settings === undefined ? FIRST_CHECK_MS : CHECK_MS;
    if (settings === undefined) {
      await this.#begin();
      return 0;
    }
    const [active] = keysIn(view, SEALING_KEY);
    if (settings.isOff !== true && (active === undefined || clock.wallMs() - active.record.madeMs > KEY_LIFE_MS)) {
      await this.#of.proposer.propose([rotation(this.#of)], { deadlineMs: DEADLINE_MS });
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
    const settings: SealingSettings = { resources: FIRST_RESOURCES, ...(isNew ? {} : { isStale: true }) };
    const conditions: Condition[] = [{ type: 'absent', key: SETTINGS }, sameClusterKey(view)];
    const operations = [putRecord(SEALED_KEY, {}), putRecord(SEALING_KEY + id, record), putRecord(SETTINGS, settings)];
    await proposer.propose([{ conditions, operations }], { deadlineMs: DEADLINE_MS });
    log.info('Secrets are stored encrypted from now on', { key: id });
  }

  /** Writes all values that are not in their form, until none is left. */
  async #pass(settings: SealingSettings, active: string | undefined): Promise<void> {
    const { view, clock, log } = this.#of;
    const seenRevision = view().revision;
    let written = 0;
    let unreadable = 0;
    for (const [resource, isWanted] of Object.entries(settings.resources)) {
      const prefix = prefixOf(resource);
      const wanted = isWanted ? active : undefined;
      for (let from: Key | undefined = prefix; from !== undefined && this.#leads();) {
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
      log.info('stored objects were written anew', { objects: written, key: active ?? 'none' });
      // A write may have been overtaken, so only a pass that finds nothing is the last.
      this.#settled = undefined;
    } else if (this.#leads()) {
      const before = this.#settled;
      const isSame = before?.settings === settings && before.key === active;
      const revision = isSame ? before.revision : view().revision;
      this.#settled = { settings, key: active, revision, seenRevision, atMs: clock.monotonicMs(), unreadable };
    }
  }

  #lotFrom(
    from: Key,
    to: Key,
    wanted: string | undefined,
  ): { lot: Transaction[]; next: Key | undefined; unreadable: number } {
    const { view: viewOf, keyring } = this.#of;
    const view = viewOf();
    const by = wanted === undefined ? undefined : keyring.find(view, wanted);
    const lot: Transaction[] = [];
    let bytes = 0;
    let unreadable = 0;
    const { items, more } = view.range({ from, to, limit: 4 * LOT_OBJECTS, bytesMax: 4 * LOT_BYTES, uncounted: true });
    for (const { key, value } of items) {
      const isRight = isSealed(value) ? keyIdOf(value) === wanted : wanted === undefined;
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

  /** Undefined when the value cannot be read; it is reported. */
  #rewritten(view: StoreView, key: Key, value: Value, by: SealKey | undefined): Operation | undefined {
    const { crypto, opener } = this.#of;
    const opened = opener.open(view, key, value);
    if (typeof opened === 'string') return undefined;
    const halves = halvesOf(opened);
    return { type: 'put', key, ...(by === undefined ? halves : sealHalves(crypto, by, key, halves)) };
  }

  /** Every value has its form since this revision. */
  async #finish(settings: SealingSettings, { revision: settledRevision, unreadable }: Settled): Promise<number> {
    const { view: viewOf, proposer, appliedIndex, forgetHistory, log } = this.#of;
    const view = viewOf();
    const old = keysIn(view, OLD_KEYS);
    // An older program must not meet a value that is still encrypted, even if nobody can read it.
    const isOpen = settings.isOff === true && unreadable === 0 && view.get(SEALED_KEY) !== undefined;
    if (old.length === 0 && settings.isStale !== true && !isOpen) return CHECK_MS;
    if (view.compactedRevision <= settledRevision) {
      if (settings.isHurried !== true) return CHECK_MS;
      // History ends only behind a later revision, and a quiet cluster may have none.
      if (view.revision <= settledRevision) await this.#touch();
      forgetHistory(viewOf().revision);
      return FIRST_CHECK_MS * 5;
    }
    const { isStale: _done, isHurried: _over, ...rest } = settings;
    const conditions: Condition[] = [unchanged(view)];
    const operations: Operation[] = [
      ...old.map(({ id }): Operation => ({ type: 'delete', key: OLD_KEYS + id })),
      ...(isOpen ? [{ type: 'delete' as const, key: SEALED_KEY }] : []),
      putRecord(SETTINGS, { ...rest, ...(settings.isOff === true ? {} : { cleanIndex: appliedIndex() }) }),
    ];
    await proposer.propose([{ conditions, operations }], { deadlineMs: DEADLINE_MS });
    log.info('the history has no older form of encrypted objects any more', { keysDropped: old.length });
    return FIRST_CHECK_MS;
  }

  async #touch(): Promise<void> {
    const key = '/kontiki/sealing/touched';
    await this.#of.proposer.propose([{ conditions: [], operations: [putRecord(key, {})] }], {
      deadlineMs: DEADLINE_MS,
    });
  }
}

export function unchanged(view: StoreView): Condition {
  return { type: 'modRevision', key: SETTINGS, revision: view.get(SETTINGS)?.modRevision ?? 0 };
}

/** A new key for new values. The one before only opens from now on. */
export function rotation(
  { view: viewOf, keyring, random, clock }: Pick<KeeperOptions, 'view' | 'keyring' | 'random' | 'clock'>,
  changes: Partial<SealingSettings> = {},
): Transaction {
  const view = viewOf();
  const { id, record } = keyring.make(view, random, clock.wallMs());
  const before = keysIn(view, SEALING_KEY);
  const settings = keyring.settings(view);
  return {
    conditions: [
      unchanged(view),
      sameClusterKey(view),
      ...before.map((one): Condition => ({ type: 'exists', key: SEALING_KEY + one.id })),
    ],
    operations: [
      putRecord(SEALED_KEY, {}),
      putRecord(SEALING_KEY + id, record),
      ...retired(view),
      putRecord(SETTINGS, { ...settings, isStale: true, ...changes }),
    ],
  };
}

/** The keys for new values become keys that only open. */
export function retired(view: StoreView): Operation[] {
  return keysIn(view, SEALING_KEY).flatMap(({ id, record }): Operation[] => [
    { type: 'delete', key: SEALING_KEY + id },
    putRecord(OLD_KEYS + id, record),
  ]);
}
