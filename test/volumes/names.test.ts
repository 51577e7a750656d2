/** Tests how replicated volumes are named when several refer to the same PersistentVolumeClaim. */
import test from 'ava';
import { findVolumeByName, uniqueVolumeName } from '#src/volumes/names.ts';

const SAVED = 'kube-system/restore-saved.shop.data';
const ALL = [
  { id: 'pvc-1', claim: SAVED },
  { id: 'pvc-2', claim: SAVED },
  { id: 'pvc-3', claim: 'shop/data' },
  { id: 'pvc-4' },
];

test('uniqueVolumeName gives each volume an unambiguous name, and volumeNamed rejects a name that matches several volumes', (t) => {
  const names = ALL.map((one) => uniqueVolumeName(one, ALL));
  t.deepEqual(names, ['pvc-1', 'pvc-2', 'shop/data', 'pvc-4']);
  t.deepEqual(
    names.map((name) => findVolumeByName(name, ALL)),
    ALL,
  );
  t.throws(() => findVolumeByName(SAVED, ALL), { message: /use the id of one: pvc-1, pvc-2$/ });
  t.throws(() => findVolumeByName('shop/other', ALL), { message: /has no replicated volume/ });
});
