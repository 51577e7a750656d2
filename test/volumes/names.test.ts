/** Volumes that name the same claim. */
import test from 'ava';
import { uniqueName, volumeNamed } from '#src/volumes/names.ts';

const SAVED = 'kube-system/restore-saved.shop.data';
const ALL = [
  { id: 'pvc-1', claim: SAVED },
  { id: 'pvc-2', claim: SAVED },
  { id: 'pvc-3', claim: 'shop/data' },
  { id: 'pvc-4' },
];

test('each volume is shown by a name that means it alone, and a name of several is refused', (t) => {
  const names = ALL.map((one) => uniqueName(one, ALL));
  t.deepEqual(names, ['pvc-1', 'pvc-2', 'shop/data', 'pvc-4']);
  t.deepEqual(
    names.map((name) => volumeNamed(name, ALL)),
    ALL,
  );
  t.throws(() => volumeNamed(SAVED, ALL), { message: /use the id of one: pvc-1, pvc-2$/ });
  t.throws(() => volumeNamed('shop/other', ALL), { message: /has no replicated volume/ });
});
