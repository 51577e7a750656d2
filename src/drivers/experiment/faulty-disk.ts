/** Wraps a Disk so that it is slow, hangs, fails or is full while that fault is injected. */
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import type { FaultConditions, ImposedCondition } from './leases.ts';

const DISK_POLL_MS = 20;

export function withFaultyDisk(disk: Disk, leases: FaultConditions): Disk {
  const open: Disk['open'] = async (path, options) => faulty(await disk.open(path, options), leases);
  // A Proxy preserves the driver's members beyond the Disk port, whose methods need their original `this`.
  return new Proxy(disk, {
    get(target, name) {
      if (name === 'open') return open;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

function faulty(file: DiskFile, leases: FaultConditions): DiskFile {
  const meet = (kind: ImposedCondition['kind']): ImposedCondition[] => {
    const found = leases.inForce().filter((one) => one.kind === kind);
    for (const one of found) leases.noteEffect(one);
    return found;
  };
  const write: DiskFile['write'] = async (offset, chunks) => {
    if (meet('full-disk').length > 0)
      throw new KontikiError('DISK_FULL', `${file.path}: no space is left (an injected fault)`, 'later');
    if (meet('disk-errors').length > 0)
      throw new KontikiError('DISK_IO', `${file.path}: input/output error (an injected fault)`, 'never');
    await file.write(offset, chunks);
  };
  const sync = async (): Promise<void> => {
    meet('hung-disk');
    while (leases.inForce().some(({ kind }) => kind === 'hung-disk')) await sleep(DISK_POLL_MS);
    for (const { amount } of meet('slow-disk')) await sleep(amount);
    // The experiment's `disk.sync` is the least that a sync takes. A slower disk cannot be made faster.
    await Promise.all([file.sync(), ...meet('disk').map(({ amount }) => sleep(amount))]);
  };
  return {
    path: file.path,
    size: () => file.size(),
    read: (offset, length) => file.read(offset, length),
    truncate: (size) => file.truncate(size),
    close: () => file.close(),
    write: (offset, chunks) => (leases.isEmpty() ? file.write(offset, chunks) : write(offset, chunks)),
    sync: () => (leases.isEmpty() ? file.sync() : sync()),
  };
}
