/**
 * Tests of experiments on operators that run as real processes: their bugs are found, and no process is left behind
 * however a run ends.
 */
import { existsSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { ControllerVerdict } from '#src/lab/controllers/controllers.ts';
import { background, createLab, eventually, type Lab, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';

const EXAMPLES = join(PROJECT, 'cluster-config/experiments/operators');
const PYTHON = join(PROJECT, '.cache/clients/python');
const OPERATOR = [process.execPath, join(EXAMPLES, 'operator.ts')];
/** A Namespace, which receives a copy of its cluster's CA certificate. */
const NAMESPACE = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'other' } };
const SHORT = {
  controller: { run: OPERATOR },
  setup: [join(EXAMPLES, 'crd.yaml')],
  story: [{ apply: join(EXAMPLES, 'database.yaml') }],
  references: 2,
  quiet: '600ms',
  patience: '1s',
};

interface Place {
  lab: Lab;
  directory: string;
  /** Writes an experiment, and returns its path. */
  file: (experiment: object) => string;
  command: (path: string) => string[];
}

async function placeOf(t: ExecutionContext): Promise<Place> {
  const PATH = [join(PYTHON, 'bin'), dirname(process.execPath), process.env['PATH']].join(':');
  const lab = await createLab({ runtime: 'process', env: { PATH, DOCKER_HOST: `unix://${EXAMPLES}/no-engine.sock` } });
  t.teardown(() => lab.close());
  const directory = dirname(lab.data);
  const flags = ['--data', lab.data, '--port', `${lab.port}`, '--findings', directory];
  return {
    lab,
    directory,
    command: (path) => ['lab', 'run', path, ...flags],
    file(experiment) {
      writeFileSync(join(directory, 'experiment.yaml'), JSON.stringify(experiment));
      return join(directory, 'experiment.yaml');
    },
  };
}

/** Runs an experiment, asserts that it gives its expected result, and returns its verdicts. */
async function verdictsOf(
  t: ExecutionContext,
  { lab, directory, command }: Place,
  path: string,
): Promise<ControllerVerdict[]> {
  const json = join(directory, 'results.json');
  const { code, stdout, stderr } = await lab.tool(...command(path), '--json', json);
  t.is(code, 0, stdout + stderr);
  t.false(existsSync(lab.data));
  t.deepEqual(processesOf(directory), []);
  const { results } = JSON.parse(readFileSync(json, 'utf8')) as { results: { verdict: ControllerVerdict }[] };
  return results.map(({ verdict }) => verdict);
}

/**
 * Lists the experiment's processes: nodes have the directory in their command line, and controllers have it as their
 * working directory.
 */
const processesOf = (directory: string): string[] =>
  readdirSync('/proc').flatMap((pid) => {
    try {
      const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8');
      return command.includes(directory) || readlinkSync(`/proc/${pid}/cwd`) === directory ? [command] : [];
    } catch {
      return []; // The process has exited, or this /proc entry is not a process.
    }
  });

/** Starts an experiment that never ends and whose controller has a child process. */
async function endless({ lab, directory, file, command }: Place): Promise<ReturnType<typeof background>> {
  const controller = { run: ['sh', '-c', 'sleep 3600 & exec "$@"', 'sh', ...OPERATOR] };
  const path = file({ ...SHORT, controller, story: [{ sleep: '1h' }] });
  const run = background(lab, process.execPath, MAIN, ...command(path));
  await eventually('the controller', 60_000, async () => processesOf(directory).some((one) => one.startsWith('sleep')));
  return run;
}

/**
 * Returns a webhook that makes the API server take two seconds for the operator's first ConfigMap, as a server on a busy
 * machine may. That is longer than `quiet`, and happens in one of the fault-free runs. Later calls fail at once,
 * so the node also reports a problem in some runs.
 */
function slowFirstWrite(lab: Lab): object {
  const port = lab.port + 9;
  const hangsOnce = `let count = 0;
    net.createServer((socket) => (count++ > 0 ? socket.destroy() : socket.on('error', () => {}))).listen(${port}, '127.0.0.1')`;
  background(lab, process.execPath, '-e', hangsOnce);
  const webhook = {
    name: 'slow.example.com',
    clientConfig: { url: `https://127.0.0.1:${port}` },
    rules: [{ apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'], operations: ['CREATE'] }],
    objectSelector: { matchLabels: { database: 'shop' } },
    timeoutSeconds: 2,
    failurePolicy: 'Ignore',
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
  };
  return {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: 'ValidatingWebhookConfiguration',
    metadata: { name: 'slow' },
    webhooks: [webhook],
  };
}

test.serial(
  'an operator bug exposed by a crash between two writes is reported with the write and the difference',
  async (t) => {
    const place = await placeOf(t);
    const controller = { run: OPERATOR, env: { MISTAKE: 'checks-only-secret' } };
    const setup = [...SHORT.setup, NAMESPACE, slowFirstWrite(place.lab)];
    const [verdict] = await verdictsOf(
      t,
      place,
      place.file({ ...SHORT, setup, controller, faults: ['kill'], expect: ['kill'] }),
    );
    t.deepEqual(verdict?.disagreements, []);
    t.deepEqual(verdict?.unconfirmed, []);
    t.is(verdict?.played.length, 4);
    t.deepEqual(
      verdict?.leftOut.filter((one) => !/^(Secret|Database)\/shop /.test(one)),
      [],
      'the clusters of the lanes look alike',
    );
    t.deepEqual(
      verdict?.findings.map(({ fault }) => fault?.what),
      // After the second write only the status is missing.
      ['create secrets shop', 'create configmaps shop'],
    );
    t.like(
      verdict?.findings[0]?.differences.find(({ field }) => field === 'count'),
      { object: 'ConfigMap/shop', found: '0' },
    );
  },
);

test.serial(
  "Ctrl-C during an experiment stops the cluster, the controller and the controller's child processes",
  async (t) => {
    const place = await placeOf(t);
    const run = await endless(place);
    t.is(await run.end('SIGINT'), 130, run.output());
    t.false(existsSync(place.lab.data));
    t.deepEqual(processesOf(place.directory), []);
  },
);

if (isLong) {
  test.serial('killing an experiment also stops its controller, and `lab stop` stops its cluster', async (t) => {
    const place = await placeOf(t);
    await (await endless(place)).end('SIGKILL');
    await place.lab.kontiki('lab', 'stop');
    t.deepEqual(processesOf(place.directory), []);
  });

  test.serial(
    'a controller that listens on a fixed port is tested one run at a time, and no failure is reported',
    async (t) => {
      const place = await placeOf(t);
      const listens = `data:text/javascript,import net from 'node:net'; net.createServer().listen(${place.lab.port + 8}, '127.0.0.1')`;
      const controller = { run: [process.execPath, '--import', listens, ...OPERATOR.slice(1)] };
      const path = place.file({ ...SHORT, controller, faults: ['kill'] });
      const { code, stdout, stderr } = await place.lab.tool(...place.command(path), '--workers', '2');
      t.is(code, 0, stdout + stderr);
      t.regex(stderr, /listens on a fixed port, so runs are played one at a time/);
    },
  );

  test.serial('a controller that cannot start is reported with its output', async (t) => {
    const { lab, file, command } = await placeOf(t);
    const { code, stderr } = await lab.tool(...command(file({ ...SHORT, controller: { run: ['no-such-operator'] } })));
    t.is(code, 2);
    t.regex(stderr, /the controller exited 2 times without a request[^]*no-such-operator.*not found/);
  });

  test.serial('an operator given as a Deployment is tested with its own RBAC roles, alongside real Pods', async (t) => {
    const place = await placeOf(t);
    const rbac = 'rbac.authorization.k8s.io';
    const metadata = { name: 'operator' };
    // Without an engine, a Pod has an empty /tmp and /var, where the checkout may be.
    const volumeMounts = [{ name: 'checkout', mountPath: PROJECT, readOnly: true }];
    const pod = {
      serviceAccountName: 'operator',
      containers: [{ name: 'main', image: 'none', command: OPERATOR, volumeMounts }],
      volumes: [{ name: 'checkout', hostPath: { path: PROJECT } }],
    };
    const labels = { app: 'operator' };
    const rules = [{ apiGroups: ['', 'example.com'], resources: ['*'], verbs: ['*'] }];
    const binding = { roleRef: { kind: 'Role', ...metadata }, subjects: [{ kind: 'ServiceAccount', ...metadata }] };
    const web = { containers: [{ name: 'web', image: 'kontiki/demo' }] };
    const path = place.file({
      ...SHORT,
      quiet: undefined,
      pods: 'real',
      patience: '3s',
      faults: ['kill'],
      expect: ['kill'],
      controller: { deployment: 'default/operator', env: { MISTAKE: 'checks-only-secret' } },
      setup: [
        ...SHORT.setup,
        { apiVersion: 'v1', kind: 'ServiceAccount', metadata },
        { apiVersion: `${rbac}/v1`, kind: 'Role', metadata, rules },
        { apiVersion: `${rbac}/v1`, kind: 'RoleBinding', metadata, ...binding },
        {
          apiVersion: 'apps/v1',
          kind: 'Deployment',
          metadata,
          spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } },
        },
      ],
      story: [
        ...SHORT.story,
        { apply: { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' }, spec: web } },
        { wait: 'Pod/web', until: { status: { phase: 'Running' } } },
      ],
    });
    const [verdict] = await verdictsOf(t, place, path);
    t.is(verdict?.played.length, 4);
    t.deepEqual(
      verdict?.findings.map(({ fault }) => fault?.what),
      ['create secrets shop', 'create configmaps shop'],
    );
  });

  test.serial(
    'a controller experiment does not report a Pod that starts only after a delay as a failure',
    async (t) => {
      const place = await placeOf(t);
      const spec = { containers: [{ name: 'web', image: 'none' }] };
      const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' }, spec };
      const story = [{ apply: [join(EXAMPLES, 'database.yaml'), pod] }];
      const [verdict] = await verdictsOf(
        t,
        place,
        place.file({ ...SHORT, quiet: undefined, story, faults: ['leader-change'] }),
      );
      t.is(verdict?.played.length, 4);
    },
  );

  const example = (name: string) => async (t: ExecutionContext) => {
    t.timeout(3_600_000);
    const verdicts = await verdictsOf(t, await placeOf(t), join(EXAMPLES, name));
    t.is(verdicts.length, 7);
    t.true((verdicts[0]?.played.length ?? 0) >= 20);
  };
  test.serial(
    'controller experiments find each planted bug of the TypeScript operator, and report nothing else',
    example('typescript.yaml'),
  );
  needs("kopf, which 'test/compat/clients/prepare python' brings", existsSync(`${PYTHON}.ready`), { serial: true })(
    'the kopf operator: each mistake is found, and nothing else',
    example('kopf.yaml'),
  );
}
