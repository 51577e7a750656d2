/** Tests that every file written by a cluster's first start is complete after a power cut right afterwards. */
import { mkdtempSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { parse } from 'yaml';
import { configureEmptyNodeToJoin } from '#src/cli/local/rejoin.ts';
import { writePrivateFileAtomically, writeFileIfAbsent } from '#src/host/cluster-files.ts';
import { writeMissingSettings } from '#src/cli/local/first-start.ts';
import { clusterFileLayoutOf, type ClusterTopology, readLocalTopology } from '#src/local/layout.ts';
import { parseNodeTimingSettings } from '#src/node/settings/config.ts';
import { tracePower } from '#test/support/power-trace.ts';

const shape: ClusterTopology = {
  version: 1,
  sharedPort: 0,
  runtime: 'process',
  nodes: ['n1', 'n2', 'n3'].map((name, at) => ({ name, apiPort: 7001 + at, peerPort: 7101 + at })),
};

test.serial(
  'the cluster file and node settings survive a power cut right after the first start, while unsynced files do not',
  async (t) => {
    const layout = clusterFileLayoutOf(mkdtempSync(join(tmpdir(), 'kt-power-')));
    const trace = tracePower(layout.directory);
    t.teardown(() => {
      trace.end();
      rmSync(layout.directory, { recursive: true });
    });
    mkdirSync(layout.data('n1'));
    writeFileSync(join(layout.data('n1'), 'join-token'), 'token\n');
    t.true(await writeFileIfAbsent(layout.shapeFile, JSON.stringify(shape)));
    t.false(await writeFileIfAbsent(layout.shapeFile, '{}'), 'of two first starts one wins');
    await writeMissingSettings(layout, shape, { times: parseNodeTimingSettings(undefined) });
    await writePrivateFileAtomically(layout.kubeconfig, 'clusters: []\n');
    writeFileSync(layout.log('n1'), 'not synced');
    trace.cut();
    t.deepEqual(readLocalTopology(layout), shape);
    for (const { name, apiPort } of shape.nodes)
      t.like(parse(readFileSync(layout.settings(name), 'utf8')), { name, api: { port: apiPort } });
    t.is(readFileSync(layout.kubeconfig, 'utf8'), 'clusters: []\n');
    t.throws(() => readFileSync(layout.log('n1')), { code: 'ENOENT' });

    // A node that lost its data gets new settings for joining through another node. They must replace the old settings
    // atomically.
    writeFileSync(join(layout.data('n1'), 'identity.json'), '{}');
    writeFileSync(layout.pid('n1'), JSON.stringify({ pid: process.pid, started: startTime() }));
    await configureEmptyNodeToJoin(layout, shape, shape.nodes[1]!);
    trace.cut();
    t.like(parse(readFileSync(layout.settings('n2'), 'utf8')), { join: { server: 'https://127.0.0.1:7001' } });
  },
);

function startTime(): string {
  const stat = readFileSync('/proc/self/stat', 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
}
