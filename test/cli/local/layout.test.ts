/** Which nodes the tools ask, by what lies in the directory they are given. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { layoutOf, readCluster, readShape } from '#src/cli/local/layout.ts';

const directory = mkdtempSync(join(tmpdir(), 'kt-layout-'));
const layout = layoutOf(directory);
const put = (name: string, text: string): void => writeFileSync(join(directory, name), text);
test.after.always(() => rmSync(directory, { recursive: true }));

test.serial('the data directory of one of several machines: that node first, then the one of the kubeconfig', (t) => {
  t.throws(() => readCluster(layout), { code: 'CLI_NO_CLUSTER' });
  put('identity.json', '{"nodeName": "b"}');
  t.throws(() => readShape(layout), {
    code: 'CLI_NO_CLUSTER',
    message: /the data of one node; 'kontiki server' starts it/,
  });
  t.throws(() => readCluster(layout), { code: 'CLI_NO_KUBECONFIG', message: /copy that of another node/ });
  put('kubeconfig', 'clusters:\n- name: kontiki\n  cluster:\n    server: https://192.0.2.1:6443\n');
  const first = { host: '192.0.2.1', apiPort: 6443 };
  t.like(readCluster(layout).nodes, [{ name: 'b', ...first }]);
  // Written by a start: when the first machine is lost, the others still tell of themselves.
  put('api-address', '192.0.2.2:6444\n');
  t.like(readCluster(layout).nodes, [
    { name: 'b', host: '192.0.2.2', apiPort: 6444 },
    { name: '192.0.2.1:6443', ...first },
  ]);
  put('identity.json', '');
  t.throws(() => readCluster(layout), { code: 'CLUSTER_IDENTITY_BROKEN', message: /identity\.json cannot be read/ });
});

test.serial('a shape that a power cut left empty: the start writes it anew, and the others say so', (t) => {
  put('cluster.json', '');
  t.throws(() => readShape(layout), { code: 'CLI_SHAPE_BROKEN', message: /is empty.*run 'kontiki up'/ });
});

test.serial('a shape that is none is refused by what it lacks', (t) => {
  for (const text of ['null', '{}', '{"nodes": []}', '{"nodes": [{"name": "n1"}]}']) {
    put('cluster.json', text);
    t.throws(() => readShape(layout), { code: 'CLI_SHAPE_BROKEN', message: /cluster\.json.*restore it/s }, text);
  }
});
