/**
 * Runs the ordinary test suites of three operators. All their tests pass under `kontiki run`. On etcd with
 * kube-apiserver, which is what envtest starts, the tests that need a controller or a node fail.
 */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { findRandomFreeBasePort } from '#src/local/preflight.ts';
import { findPrograms, startControlPlane } from '#test/kubernetes/control-plane.ts';
import { kubectlPath, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

const CRDS = join(import.meta.dirname, 'crds');
const PYTHON = join(PROJECT, '.cache/clients/python');
const RUN = [process.execPath, MAIN, 'run'];
const hasKubernetes = kubectlPath !== undefined && (onPath('kube-apiserver') ?? onPath('micromamba')) !== undefined;

interface Suite {
  folder: string;
  /** Parses the name and result of each test from the suite's output. */
  line: (output: string) => { name: string; hasPassed: boolean }[];
}

interface Results {
  code: number;
  passed: string[];
  failed: string[];
}

const linesOf =
  (pattern: RegExp, pass: string): Suite['line'] =>
  (output) =>
    [...output.matchAll(pattern)].map(({ groups }) => ({
      name: groups!['name']!,
      hasPassed: groups!['result'] === pass,
    }));

function resultsOf(t: ExecutionContext, suite: Suite, [program = '', ...args]: string[], env = {}): Promise<Results> {
  // With the test runner's environment settings, Go would compile on only one core.
  const options = {
    cwd: join(import.meta.dirname, suite.folder),
    env: { ...process.env, GOMAXPROCS: '', GOGC: '', ...env },
  };
  return new Promise((resolve) => {
    execFile(program, args, options, (error, stdout, stderr) => {
      t.log(`${stdout}${stderr}`.slice(-2000));
      const tests = suite.line(stdout + stderr);
      const named = (hasPassed: boolean): string[] =>
        tests.flatMap((one) => (one.hasPassed === hasPassed ? [one.name] : [])).toSorted();
      resolve({ code: Number(error?.code ?? 0), passed: named(true), failed: named(false) });
    });
  });
}

function compare(t: ExecutionContext, ours: Results, theirs: Results, needControllers: string[]): void {
  t.deepEqual(theirs.failed, needControllers);
  t.true(theirs.passed.length > 0, 'the suite works there otherwise');
  t.deepEqual(ours, { code: 0, passed: [...theirs.passed, ...theirs.failed].toSorted(), failed: [] });
}

needs('Go, kubectl, and kube-apiserver or micromamba', hasKubernetes && onPath('go') !== undefined, { serial: true })(
  'the envtest suite of a Go operator with webhooks passes under `kontiki run`',
  async (t) => {
    t.timeout(1_800_000);
    const suite = { folder: 'go', line: linesOf(/^--- (?<result>PASS|FAIL): (?<name>\w+)/gm, 'PASS') };
    // Without optimization the first build takes half as long.
    const goTest = ['go', 'test', '-v', '-count=1', '-vet=off', '-gcflags=all=-N -l'];
    const ours = await resultsOf(t, suite, [...RUN, '--', ...goTest, './...']);
    const eachPackage = await resultsOf(t, suite, [...goTest, '-exec', `${RUN.join(' ')} --`, './...']);
    t.deepEqual(eachPackage, ours);
    const { kubernetes, etcd } = findPrograms();
    const envtest = await resultsOf(t, suite, [...goTest, './...'], {
      KUBEBUILDER_CONTROLPLANE_START_TIMEOUT: '3m',
      TEST_ASSET_ETCD: etcd,
      TEST_ASSET_KUBE_APISERVER: join(kubernetes, 'kube-apiserver'),
      TEST_ASSET_KUBECTL: kubectlPath,
    });
    compare(t, ours, envtest, [
      'TestDeploymentIsRemovedWithItsWebsite',
      'TestNamespaceIsRemovedWithItsWebsite',
      'TestWebsiteBecomesReady',
    ]);
  },
);

async function onBoth(t: ExecutionContext, suite: Suite, command: string[]): Promise<void> {
  t.timeout(600_000);
  const ours = await resultsOf(t, suite, [...RUN, '--apply', CRDS, '--', ...command]);
  const directory = mkdtempSync(join(tmpdir(), 'kt-operators-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const port = await findRandomFreeBasePort((first) => [0, 1, 2].map((above) => ({ port: first + above })));
  const plane = await startControlPlane(findPrograms(), directory, port, { isApiOnly: true });
  t.teardown(() => plane.stop());
  const env = { KUBECONFIG: plane.kubeconfig, KUBECACHEDIR: directory };
  const applied = await resultsOf(t, suite, [kubectlPath!, 'apply', '-f', CRDS], env);
  const served = await resultsOf(t, suite, [kubectlPath!, 'wait', '--for=condition=Established', '-f', CRDS], env);
  t.deepEqual([applied.code, served.code], [0, 0]);
  compare(t, ours, await resultsOf(t, suite, command, env), [
    'deployment_is_removed_with_its_website',
    'website_becomes_ready',
  ]);
}

needs(
  "kopf ('test/compat/clients/prepare python'), kubectl, and kube-apiserver or micromamba",
  hasKubernetes && existsSync(`${PYTHON}.ready`),
  {
    serial: true,
  },
)('the test suite of a Python kopf operator passes under `kontiki run`', (t) =>
  onBoth(t, { folder: 'python', line: linesOf(/^test_(?<name>\w+) .* \.\.\. (?<result>ok|FAIL)$/gm, 'ok') }, [
    join(PYTHON, 'bin/python'),
    ...'-W ignore -m unittest -v'.split(' '),
  ]),
);

needs('kubectl, and kube-apiserver or micromamba', hasKubernetes, { serial: true })(
  'the test suite of a TypeScript operator with the JavaScript client passes under `kontiki run`',
  (t) =>
    onBoth(t, { folder: 'typescript', line: linesOf(/^ +(?<result>ok|not ok) \d+ - (?<name>\w+)$/gm, 'ok') }, [
      process.execPath,
      ...'--test --test-reporter=tap --test-force-exit website.spec.ts'.split(' '),
    ]),
);
