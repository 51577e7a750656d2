/** Runs the kubectl of the version that we serve, and the newest Helm. Both are built from their Go libraries. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { KUBERNETES_MINOR_VERSION } from '#src/base/kubernetes-version.ts';
import { canMakeFullLab, createLab, FULL_LAB, type Lab, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { KUBERNETES_GO_ENV } from './go-types/ask.ts';
import { transcripts } from './kubectl.ts';

const test = needs(`Go, ${FULL_LAB}`, onPath('go') !== undefined && canMakeFullLab(), { serial: true });

/** Builds the program in `clients/FOLDER`, and returns its path. */
async function build(t: ExecutionContext, folder: string, name: string): Promise<string> {
  t.timeout(3_600_000);
  const path = join(PROJECT, '.cache', folder, name);
  const go = (...args: string[]) =>
    promisify(execFile)('go', args, { cwd: join(import.meta.dirname, 'clients', folder), env: KUBERNETES_GO_ENV });
  const minor = Number(/ v0\.(\d+)\./.exec((await go('list', '-m', 'k8s.io/kubectl')).stdout)?.[1]);
  // Helm moves to a release of Kubernetes some weeks after it.
  const minorMin = KUBERNETES_MINOR_VERSION - (name === 'helm' ? 1 : 0);
  t.true(minor >= minorMin, `${folder}/go.mod has the libraries of 1.${minor}; update it to 1.${minorMin}`);
  // Without a version of its own, `kubectl version` cannot compare it with the server's.
  const version = `-X k8s.io/component-base/version.gitVersion=v1.${minor}.0`;
  await go('build', '-o', path, `-ldflags=${version}`, '.');
  return path;
}

async function startCluster(t: ExecutionContext): Promise<Lab> {
  const lab = await createLab({ runtime: 'process', nodes: 1 });
  t.teardown(() => lab.close());
  const up = await lab.up();
  t.is(up.code, 0, up.stdout + up.stderr);
  return lab;
}

test('every verb of the kubectl of our own version behaves as it does with Kubernetes', async (t) => {
  const path = await build(t, 'kubectl', 'kubectl');
  await transcripts(t, await startCluster(t), [{ path, minor: KUBERNETES_MINOR_VERSION }]);
});

test('the newest Helm installs, upgrades, rolls back and uninstalls', async (t) => {
  const helm = await build(t, 'helm-program', 'helm');
  const lab = await startCluster(t);
  const { code, stdout, stderr } = await lab.exec(process.execPath, join(import.meta.dirname, 'clients/helm.ts'), helm);
  t.is(code, 0, stdout + stderr);
  t.regex(stdout, /^ok helm: rollback$/m);
  t.notRegex(stdout, /^not ok/m);
});
