/**
 * Tests `kontiki up` as an ordinary user with a Docker engine: the nodes run in a container, and all features are
 * available.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ClusterCheckReport } from '#src/cli/check/results.ts';
import { COMPANION_USER_IDS } from '#src/drivers/confinement/confinement.ts';
import { clusterFileLayoutOf, readNodeContainerInfo } from '#src/local/layout.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';
import { canStartEngine, type EngineKind, startUserEngine } from '#test/support/user-engine.ts';
import { isLong } from '#test/sim/seeds.ts';

const canRun = canMakeFullLab() && canRunUnprivileged();
const USER = { runtime: 'docker', nodesIn: 'auto', user: 'nobody' } as const;

function succeeded(t: ExecutionContext, { code, stdout, stderr }: Output): string {
  t.is(code, 0, stdout + stderr);
  return stdout;
}

const containerOf = (lab: Lab): string => readNodeContainerInfo(clusterFileLayoutOf(lab.data)).name;
const fileOf = (lab: Lab, name: string): string => join(dirname(lab.data), name);

/**
 * Returns the running containers that use the cluster's Docker volume: the nodes' container and the Pods' containers.
 */
async function containersOf(lab: Lab): Promise<string[]> {
  const { stdout } = await lab.exec('docker', 'ps', '--format', '{{.Names}} {{.Label "kontiki.directory"}}');
  return stdout.split('\n').filter((line) => line.includes(containerOf(lab)));
}

const untilIngressAnswers = (lab: Lab): Promise<boolean> =>
  eventually('the Ingress answers on localhost', 60_000, async () =>
    (await lab.exec('curl', '-s', '-m', '5', 'http://localhost:8880')).stdout.startsWith('hello from'),
  );

/** Runs the README tour, and returns what `kontiki up` printed. */
async function tour(t: ExecutionContext, lab: Lab): Promise<string> {
  const started = succeeded(t, await lab.up());
  t.regex(started, /✔ container +the nodes run in kontiki-\w+ on the engine at/);
  t.regex(started, new RegExp(`export KUBECONFIG=${lab.data}/kubeconfig\\s`));
  succeeded(t, await lab.kubectl('apply', '-f', 'cluster-config/examples/hello.yaml'));
  succeeded(t, await lab.kubectl('create', 'ingress', 'hello', '--class=nginx', '--rule=localhost/*=hello:80'));
  succeeded(t, await lab.kubectl('rollout', 'status', 'deploy/hello', '--timeout=300s'));
  t.regex(succeeded(t, await lab.kubectl('logs', 'deploy/hello')), /listens on/);
  await untilIngressAnswers(lab);
  const owner = await lab.exec('docker', 'exec', containerOf(lab), 'ls', '-ldn', 'n1/ingress/handover.sock');
  t.regex(succeeded(t, owner), new RegExp(` ${COMPANION_USER_IDS.ingress} `), 'the proxy has its own user');
  await eventually('a Pod reaches a Service by its name', 20_000, async () =>
    (await lab.kubectl('exec', 'deploy/hello', '--', 'wget', '-qO-', 'http://hello')).stdout.startsWith('hello from'),
  );
  t.regex((await lab.exec('curl', '-sk', 'https://127.0.0.1:6443/ui/')).stdout, /^<!doctype html>/);
  t.regex(succeeded(t, await lab.kontiki('snapshot', 'save', fileOf(lab, 'backup'))), /verified/);
  t.true((await lab.status()).nodes.every(({ ready, pid }) => ready && pid !== null));
  return started;
}

/** Checks that a scheduled backup is on the computer, and that the user can open it. */
async function backUpToFolder(t: ExecutionContext, lab: Lab): Promise<void> {
  const folder = fileOf(lab, 'backups');
  const key = fileOf(lab, 'cluster.key');
  const output = succeeded(t, await lab.kontiki('backup', 'schedule', folder, '--key', key));
  const [file = ''] = /\/\S+\.backup/.exec(output) ?? [];
  t.is(dirname(file), folder);
  t.is(statSync(file).uid, statSync(key).uid);
  succeeded(t, await lab.tool('snapshot', 'verify', file));
}

async function down(t: ExecutionContext, lab: Lab): Promise<void> {
  succeeded(t, await lab.kontiki('down'));
  t.deepEqual(await containersOf(lab), []);
  t.is((await lab.exec('ss', '-Hltn')).stdout, '', 'no port is forwarded any more');
}

needs(`${FULL_LAB}, ${READABLE_CHECKOUT}, ${ENGINE}`, canRun && hasEngine(), {
  serial: true,
})(
  'kontiki up runs the tour for a non-root user whose engine is in another network, and kontiki down stops everything',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ ...USER, nodes: 1 });
    try {
      await tour(t, lab);
      await backUpToFolder(t, lab);
      t.regex(succeeded(t, await lab.up('--nodes', '2')), /✔ 2 nodes/);
      t.regex(succeeded(t, await lab.kubectlAt('n2', 'get', 'deploy')), /hello/);
      await untilIngressAnswers(lab);
      await down(t, lab);
    } finally {
      if (existsSync(clusterFileLayoutOf(lab.data).containerFile)) {
        await lab.kontiki('down');
        await lab.exec('docker', 'rm', '--force', containerOf(lab));
        await lab.exec('docker', 'volume', 'rm', containerOf(lab));
        rmSync(lab.data, { recursive: true });
      }
      await lab.close();
    }
  },
);

function withEngine(kind: EngineKind, title: string, body: (t: ExecutionContext, lab: Lab) => Promise<void>): void {
  if (!isLong) return;
  const parts = `${FULL_LAB}, ${READABLE_CHECKOUT} and dockerd${kind === 'rootless' ? ' with rootlesskit and uidmap' : ''}`;
  needs(parts, canRun && canStartEngine(kind), { serial: true })(title, async (t) => {
    t.timeout(1_800_000);
    const lab = await createLab({ ...USER, env: { DOCKER_HOST: '' } });
    let stopEngine: (() => Promise<void>) | undefined;
    try {
      stopEngine = await startUserEngine(lab, kind);
      await body(t, lab);
      await down(t, lab);
    } finally {
      await stopEngine?.();
      await lab.close();
    }
  });
}

/**
 * Returns the tests of `kontiki check` that did not pass on some node. Fails the test unless they were merely not
 * measured.
 */
async function notPassed(t: ExecutionContext, lab: Lab): Promise<string[]> {
  const { nodes } = JSON.parse(
    succeeded(t, await lab.kontiki('check', '--json', '--timeout', '300')),
  ) as ClusterCheckReport;
  const tests = Object.values(nodes).flatMap((node) => Object.entries(node));
  return [...new Set(tests.filter(([, { outcome }]) => outcome !== 'passed').map(([name]) => name))];
}

async function loseLeader(t: ExecutionContext, lab: Lab): Promise<void> {
  const [, killed = ''] = /^killed (n\d)/.exec(succeeded(t, await lab.kontiki('kill-leader'))) ?? [];
  await eventually('kubectl works again', 10_000, async () => (await lab.kubectl('get', 'pods')).code === 0);
  await untilIngressAnswers(lab);
  succeeded(t, await lab.kontiki('start', killed));
}

/** Checks that the volumes that the node prepares in its container are the ones that the engine mounts into the Pod. */
async function podSeesItsNode(t: ExecutionContext, lab: Lab): Promise<void> {
  mkdirSync(fileOf(lab, 'host/part'), { recursive: true });
  writeFileSync(fileOf(lab, 'host/part/file'), 'from the host\n');
  succeeded(t, await lab.kubectl('create', 'secret', 'generic', 'parts', '--from-literal=key=from a Secret'));
  const script = 'cat /part/file /key; echo; touch /memory/file; wget -qO- http://$HELLO_SERVICE_HOST';
  const spec = {
    hostNetwork: true,
    restartPolicy: 'OnFailure',
    containers: [
      {
        name: 'parts',
        image: 'kontiki/demo',
        command: ['sh', '-ec', script],
        volumeMounts: [
          { name: 'host', mountPath: '/part', subPath: 'part' },
          { name: 'secret', mountPath: '/key', subPath: 'key' },
          { name: 'memory', mountPath: '/memory' },
        ],
      },
    ],
    volumes: [
      { name: 'host', hostPath: { path: fileOf(lab, 'host'), type: 'Directory' } },
      { name: 'secret', secret: { secretName: 'parts' } },
      { name: 'memory', emptyDir: { medium: 'Memory' } },
    ],
  };
  succeeded(t, await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'parts' }, spec })));
  const waited = await lab.kubectl('wait', 'pod/parts', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=120s');
  t.is(waited.code, 0, (await lab.kubectl('describe', 'pod/parts')).stdout);
  t.regex((await lab.kubectl('logs', 'parts')).stdout, /^from the host\nfrom a Secret\nhello from/);
}

withEngine(
  'group',
  'a user in the group docker passes kontiki check, and survives the loss of the leader',
  async (t, lab) => {
    t.notRegex(await tour(t, lab), /only local volumes/);
    t.deepEqual(await notPassed(t, lab), []);
    await podSeesItsNode(t, lab);
    await loseLeader(t, lab);
  },
);

withEngine(
  'rootless',
  'a user of rootless Docker passes kontiki check, and is told that only local volumes work',
  async (t, lab) => {
    t.regex(await tour(t, lab), /! volumes +only local volumes work: .*the engine is rootless/);
    t.deepEqual(await notPassed(t, lab), ['claim/replicated']);
    await podSeesItsNode(t, lab);
    await loseLeader(t, lab);
  },
);

withEngine(
  'apart',
  'a cluster on an engine in another network passes kontiki check, and outlives its container',
  async (t, lab) => {
    await tour(t, lab);
    t.deepEqual(await notPassed(t, lab), []);

    const before = readFileSync(join(lab.data, 'kubeconfig'), 'utf8');
    const name = containerOf(lab);
    succeeded(t, await lab.exec('docker', 'rm', '--force', name));
    t.regex(succeeded(t, await lab.tool('wal', 'verify', join(lab.data, 'n1'))), /intact/);
    succeeded(t, await lab.tool('snapshot', 'save', fileOf(lab, 'offline'), '--from', join(lab.data, 'n1')));
    t.true(existsSync(fileOf(lab, 'offline.key')));
    t.notRegex(succeeded(t, await lab.up()), /making kontiki\/nodes/);
    t.is(readFileSync(join(lab.data, 'kubeconfig'), 'utf8'), before);
    await untilIngressAnswers(lab);
    succeeded(t, await lab.kontiki('report', fileOf(lab, 'report.tar.gz')));
    t.regex((await lab.exec('tar', '-tf', fileOf(lab, 'report.tar.gz'))).stdout, /n3\/node\.log/);

    t.regex((await lab.kontiki('up', '--nodes', '2')).stderr, /was created with other flags: --nodes 2/);
    succeeded(t, await lab.up('--fresh', '--nodes', '1'));
    t.not(containerOf(lab), name);
    t.is((await lab.exec('docker', 'volume', 'ls', '--quiet')).stdout, `${containerOf(lab)}\n`);
  },
);
