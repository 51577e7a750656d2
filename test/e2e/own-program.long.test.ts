/** Runs the commands of docs/own-program.md on three machines with their own engines. The third machine is an agent. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { eventually, kubectlPath, MAIN, type Output, PROJECT } from '#test/support/lab.ts';
import { createMachines, type Machine, type Machines, whyNoMachines } from '#test/support/machines.ts';
import { needs } from '#test/support/needs.ts';

const page = readFileSync(join(PROJECT, 'docs/own-program.md'), 'utf8');
const [access = '', first = '', second = '', rollBack = ''] = [...page.matchAll(/^```\n(.*?)^```$/gms)].map(
  ([, lines]) => lines,
);

/** Returns a Dockerfile whose program prints its version and keeps running. */
const dockerfile = (version: string): string =>
  `FROM scratch\nCOPY busybox /\nSTOPSIGNAL SIGKILL\nCMD ["/busybox","sh","-c","echo ${version}; exec /busybox sleep 3600"]\n`;

interface Team {
  machines: Machines;
  /** Runs lines in the folder of the program on the first machine, as the administrator or as `ci`. */
  shell: (user: 'admin' | 'ci', lines: string) => Promise<Output>;
  /** Like `shell`, for commands that must succeed. Returns their output. */
  type: (user: 'admin' | 'ci', lines: string) => Promise<string>;
  edit: (version: string) => void;
  /** Runs a new Pod with this image on a machine, and returns its output. */
  printed: (machine: Machine, namespace: string, image: string) => Promise<string>;
}

function teamOn(machines: Machines): Team {
  const [one] = machines.all as [Machine];
  const folder = join(dirname(one.data), 'app');
  mkdirSync(folder);
  const shell: Team['shell'] = (user, lines) => {
    const kubeconfig = user === 'ci' ? 'ci.kubeconfig' : join(one.data, 'kubeconfig');
    const tools = `kontiki() { ${process.execPath} ${MAIN} "$@"; }; kubectl() { ${kubectlPath} "$@"; }`;
    const script = `cd ${folder}; export KUBECONFIG=${kubeconfig} DOCKER_BUILDKIT=0; ${tools}\n${lines.replaceAll('DIR', one.data)}`;
    return one.exec('bash', '-e', '-o', 'pipefail', '-c', script);
  };
  const type: Team['type'] = async (user, lines) => {
    const { code, stdout, stderr } = await shell(user, lines);
    if (code !== 0) throw new Error(`${lines}\n${stdout}${stderr}`);
    return stdout;
  };
  let pods = 0;
  return {
    machines,
    shell,
    type,
    edit: (version) => writeFileSync(join(folder, 'Dockerfile'), dockerfile(version)),
    async printed({ name }, namespace, image) {
      const pod = `probe-${(pods += 1)}`;
      await type(
        'admin',
        `kubectl -n ${namespace} run ${pod} --image=${image} --overrides='{"spec":{"nodeName":"${name}"}}'`,
      );
      const logs = await eventually(
        `${image} to run on ${name}`,
        60_000,
        async () => await type('admin', `kubectl -n ${namespace} logs ${pod}`),
      );
      await type('admin', `kubectl -n ${namespace} delete pod ${pod}`);
      return logs.trim();
    },
  };
}

async function deploysAndRollsBack(t: ExecutionContext, { type, shell, edit, printed, machines }: Team): Promise<void> {
  const [, , agent] = machines.all as [Machine, Machine, Machine];
  await type('admin', `cp "$(command -v busybox)" .; kubectl create namespace shop\n${access}`);
  edit('theirs');
  await type('admin', 'docker build -t theirs .; docker save theirs | gzip | kontiki image load - --name app:2');
  edit('one');
  t.regex(await type('ci', first), /app:1: loaded for the namespace shop\n {2}m2: received it\n {2}m3: received it/);
  edit('two');
  await type(
    'ci',
    second
      .replace('docker build -t app:2 .', 'docker build -t next .')
      .replace('save app:2 | kontiki image load -', 'save next | kontiki image load - --name app:2'),
  );
  t.deepEqual([await printed(agent, 'shop', 'app:2'), await printed(agent, 'default', 'app:2')], ['two', 'theirs']);
  t.regex((await shell('ci', 'kontiki image rm app:2')).stderr, /the Pod shop\/app-\S+ uses app:2/);
  t.regex(
    (await shell('ci', 'docker save app:1 | kontiki image load - -n default')).stderr,
    /may not create images in the namespace default/,
  );
  t.regex((await shell('ci', 'kontiki image push app:1')).stderr, /cannot create resource "images"/);
  t.regex(
    (await shell('ci', 'head -c 20000000 /dev/urandom | kontiki image load -')).stderr,
    /must be a complete tar file/,
  );
  const [undo = '', clean = ''] = rollBack.split(/^(?=kontiki image rm)/m);
  await type('ci', undo);
  const listed = await eventually('the Pods of app:2 to be gone', 60_000, () => type('ci', clean));
  t.regex(listed, /^app:1 +\w{12} +[\d.]+ MB +m1,m2,m3 +shop$/m);
  t.notRegex(listed, /^app:2 .* shop$/m);
  t.is(await type('ci', 'kubectl logs deployment/app'), 'one\n');
}

async function nodesCatchUp(t: ExecutionContext, { type, edit, printed, machines }: Team): Promise<void> {
  const [, , agent] = machines.all as [Machine, Machine, Machine];
  await agent.killNode();
  edit('missed');
  await type('admin', 'docker build -t app:2 .');
  const load = 'docker save app:2 | kontiki image load - --data DIR';
  await eventually('a load without the agent', 30_000, () => type('admin', load));
  await agent.startNode();
  const idOn = async ({ exec }: Machine) => (await exec('docker', 'images', '-q', 'app:2')).stdout;
  await eventually(
    'the agent to get the image',
    60_000,
    async () => (await idOn(agent)) === (await idOn(machines.all[0]!)),
  );
  t.is(await printed(agent, 'default', 'app:2'), 'missed');
}

async function registryIsAway(t: ExecutionContext, { type, edit, printed, machines }: Team): Promise<void> {
  const [one, , agent] = machines.all as [Machine, Machine, Machine];
  // Nothing listens on this port of the machines.
  const image = '127.0.0.1:5000/tool';
  edit('built');
  await type('admin', `docker build -t ${image}:1 -t ${image}:latest .`);
  t.is(await printed(agent, 'default', `${image}:1`), 'built');
  await type('admin', `kubectl run latest --image=${image} --overrides='{"spec":{"nodeName":"${one.name}"}}'`);
  const why = await eventually(
    'advice',
    30_000,
    async () => /^Suggested.*/m.exec(await type('admin', 'kontiki why pod/latest'))?.[0],
  );
  t.regex(why, /cannot reach 127\.0\.0\.1:5000.*imagePullPolicy/);
}

const missing = whyNoMachines();

needs(missing ?? 'machines', missing === undefined)(
  'a team loads its image from CI, deploys it and rolls back, and nodes that lack an image get the same one',
  async (t) => {
    const machines = await createMachines({ agents: 1, settings: { telemetry: false } });
    try {
      const team = teamOn(machines);
      await deploysAndRollsBack(t, team);
      await nodesCatchUp(t, team);
      await registryIsAway(t, team);
    } catch (error) {
      for (const machine of machines.all) t.log(`${machine.name}:\n${machine.log().slice(-3000)}`);
      throw error;
    } finally {
      await machines.close();
    }
  },
);
