/** Objects of two clusters of one experiment are comparable. */
import test from 'ava';
import { translatorOf } from '#src/cli/lab/real-controller/first-states.ts';

const service = (uid: string, port: number, more = {}) => ({
  kind: 'Service',
  metadata: { name: 'kubernetes', uid },
  spec: { ports: [{ port }], ...more },
});
const translate = translatorOf(
  { objects: [service('own', 2000)], authorityPem: 'own' },
  { objects: [service('first', 1000)], authorityPem: 'first' },
);

test("an object of another cluster gets the first cluster's values, and keeps what a run has changed", (t) => {
  t.like(translate(service('own', 2000, { type: 'NodePort' })), service('own', 1000, { type: 'NodePort' }));
  t.like(translate(service('own', 3000)), service('own', 3000));
});

test("a new object gets the first cluster's authority", (t) => {
  const secret = (pem: string) => ({ kind: 'Secret', data: { plain: pem, encoded: btoa(pem) } });
  t.deepEqual(translate(secret('own')), secret('first'));
});
