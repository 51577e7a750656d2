/**
 * Tests `kontiki down` for nodes started with `kontiki server`. It removes everything of that node from the host, and
 * nothing else.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { clusterNetDevicePrefix } from '#src/drivers/dataplane/devices.ts';
import { clusterNftTableName } from '#src/drivers/dataplane/service-nftables.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { background, canMakeFullLab, eventually, FULL_LAB, kubectlPath, MAIN, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

/** The shims of a node's containers. */
function podProcesses(directory: string): string[] {
  return readdirSync('/proc').filter((pid) => {
    try {
      return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(`${directory}/runtime/`);
    } catch {
      return false; // The process has exited in the meantime.
    }
  });
}

const clusterIdOf = (directory: string): string =>
  (JSON.parse(readFileSync(join(directory, 'identity.json'), 'utf8')) as { clusterId: string }).clusterId;

/** Counts the network links and nftables tables that a cluster has on the host. */
async function tracesOf(lab: Lab, clusterId: string): Promise<{ links: number; tables: number }> {
  const links = (await lab.exec('ip', '-o', 'link')).stdout.split(`: ${clusterNetDevicePrefix(clusterId)}`).length - 1;
  const tables =
    (await lab.exec(findProgram('nft') ?? '', 'list', 'tables')).stdout.split(clusterNftTableName(clusterId)).length -
    1;
  return { links, tables };
}

/** Checks that a host can be configured by name, while the API reports the node's IP address. */
async function isNamed(t: ExecutionContext, lab: Lab, directory: string, port: number): Promise<void> {
  const { stdout } = await lab.tool('status', '--json', '--data', directory);
  const { nodes } = JSON.parse(stdout) as ClusterStatus;
  t.is(nodes[0]?.address, `https://localhost:${port}`);
  const path = 'jsonpath={.items[0].status.addresses[?(@.type=="InternalIP")].address}';
  const kubeconfig = ['--kubeconfig', join(directory, 'kubeconfig')];
  // The node IP must not be localhost, which inside a Pod is the Pod itself.
  t.regex((await lab.kubectl(...kubeconfig, 'get', 'nodes', '-o', path)).stdout, /^10\.\d+\.0\.1$/);
}

async function podsRun(lab: Lab, directory: string, count: number): Promise<void> {
  const hello = (await lab.exec('cat', 'cluster-config/examples/hello.yaml')).stdout;
  const kubeconfig = ['--kubeconfig', join(directory, 'kubeconfig')];
  const yaml = hello.replace(/replicas: \d+/, `replicas: ${count}`);
  await eventually(
    'the API takes objects',
    30_000,
    async () => (await lab.execWith(yaml, kubectlPath ?? '', ...kubeconfig, 'apply', '-f', '-')).code === 0,
  );
  await eventually(`${count} Pods run`, 60_000, async () => {
    const { items } = JSON.parse((await lab.kubectl(...kubeconfig, 'get', 'pods', '-o', 'json')).stdout) as {
      items: Pod[];
    };
    return items.filter(({ status }) => status?.phase === 'Running').length === count;
  });
}

needs(FULL_LAB, canMakeFullLab(), { serial: true })(
  'kontiki down removes what kontiki server started, even after kill -9, and nothing of another node or cluster',
  async (t) => {
    t.timeout(900_000);
    const lab = await createQuickLab({ runtime: 'process' });
    const directoryOf = (name: string): string => join(lab.data, name);
    const settingsOf = (name: string, port: number): string[] => [
      '--data',
      directoryOf(name),
      '--name',
      name,
      '--port',
      String(port),
      '--runtime',
      'process',
    ];
    const start = (name: string, port: number, ...more: string[]): void =>
      void background(lab, process.execPath, MAIN, 'server', ...settingsOf(name, port), ...more);
    const [a, b, other] = ['a', 'b', 'other'].map(directoryOf) as [string, string, string];
    try {
      const unknown = await lab.tool('server', ...settingsOf('a', lab.port), '--host', 'no-such-host.invalid');
      t.is(unknown.code, 2);
      t.regex(unknown.stderr, /setting 'api\.host' names "no-such-host\.invalid", which has no IPv4 address here/);
      start('a', lab.port);
      start('other', lab.port + 10, '--host', 'localhost');
      const token = await eventually('a token', 20_000, async () => {
        const { code, stdout } = await lab.tool('token', 'create', '--once', '--data', a);
        return code === 0 && stdout;
      });
      t.regex((await lab.tool('join-token', '--data', a)).stdout, /^kontiki1\./, 'any node gives the common one');
      const tokenFile = join(lab.data, 'token');
      writeFileSync(tokenFile, token);
      start('b', lab.port + 1, '--join-server', `https://127.0.0.1:${lab.port}`, '--join-token-file', tokenFile);
      await eventually('b has joined', 20_000, async () =>
        (await lab.kubectl('--kubeconfig', join(a, 'kubeconfig'), 'get', 'nodes')).stdout.includes('\nb '),
      );
      t.regex((await lab.tool('token', 'list', '--data', a)).stdout, / one node: b +server or agent\n/);
      await podsRun(lab, a, 4);
      await podsRun(lab, other, 1);
      await isNamed(t, lab, other, lab.port + 10);
      const ours = clusterIdOf(a);
      // Each node creates a network link for its self-test shortly after it starts.
      const untilLinks = (clusterId: string, count: number) =>
        eventually(`${count} links`, 20_000, async () => {
          const traces = await tracesOf(lab, clusterId);
          return traces.links === count && traces;
        });
      const theirs = await untilLinks(clusterIdOf(other), 3);
      t.is((await untilLinks(ours, 7)).tables, 1, 'a bridge, four Pods and two self-tests');
      const ofB = podProcesses(b).length;
      t.true(ofB > 0);

      process.kill((await dataDirectoryHolderPid(a)) ?? 0, 'SIGKILL');
      const killed = await lab.tool('down', '--data', a);
      t.is(killed.code, 0, killed.stderr);
      t.deepEqual(podProcesses(a), []);
      t.is(podProcesses(b).length, ofB, 'the Pods of the other node go on');
      t.is((await untilLinks(ours, 4)).tables, 1, 'and keep their network');

      // `down` also works without a quorum, because it contacts no other node.
      const running = await lab.tool('down', '--data', b);
      t.is(running.code, 0, running.stderr);
      t.is(await dataDirectoryHolderPid(b), undefined);
      t.deepEqual(podProcesses(b), []);
      t.deepEqual(await tracesOf(lab, ours), { links: 0, tables: 0 });

      t.deepEqual(await tracesOf(lab, clusterIdOf(other)), theirs);
      t.true(podProcesses(other).length > 0);
      t.is((await lab.tool('down', '--data', other)).code, 0);
      t.deepEqual(await tracesOf(lab, clusterIdOf(other)), { links: 0, tables: 0 });
    } finally {
      await lab.close();
    }
  },
);
