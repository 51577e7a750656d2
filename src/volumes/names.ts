/**
 * Resolves the names by which users refer to a replicated volume: its claim or its id. Several volumes can have the
 * same claim, such as volumes saved by restores, or one that was retained while its claim was recreated. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';

interface Named {
  id: string;
  /** The PersistentVolumeClaim, as `namespace/name`. */
  claim?: string | undefined;
}

/** Finds a volume by id or claim. @throws VOLUME_UNKNOWN, also if the name is ambiguous. */
export function findVolumeByName<T extends Named>(name: string, all: readonly T[]): T {
  const found = all.filter(({ id, claim }) => id === name || claim === name);
  if (found.length === 1) return found[0]!;
  const message =
    found.length === 0
      ? `the claim ${name} has no replicated volume: 'kontiki volume' lists them`
      : `${found.length} volumes have the name ${name}; use the id of one: ${found.map(({ id }) => id).join(', ')}`;
  throw new KontikiError('VOLUME_UNKNOWN', message, 'never');
}

/** A name that `findVolumeByName` resolves to this volume only. */
export const uniqueVolumeName = ({ id, claim }: Named, all: readonly Named[]): string =>
  claim === undefined || all.some((other) => other.claim === claim && other.id !== id) ? id : claim;
