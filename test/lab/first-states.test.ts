/** Tests that the objects of two clusters in one experiment are translated so that they can be compared. */
import test from 'ava';
import { createObjectNormalizer } from '#src/cli/lab/real-controller/first-states.ts';

const service = (uid: string, port: number, more = {}) => ({
  kind: 'Service',
  metadata: { name: 'kubernetes', uid },
  spec: { ports: [{ port }], ...more },
});
const translate = createObjectNormalizer(
  { objects: [service('own', 2000)], authorityPem: 'own' },
  { objects: [service('first', 1000)], authorityPem: 'first' },
);

test("an object from another cluster is translated to the first cluster's initial values, and keeps the changes made by a run", (t) => {
  t.like(translate(service('own', 2000, { type: 'NodePort' })), service('own', 1000, { type: 'NodePort' }));
  t.like(translate(service('own', 3000)), service('own', 3000));
});

test("a new object's certificate authority is translated to that of the first cluster", (t) => {
  const secret = (pem: string) => ({ kind: 'Secret', data: { plain: pem, encoded: btoa(pem) } });
  t.deepEqual(translate(secret('own')), secret('first'));
});
