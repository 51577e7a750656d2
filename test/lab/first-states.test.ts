/** Tests that the objects of two clusters in one experiment are translated so that they can be compared. */
import test from 'ava';
import { createObjectNormalizer } from '#src/lab/controllers/first-states.ts';

const service = (uid: string, port: number, more = {}) => ({
  kind: 'Service',
  metadata: { name: 'kubernetes', uid },
  spec: { ports: [{ port }], ...more },
});
const translate = createObjectNormalizer(
  { objects: [service('own', 2000)], authorityPem: 'own' },
  { objects: [service('first', 1000)], authorityPem: 'first' },
);

test("createObjectNormalizer replaces a cluster's initial values with those of the experiment's first cluster, and keeps a run's changes", (t) => {
  t.like(translate(service('own', 2000, { type: 'NodePort' })), service('own', 1000, { type: 'NodePort' }));
  t.like(translate(service('own', 3000)), service('own', 3000));
});

test("createObjectNormalizer replaces a cluster's CA certificate in a Secret with that of the experiment's first cluster", (t) => {
  const secret = (pem: string) => ({ kind: 'Secret', data: { plain: pem, encoded: btoa(pem) } });
  t.deepEqual(translate(secret('own')), secret('first'));
});
