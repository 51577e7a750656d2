import test from 'ava';
import { ArraySet, type ArraySetMember } from '#src/network/ingress/process/array-set.ts';

test('the array-backed set contains exactly the members added and not removed, even when they are removed during iteration', (t) => {
  const roster = new ArraySet<ArraySetMember & { name: string }>();
  const members = ['a', 'b', 'c', 'd', 'e'].map((name) => ({ name, position: 0 }));
  const names = (): string => {
    const seen: string[] = [];
    roster.each(({ name }) => seen.push(name));
    return seen.toSorted().join('');
  };
  for (const one of members) roster.add(one);
  t.is(names(), 'abcde');
  const [a, b, c, d, e] = members as [ArraySetMember & { name: string }, ...typeof members];
  roster.delete(a);
  roster.delete(a);
  if (e !== undefined) roster.delete(e);
  t.is(names(), 'bcd');
  t.is(roster.size, 3);
  const seen: string[] = [];
  roster.each((one) => {
    seen.push(one.name);
    for (const other of [b, c, d]) if (other !== undefined) roster.delete(other);
  });
  t.is(seen.length, 1);
  t.is(roster.size, 0);
});
