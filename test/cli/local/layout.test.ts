/** Tests which nodes the CLI contacts, depending on the files in the given directory. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { clusterFileLayoutOf, readClusterTopology, readLocalTopology } from '#src/local/layout.ts';

const directory = mkdtempSync(join(tmpdir(), 'kt-layout-'));
const layout = clusterFileLayoutOf(directory);
const put = (name: string, text: string): void => writeFileSync(join(directory, name), text);
test.after.always(() => rmSync(directory, { recursive: true }));

test.serial(
  "for a single node's data directory, readClusterTopology lists that node first and then the kubeconfig's server",
  (t) => {
    t.throws(() => readClusterTopology(layout), { code: 'CLI_NO_CLUSTER' });
    put('identity.json', '{"nodeName": "b"}');
    t.throws(() => readLocalTopology(layout), {
      code: 'CLI_NO_CLUSTER',
      message: /the data of one node; 'kontiki server' starts it/,
    });
    t.throws(() => readClusterTopology(layout), { code: 'CLI_NO_KUBECONFIG', message: /copy that of another node/ });
    put('kubeconfig', 'clusters:\n- name: kontiki\n  cluster:\n    server: https://192.0.2.1:6443\n');
    const first = { host: '192.0.2.1', apiPort: 6443 };
    t.like(readClusterTopology(layout).nodes, [{ name: 'b', ...first }]);
    // A node writes `api-address` when it starts, so that the CLI can still reach it when the server in the kubeconfig
    // is lost.
    put('api-address', '192.0.2.2:6444\n');
    t.like(readClusterTopology(layout).nodes, [
      { name: 'b', host: '192.0.2.2', apiPort: 6444 },
      { name: '192.0.2.1:6443', ...first },
    ]);
    put('identity.json', '');
    t.throws(() => readClusterTopology(layout), {
      code: 'CLUSTER_IDENTITY_BROKEN',
      message: /identity\.json cannot be read/,
    });
  },
);

test.serial('readLocalTopology reports a cluster.json emptied by a power cut, and suggests `kontiki up`', (t) => {
  put('cluster.json', '');
  t.throws(() => readLocalTopology(layout), { code: 'CLI_SHAPE_BROKEN', message: /is empty.*run 'kontiki up'/ });
});

test.serial('readLocalTopology rejects a cluster.json with missing fields as CLI_SHAPE_BROKEN', (t) => {
  for (const text of ['null', '{}', '{"nodes": []}', '{"nodes": [{"name": "n1"}]}']) {
    put('cluster.json', text);
    t.throws(
      () => readLocalTopology(layout),
      { code: 'CLI_SHAPE_BROKEN', message: /cluster\.json.*restore it/s },
      text,
    );
  }
});

test.serial('a stored local cluster that takes faults still takes them', (t) => {
  const nodes = '[{"name":"n1","apiPort":6444,"peerPort":7444}]';
  put('cluster.json', `{"version":1,"sharedPort":6443,"runtime":"auto","nodes":${nodes},"faults":true}`);
  t.true(readLocalTopology(layout).faults);
});
