/**
 * Runs the commands of docs/keys.md on real nodes. A server's data directory is copied before its removal, and
 * everything in the copy is tried at every port after each step.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterTopology } from '#src/local/layout.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, canMakeFullLab, eventually, FULL_LAB, type Lab, MAIN, PROJECT } from '#test/support/lab.ts';
import { loseMachine } from '#test/support/lost-machine.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

const PROBE = join(import.meta.dirname, 'probe.ts');
const PAGES = ['docs/keys.md', 'docs/reference/keys.md']
  .map((page) => readFileSync(join(PROJECT, page), 'utf8'))
  .join('');

/** The lines of the first shell block in a section of these pages, without comments. */
function commandsOf(heading: string): string[] {
  const [, block = ''] = /```sh\n(.*?)\n```/s.exec(PAGES.slice(PAGES.indexOf(`## ${heading}\n`))) ?? [];
  return block.split('\n').map((line) => line.replace(/ *#.*/, ''));
}

/** An account that may do everything, a Secret, and a volume, so that the volume ports are open. */
const OBJECTS = `---
{ apiVersion: v1, kind: ServiceAccount, metadata: { name: operator } }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: operator }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin }
subjects: [{ kind: ServiceAccount, name: operator, namespace: default }]
---
{ apiVersion: v1, kind: Secret, metadata: { name: db }, stringData: { password: old } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 16Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: db }
spec:
  nodeSelector: { kubernetes.io/hostname: n2 }
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
  containers: [{ name: c, image: none, command: [sleep, '9000'], volumeMounts: [{ name: data, mountPath: /d }] }]
`;

/** Waits until the cluster accepts exactly the credentials that `isExpected` names. Returns how many were tried. */
async function untilAccepted(lab: Lab, copy: string, isExpected: (name: string) => boolean): Promise<number> {
  return await eventually('the cluster accepts the expected credentials', 15_000, async () => {
    const { code, stdout, stderr } = await lab.exec(process.execPath, PROBE, 'try', copy);
    if (code !== 0) throw new Error(stderr);
    const all = Object.entries(JSON.parse(stdout) as Record<string, number[]>);
    const wrong = all.filter(([name, ports]) => ports.length > 0 !== isExpected(name));
    if (wrong.length > 0) throw new Error(wrong.map(([name, ports]) => `${name}: [${ports.join()}]`).join('; '));
    return all.length;
  });
}

needs(missingHere() ?? FULL_LAB, missingHere() === undefined && canMakeFullLab(), { serial: true })(
  "after the manual's procedure for a stolen server, no port accepts anything that its disk holds or can sign",
  async (t) => {
    t.timeout(900_000);
    const stick = mkdtempSync(join(tmpdir(), 'kontiki-stick-'));
    t.teardown(() => rmSync(stick, { recursive: true }));
    const locking = commandsOf('Lock a data directory').slice(0, 2).join('\n').replaceAll('/media/stick', stick);
    const keyFile = execFileSync('sh', ['-ec', `${locking}\nprintenv KONTIKI_KEY_FILE`], { encoding: 'utf8' }).trim();
    const lab = await createQuickLab({ runtime: 'process', env: { KONTIKI_KEY_FILE: keyFile } });
    const must = async (output: ReturnType<Lab['tool']>): Promise<string> => {
      const { code, stdout, stderr } = await output;
      t.is(code, 0, stdout + stderr);
      return stdout;
    };
    try {
      await must(lab.up());
      await must(lab.apply(OBJECTS));
      await must(lab.kubectl('wait', '--for=condition=Ready', 'pod/db', '--timeout=240s'));
      await must(lab.kontiki('join-token'));
      writeFileSync(join(stick, 'jane'), await must(lab.kontiki('access', 'create', 'jane')));
      const copy = join(stick, 'copy');
      mkdirSync(copy);
      for (const name of ['identity.json', 'pki.json', 'kubeconfig', 'admin.json', 'join-token'])
        copyFileSync(join(lab.data, 'n1', name), join(copy, name));
      writeFileSync(join(copy, 'account-token'), await must(lab.kubectl('create', 'token', 'operator')));
      const tried = await untilAccepted(lab, copy, () => true);
      t.is(tried, 17);

      // An ordinary removal ends what is stored. The local cluster's kubeconfig was n1's too, and works on.
      // n1's volume process must end too: it belongs to the stolen machine, and never learns the new roots.
      loseMachine(lab, 'n1');
      await eventually('another leader', 20_000, async () => (await lab.kubectlAt('n2', 'get', 'secrets')).code === 0);
      t.regex(
        await must(lab.kontiki('member', 'remove', 'n1', '--force')),
        /withdrawn.*: kubeconfig \w{8}, join token \w{8}\n/,
      );
      await must(lab.kubectl('get', 'secret', 'db'));
      await untilAccepted(lab, copy, (name) => !name.startsWith('stored'));

      const { nodes } = JSON.parse(readFileSync(join(lab.data, 'cluster.json'), 'utf8')) as ClusterTopology;
      const { apiPort, peerPort } = nodes[2]!;
      const holder = background(lab, process.execPath, PROBE, 'hold', copy, `${apiPort}`, `${peerPort}`, 'n3');
      await eventually('connections are open', 20_000, () => Promise.resolve(holder.output() === 'holding\n'));

      // The page's commands run as on the machine of n2, whose kubeconfig is locked.
      const own = join(lab.data, 'n2');
      const names: Record<string, string> = { b: 'n1', 'NEW-FILE': join(stick, 'backup.key') };
      const [plan = [], removal = [], ...rest] = commandsOf('A stolen server').map((line) => [
        ...line
          .split(' ')
          .slice(1)
          .map((word) => names[word] ?? word),
        ...['--data', own],
      ]);
      t.regex(await must(lab.tool(...plan)), /must be running: n2, n3\n.*jane +its user needs a new one/s);
      const unknown = await lab.tool(...plan.map((word) => (word === 'n1' ? 'nx' : word)));
      t.deepEqual([unknown.code, unknown.stdout], [1, '']);
      t.regex(unknown.stderr, /'nx' is not a member, and never was; the nodes are n2, n3; former nodes: n1/);
      const unconfirmed = await lab.tool(...removal.filter((word) => word !== '--yes'));
      t.deepEqual([unconfirmed.code, unconfirmed.stderr], [1, 'nothing was changed; to do it, add --yes\n']);
      t.is((await lab.tool(...removal.map((word) => (word === 'n1' ? 'n2' : word)))).code, 2, 'not on the node itself');
      await must(lab.kubectl('--kubeconfig', join(stick, 'jane'), 'get', 'secret', 'db'));

      const interrupted = background(lab, process.execPath, MAIN, ...removal);
      await eventually('the rotation has begun', 30_000, () =>
        Promise.resolve(interrupted.output().includes('waiting for')),
      );
      await interrupted.end('SIGKILL');
      t.is(holder.output(), 'holding\n');
      const done = await must(lab.tool(...removal));
      t.regex(done, /all nodes trust only the new keys/);
      t.regex(done, /^n1 was removed$/m);
      t.notRegex(done, /federation|rejoin/);
      for (const command of rest) await must(lab.tool(...command));

      await untilAccepted(lab, copy, () => false);
      await eventually('open connections end', 5000, () =>
        Promise.resolve(holder.output().endsWith('the link is closed\n')),
      );
      t.not((await lab.kubectl('--kubeconfig', join(stick, 'jane'), 'get', 'secret', 'db')).code, 0);
      const reveal =
        "import('#src/host/locked-kubeconfig.ts').then((m) => console.log(m.readKubeconfigText(process.argv[1])))";
      const { clusterKey } = JSON.parse(
        await must(lab.exec(process.execPath, '-e', reveal, join(copy, 'pki.json'))),
      ) as NodeKeys;
      t.false(readFileSync(names['NEW-FILE']!, 'utf8').includes(clusterKey));
      t.is(await must(lab.kubectl('get', 'nodes', '-o', 'name')), 'node/n2\nnode/n3\n');
      await must(
        lab.kubectl('exec', 'db', '--', 'sh', '-c', 'cd $KONTIKI_VOLUME_DATA && echo kept > file && sync file'),
      );

      // A kubeconfig that is moved off a locked directory comes back locked, and the page's command prints it.
      await must(lab.kontiki('stop', 'n3'));
      const file = join(lab.data, 'n3', 'kubeconfig');
      renameSync(file, join(stick, 'kubeconfig'));
      await must(lab.kontiki('start', 'n3'));
      await eventually('a new kubeconfig', 20_000, () => Promise.resolve(readFileSync(file).length > 0));
      t.notRegex(readFileSync(file, 'latin1'), /client-key-data/);
      writeFileSync(join(stick, 'printed'), await must(lab.tool('kubeconfig', '--data', join(lab.data, 'n3'))));
      await must(lab.kubectl('--kubeconfig', join(stick, 'printed'), 'get', 'secret', 'db'));
    } finally {
      await lab.close();
    }
  },
);
