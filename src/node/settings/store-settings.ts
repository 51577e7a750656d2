/** The setting `store.quota`: the maximum size of the store on this server. Pure. */
import { formatBinaryQuantity, isQuantity, parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { STORE_QUOTA_BYTES_MAX, STORE_QUOTA_BYTES_MIN } from '#src/cluster/store-limit.ts';
import { throwInvalidSetting, requireMappingSetting, rejectUnknownSettings } from './setting-values.ts';

export interface StoreSettings {
  /** The maximum size of the store. By default it is derived from the server's memory. */
  quotaBytes?: number;
}

/** Parses the setting `store`. Faults: CONFIG_INVALID. */
export function parseStoreSettings(input: unknown): StoreSettings {
  const given = requireMappingSetting(input, 'store');
  rejectUnknownSettings(given, 'store', ['quota']);
  const { quota } = given;
  if (quota === undefined) return {};
  const text = typeof quota === 'number' ? String(quota) : quota;
  const quotaBytes = typeof text === 'string' && isQuantity(text) ? quantityWholeValue(parseQuantity(text)) : NaN;
  if (!(quotaBytes >= STORE_QUOTA_BYTES_MIN && quotaBytes <= STORE_QUOTA_BYTES_MAX)) {
    const range = `${formatBinaryQuantity(STORE_QUOTA_BYTES_MIN)} to ${formatBinaryQuantity(STORE_QUOTA_BYTES_MAX)}`;
    throwInvalidSetting('store.quota', quota, `a size with its unit, from ${range}`);
  }
  return { quotaBytes };
}
