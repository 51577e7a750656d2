/** Every feature gate that is on by default in the Kubernetes that we serve has one row, and the manual names what is missing. */
import { existsSync, readFileSync } from 'node:fs';
import test from 'ava';
import { validateCreate } from '#src/api/validation.ts';
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { type Json, kindNamed, makeObject } from '#test/support/api-object.ts';
import { readRecordedFeatureGates } from './ask.ts';
import { ABSENT_GATES, INAPPLICABLE_GATES, REFUSED_GATES, UNRECORDED_GATES, WORKING_GATES } from './table.ts';

const root = new URL('../../../', import.meta.url);
const limits = readFileSync(new URL('docs/LIMITS.md', root), 'utf8');

test('each feature gate that is on by default has exactly one row', (t) => {
  const { version, gates } = readRecordedFeatureGates();
  const isRecorded = version === KUBERNETES_VERSION;
  if (isRecorded) t.deepEqual(UNRECORDED_GATES.names, []);
  else
    t.is(
      UNRECORDED_GATES.version,
      KUBERNETES_VERSION,
      '.build/generators/kubernetes-types.ts --write records the gates',
    );
  t.is(limits.includes(`only up to ${version}`), !isRecorded, 'the limits say so if the recording is older');
  const inapplicable = Object.values(INAPPLICABLE_GATES).flatMap((names) => names.trim().split(/\s+/));
  const rows = [...Object.keys(WORKING_GATES), ...REFUSED_GATES, ...ABSENT_GATES, ...inapplicable];
  t.deepEqual(rows.toSorted(), [...Object.keys(gates), ...UNRECORDED_GATES.names].toSorted());
});

test('the file that the row of a working gate names exists', (t) => {
  t.deepEqual(
    Object.values(WORKING_GATES).filter((path) => !existsSync(new URL(path, root))),
    [],
  );
});

test('the limits name exactly the gates that are missing', (t) => {
  const [, section = ''] = /^### Feature gates\n(.*?)^#/ms.exec(limits) ?? [];
  const named = [...section.matchAll(/^\|([^|]*)\|/gm)].flatMap(([, cell = '']) => cell.match(/(?<=`)\w+(?=`)/g) ?? []);
  t.deepEqual(named.toSorted(), [...REFUSED_GATES, ...ABSENT_GATES].toSorted());
});

const fieldsRefusedIn = (apiVersion: string, kind: string, object: Json): unknown[] =>
  validateCreate(kindNamed(apiVersion, kind), makeObject(kindNamed(apiVersion, kind), object)).map(
    ({ field }) => field,
  );

test('the name of a Service may begin with a digit, and that of a variable may have a space', (t) => {
  t.deepEqual(fieldsRefusedIn('v1', 'Service', { metadata: { name: '1st' }, spec: { ports: [{ port: 80 }] } }), []);
  const containers = [{ name: 'c', image: 'i', env: [{ name: '1 a:b' }] }];
  t.deepEqual(fieldsRefusedIn('v1', 'Pod', { spec: { containers } }), []);
});

test('an address with a leading zero is refused', (t) => {
  const spec = { ports: [{ port: 80 }], externalIPs: ['192.0.2.010'] };
  t.deepEqual(fieldsRefusedIn('v1', 'Service', { spec }), ['spec.externalIPs[0]']);
});
