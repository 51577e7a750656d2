/**
 * The list of what a cluster needs in order to run again, and where each item is. `backup`, `status`, the plan of a
 * restore and the plan of a downgrade all show these items. Pure.
 */
import { describeLoadedImage, type LoadedImage } from '#src/client/loaded-images.ts';
import type { BackupStatusRecord } from './record.ts';

export interface InventoryItem {
  kind: 'volumes' | 'images' | 'key' | 'login' | 'authority';
  /** A `retried` item is missing, and the schedule tries to add it. A `lost` one would not come back. */
  state: 'in the backup' | 'keep it yourself' | 'retried' | 'lost';
  what: string;
}

export const formatMebibytes = (bytes = 0): string => `${(bytes / 1024 ** 2).toFixed(1)} MiB`;

/** "0.0 MiB" would say that the few files of a new volume are not in the backup. */
const formatStoredSize = (bytes: number): string =>
  bytes > 0 && bytes < 1024 ** 2 / 10 ? `${Math.ceil(bytes / 1024)} KiB` : formatMebibytes(bytes);

const counted = (count: string, noun: string): string => `${count} ${noun}${count === '1' ? '' : 's'}`;

/** Lists the items of the last scheduled backup. Its objects are always in it. `keyFile` is where the key is known to be. */
export function inventoryOfLastBackup(
  record: Omit<BackupStatusRecord, 'bytes'>,
  { keyFile }: { keyFile?: string } = {},
): InventoryItem[] {
  const { writtenAt, volumes = '0', images = '0', uncovered, uncoveredClaims = '', region, authority } = record;
  const sizes = `${formatStoredSize(Number(record.volumeBytes))}; the changes took ${formatStoredSize(Number(record.newBytes))}`;
  const more = Number(uncovered) - uncoveredClaims.split(', ').length;
  const claims = `the content of ${uncoveredClaims}${more > 0 ? ` and ${more} more claims` : ''}`;
  const all: [InventoryItem['kind'], InventoryItem['state'], string | false | undefined][] = [
    ['volumes', 'in the backup', volumes !== '0' && `${counted(volumes, 'volume')}, ${sizes}`],
    ['volumes', 'retried', record.missing],
    ['volumes', 'lost', uncovered && claims],
    ['images', 'in the backup', images !== '0' && counted(images, 'loaded image')],
    ['images', 'retried', record.missingImages],
    ['images', 'lost', record.omitsImages && 'loaded images'],
    ['key', 'keep it yourself', writtenAt && `the cluster's key (${keyFile ?? "'kontiki secrets key FILE'"})`],
    ['login', 'keep it yourself', region && 'AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY'],
    ['authority', 'keep it yourself', authority && "the certificate of the bucket's CA"],
  ];
  return all.flatMap(([kind, state, what]) => (what ? [{ kind, state, what }] : []));
}

/** Lists a cluster's loaded images, by whether they would be there afterwards. */
export const inventoryOfImages = (
  images: readonly LoadedImage[],
  isKept: (image: LoadedImage) => boolean,
): InventoryItem[] =>
  images.map((image) => ({
    kind: 'images',
    state: isKept(image) ? 'in the backup' : 'lost',
    what: describeLoadedImage(image),
  }));
