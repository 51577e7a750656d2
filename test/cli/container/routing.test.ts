/** Tests which CLI commands run inside the nodes' container, and how their paths are translated. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { COMMANDS } from '#src/cli/command-table.ts';
import { containerClusterOf, type ContainerRouting, rewriteArgsForContainer } from '#src/cli/container/routing.ts';
import { replaceWithHostPaths } from '#src/cli/container/run-inside.ts';
import { clusterFileLayoutOf, readClusterTopology, readLocalTopology } from '#src/local/layout.ts';

const SHAPE = { version: 1, sharedPort: 6443, runtime: 'auto', nodes: [{ name: 'n1', apiPort: 6444, peerPort: 7444 }] };

function dataWith(t: ExecutionContext, record: unknown): string {
  const data = mkdtempSync(join(tmpdir(), 'kt-routing-'));
  t.teardown(() => rmSync(data, { recursive: true }));
  writeFileSync(join(data, 'container.json'), JSON.stringify(record));
  return data;
}

const routingOf = (command: string): ContainerRouting => COMMANDS[command]?.runsIn as ContainerRouting;

const RECORD = { version: 1, name: 'kontiki-0a1b2c3d', engine: 'unix:///run/engine.sock', shape: SHAPE };

test("commands that need the nodes' processes or files run in the container, and API requests run on the host", (t) => {
  const data = dataWith(t, RECORD);
  t.is(containerClusterOf(routingOf('down'), ['--data', data]), data);
  t.is(containerClusterOf(routingOf('stop'), ['n1', `--data=${data}/`]), data);
  t.is(containerClusterOf(routingOf('wal'), ['verify', `${data}/n1`]), data);
  t.is(containerClusterOf(routingOf('snapshot'), ['save', 'file', '--from', `${data}/n1`]), data);
  t.is(containerClusterOf(routingOf('snapshot'), ['save', `${data}/file`, '--data', data]), undefined);
  t.is(COMMANDS['why']?.runsIn, 'host');
  t.is(containerClusterOf(routingOf('down'), ['--data', `${data}/other`]), undefined);
});

test('rewriteArgsForContainer translates only the data directory and its node directories to container paths', (t) => {
  const directory = { outside: process.cwd(), inside: '/volume/cluster' };
  const inside = (command: string, ...args: string[]): string =>
    rewriteArgsForContainer(routingOf(command), args, directory).join(' ');
  t.is(inside('stop', 'n1', '--data=.'), 'n1 --data /volume/cluster');
  t.is(inside('status', '--json'), '--data /volume/cluster --json');
  t.is(inside('wal', 'dump', 'n1', '--from', '7'), 'dump /volume/cluster/n1 --from 7');
  t.is(inside('recover', 'n1', '/else/n2', '--use', 'n1'), '/volume/cluster/n1 /else/n2 --use /volume/cluster/n1');
  t.is(inside('snapshot', 'save', 'file', '--from', 'n1'), 'save file --from /volume/cluster/n1');
});

test("replaceWithHostPaths shows the user's data directory in messages, and log files in `docker cp` form", (t) => {
  const container = { name: 'kontiki-1', directory: '/volume/cluster', layout: { directory: '/home/ann/data' } };
  t.is(
    replaceWithHostPaths('/volume/cluster/n1 is in use; see /volume/cluster/n1.log', container),
    '/home/ann/data/n1 is in use; see kontiki-1:/volume/cluster/n1.log',
  );
});

test('readClusterTopology reads the ports from container.json, and readLocalTopology refuses with CLI_IN_CONTAINER', (t) => {
  const layout = clusterFileLayoutOf(dataWith(t, RECORD));
  t.deepEqual(readClusterTopology(layout), SHAPE);
  t.throws(() => readLocalTopology(layout), { code: 'CLI_IN_CONTAINER' });
});

test("a container.json that names another program's container is refused", (t) => {
  const layout = clusterFileLayoutOf(dataWith(t, { ...RECORD, name: 'postgres' }));
  t.throws(() => readClusterTopology(layout), { code: 'CLI_SHAPE_BROKEN', message: /'name' must be kontiki-/ });
});
