/**
 * Runs unmodified Helm with a chart of common kinds. `helm.ts HELM` installs, upgrades, rolls back and uninstalls it.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { runChecks, until } from './checks.ts';

const [, , HELM = 'helm'] = process.argv;
const CHART = fileURLToPath(new URL('chart', import.meta.url));
const ADD_ON = fileURLToPath(new URL('add-on-chart', import.meta.url));
const NS = 'helm';
const run = promisify(execFile);

async function helm(...args: string[]): Promise<string> {
  const { stdout } = await run(HELM, [...args, '--namespace', NS]);
  return stdout;
}

async function kubectl(...args: string[]): Promise<string> {
  const { stdout } = await run('kubectl', ['--namespace', NS, ...args]);
  return stdout.trim();
}

async function expect(what: string, found: Promise<string>, want: string): Promise<void> {
  const text = await found;
  if (text !== want) throw new Error(`${what}: ${JSON.stringify(text)}, want ${JSON.stringify(want)}`);
}

const greeting = async (): Promise<string> =>
  await kubectl('get', 'configmap', 'it', '-o', 'jsonpath={.data.greeting}');
const ready = async (): Promise<string> =>
  await kubectl('get', 'deployment', 'it', '-o', 'jsonpath={.status.readyReplicas}');
const omit = (...omitDefinitions: string[]): Promise<string> =>
  kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify({ spec: { omitDefinitions } }));
const KINDS = 'deployment,service,configmap,secret,serviceaccount,role,rolebinding,pdb,ingress,hpa';

await runChecks([
  [
    'helm: install, and wait for it',
    async () => {
      await helm('install', 'it', CHART, '--create-namespace', '--wait', '--timeout', '120s');
      await expect('ready', ready(), '1');
      await expect('greeting', greeting(), 'hello');
    },
  ],
  [
    'helm: upgrade',
    async () => {
      await helm('upgrade', 'it', CHART, '--set', 'greeting=again,replicas=2', '--wait', '--timeout', '120s');
      await expect('ready', ready(), '2');
      await expect('greeting', greeting(), 'again');
    },
  ],
  [
    'helm: rollback',
    async () => {
      await helm('rollback', 'it', '1', '--wait', '--timeout', '120s');
      await expect('greeting', greeting(), 'hello');
      const history = JSON.parse(await helm('history', 'it', '-o', 'json')) as { status: string }[];
      await expect(
        'history',
        Promise.resolve(history.map(({ status }) => status).join()),
        'superseded,superseded,deployed',
      );
    },
  ],
  [
    'helm: uninstall leaves nothing of the chart',
    async () => {
      await helm('uninstall', 'it', '--wait', '--timeout', '120s');
      await expect('left', kubectl('get', KINDS, '-o', 'name', '--field-selector', 'metadata.name=it'), '');
    },
  ],
  [
    'helm: the refusal of a chart with a built-in definition names the setting',
    async () => {
      const refusal = await helm('install', 'add-on', ADD_ON).catch(String);
      if (!/snapshot\.storage\.k8s\.io to spec\.omitDefinitions.*cannot be imported/s.test(refusal))
        throw new Error(`Helm printed: ${refusal}`);
    },
  ],
  [
    'helm: a chart with a built-in definition and the APIService of metrics-server installs after one setting',
    async () => {
      await omit('snapshot.storage.k8s.io');
      await kubectl('wait', '--for=delete', '--timeout=120s', 'crd/volumesnapshotclasses.snapshot.storage.k8s.io');
      await helm('install', 'add-on', ADD_ON);
      await helm('uninstall', 'add-on');
      await omit();
      const builtIn = ['get', '--raw', '/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses/replicated'];
      await until('the built-in class', 120, () => kubectl(...builtIn).catch(() => undefined));
    },
  ],
]);
