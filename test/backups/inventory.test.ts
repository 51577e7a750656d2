import test from 'ava';
import { inventoryOfLastBackup } from '#src/backups/inventory.ts';

for (const [newBytes, size] of [
  ['0', '0.0 MiB'],
  ['9000', '9 KiB'],
  ['2097152', '2.0 MiB'],
] as const)
  test(`changes of ${newBytes} bytes are listed as ${size}`, (t) => {
    const [volumes] = inventoryOfLastBackup({ volumes: '1', volumeBytes: '4194304', newBytes });
    t.is(volumes!.what, `1 volume, 4.0 MiB; the changes took ${size}`);
  });
