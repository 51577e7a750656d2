/**
 * The operator's status report and commands for encryption at rest (`kontiki secrets`). A command is written to the
 * store as a record, and the leader carries it out.
 */
import type { StoreOperation, Transaction } from '#src/base/store/command.ts';
import { KontikiError } from '#src/base/errors.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import {
  dataKeyRotationTransaction,
  retireActiveDataKeys,
  sameEncryptionSettingsCondition,
  ENCRYPTION_COMMAND_VERSION,
  type EncryptionReconcilerOptions,
} from './keeper.ts';
import {
  ACTIVE_DATA_KEY_PREFIX,
  type EncryptedResourceName,
  ENCRYPTION_SETTINGS_KEY,
  type EncryptionSettings,
  listDataKeys,
  OLD_DATA_KEYS_PREFIX,
  putEncryptionRecord,
  resourceKeyPrefixOf,
} from './keyring.ts';
import { displayNameOfStoreKey } from './decrypting-view.ts';
import { dataKeyIdOf, isEncryptedValue } from './encrypted-value.ts';

const DEADLINE_MS = 10_000;
const SCAN_OBJECTS = 256;
/** The maximum number of object names in a report; otherwise there could be as many as there are objects. */
const NAMES_MAX = 100;

export type EncryptionState =
  /** Some members run a release that cannot read encrypted values. */
  | 'waiting for upgrade'
  | 'rewriting'
  /** All objects are encrypted as required, but the history still has older versions. */
  | 'waiting for history'
  | 'done'
  | 'off';

export interface EncryptionReport {
  state: EncryptionState;
  /** The key for new values; absent if there is none. */
  key?: { id: string; madeMs: number };
  oldKeys: { id: string; madeMs: number }[];
  resources: {
    resource: EncryptedResourceName;
    isEncrypted: boolean;
    /** The number of objects that are encrypted as the settings require; `other` counts the rest. */
    right: number;
    other: number;
  }[];
  /** Objects that cannot be read, as `RESOURCE/NAMESPACE/NAME`; at most 100. */
  unreadable: string[];
}

export type EncryptionCommand =
  | { action: 'rotate' | 'purge' | 'on' | 'off' }
  | { action: 'include' | 'exclude'; resource: EncryptedResourceName }
  /** Deletes an object that cannot be read. */
  | { action: 'remove'; object: string };

export interface EncryptionAdmin {
  report(): Promise<EncryptionReport>;
  /** Submits a command, and resolves when it is in the store. @throws SEALING_REFUSED, and those of a write. */
  submit(command: EncryptionCommand): Promise<string>;
}

export function createEncryptionAdmin(of: EncryptionReconcilerOptions & { reader: StoreReader }): EncryptionAdmin {
  const { reader, proposer, keyring, commandVersion } = of;
  const viewNow = (): Promise<StoreView> => reader.confirm({ type: 'linearizable' }, { deadlineMs: DEADLINE_MS });

  async function write(transaction: Transaction): Promise<void> {
    const [result] = await proposer.propose([transaction], { deadlineMs: DEADLINE_MS });
    if (result?.ok !== true)
      throw new KontikiError('SEALING_BUSY', 'something else changed it at the same time; try again', 'later');
  }

  return {
    report: async () => await reportOf(of, await viewNow()),
    async submit(command) {
      const view = await viewNow();
      const settings = keyring.settings(view);
      if (settings === undefined)
        throw refused(
          "nothing is encrypted yet: not all members run a program that can read it ('kontiki cluster-version' shows them)",
        );
      if (commandVersion() < ENCRYPTION_COMMAND_VERSION)
        throw refused(
          `the command version of the cluster is ${commandVersion()}, and members with an older program could not read what is encrypted; 'kontiki cluster-version ${ENCRYPTION_COMMAND_VERSION}' comes first`,
        );
      if (command.action === 'remove') return await remove(command.object, view, settings);
      const { operations, said } = changeFor(command, settings, { ...of, view: () => view });
      await write({ conditions: [sameEncryptionSettingsCondition(view)], operations });
      return said;
    },
  };

  async function remove(name: string, view: StoreView, settings: EncryptionSettings): Promise<string> {
    const { unreadable } = await scan(of, view);
    const key = unreadable.find((one) => displayNameOfStoreKey(one) === name);
    if (key === undefined)
      throw refused(`'${name.slice(0, 300)}' is no object that cannot be read; 'kontiki secrets status' lists them`);
    const revision = view.get(key)?.modRevision ?? 0;
    await write({
      conditions: [{ type: 'modRevision', key, revision }, sameEncryptionSettingsCondition(view)],
      // With encryption off, this may have been the last encrypted value, so the leader is made to check again.
      operations: [
        { type: 'delete', key },
        ...(settings.isOff === true
          ? [putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, { ...settings, isHurried: true })]
          : []),
      ],
    });
    return `${name} is deleted; create it again with the content that it should have`;
  }
}

const refused = (message: string): KontikiError => new KontikiError('SEALING_REFUSED', message, 'never');

function changeFor(
  command: Exclude<EncryptionCommand, { action: 'remove' }>,
  settings: EncryptionSettings,
  of: EncryptionReconcilerOptions,
): { operations: StoreOperation[]; said: string } {
  const view = of.view();
  const isOff = settings.isOff === true;
  const put = (changes: Partial<EncryptionSettings>): StoreOperation =>
    putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, { ...settings, ...changes });
  const status = "'kontiki secrets status' shows how far it is";
  switch (command.action) {
    case 'rotate':
      if (isOff) throw refused("nothing is encrypted; 'kontiki secrets on' makes a new key");
      return {
        operations: dataKeyRotationTransaction(of).operations,
        said: `there is a new key, and all objects are being rewritten; ${status}`,
      };
    case 'purge':
      return {
        operations: [put({ isStale: true, isHurried: true })],
        said: `each node removes its older logs and snapshots; watches may have to restart; ${status}`,
      };
    case 'on':
      if (!isOff) throw refused('encryption is on already');
      return {
        operations: dataKeyRotationTransaction(of, { isOff: false }).operations,
        said: `Secrets are encrypted from now on, and existing ones are being rewritten; ${status}`,
      };
    case 'off':
      if (isOff) throw refused('encryption is off already');
      return {
        operations: [...retireActiveDataKeys(view), put({ isOff: true, isHurried: true })],
        said: `all objects are being rewritten unencrypted; ${status}`,
      };
    case 'include':
    case 'exclude': {
      const isWanted = command.action === 'include';
      if ((settings.resources[command.resource] ?? false) === isWanted)
        throw refused(`${command.resource} is ${isWanted ? 'encrypted already' : 'not encrypted'}`);
      const resources = { ...settings.resources, [command.resource]: isWanted };
      const how = isWanted ? 'encrypted' : 'stored unencrypted';
      return {
        operations: [put({ resources, isStale: true })],
        said: `${command.resource}: objects are ${how} from now on; ${status}`,
      };
    }
  }
}

interface Seen {
  resources: EncryptionReport['resources'];
  unreadable: string[];
}

async function scan({ keyring, decrypter, clock }: EncryptionReconcilerOptions, view: StoreView): Promise<Seen> {
  const settings = keyring.settings(view);
  const active = settings?.isOff === true ? undefined : listDataKeys(view, ACTIVE_DATA_KEY_PREFIX)[0]?.id;
  const slices = new TimeSlicer(clock, SCAN_OBJECTS);
  const seen: Seen = { resources: [], unreadable: [] };
  for (const [resource, isWanted] of Object.entries(settings?.resources ?? {})) {
    const prefix = resourceKeyPrefixOf(resource);
    const row = { resource, isEncrypted: isWanted && active !== undefined, right: 0, other: 0 };
    for (const { key, value } of view.range({
      from: prefix,
      to: `${prefix}~`,
      ...UNLIMITED_RANGE_READ,
      uncounted: true,
    }).items) {
      const wanted = isWanted ? active : undefined;
      const isRight = isEncryptedValue(value) ? dataKeyIdOf(value) === wanted : wanted === undefined;
      if (typeof decrypter.open(view, key, value) === 'string') seen.unreadable.push(key);
      else if (isRight) row.right += 1;
      else row.other += 1;
      if (slices.isOver(1)) await slices.next();
    }
    seen.resources.push(row);
  }
  return seen;
}

async function reportOf(of: EncryptionReconcilerOptions, view: StoreView): Promise<EncryptionReport> {
  const settings = of.keyring.settings(view);
  if (settings === undefined) return { state: 'waiting for upgrade', oldKeys: [], resources: [], unreadable: [] };
  const { resources, unreadable } = await scan(of, view);
  const summaryOf = ({ id, record: { madeMs } }: ReturnType<typeof listDataKeys>[number]) => ({ id, madeMs });
  const [key] = listDataKeys(view, ACTIVE_DATA_KEY_PREFIX).map(summaryOf);
  const oldKeys = listDataKeys(view, OLD_DATA_KEYS_PREFIX).map(summaryOf);
  const isRewriting = resources.some(({ other }) => other > 0);
  const isWaiting = settings.isStale === true || oldKeys.length > 0;
  return {
    state: isRewriting ? 'rewriting' : isWaiting ? 'waiting for history' : settings.isOff === true ? 'off' : 'done',
    ...(key === undefined ? {} : { key }),
    oldKeys,
    resources,
    unreadable: unreadable.slice(0, NAMES_MAX).map(displayNameOfStoreKey),
  };
}
