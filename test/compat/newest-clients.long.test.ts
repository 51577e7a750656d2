/** Plays the kubectl transcripts with the kubectl of the version that we serve, which is built from its Go library. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { KUBERNETES_MINOR_VERSION } from '#src/base/kubernetes-version.ts';
import { canMakeFullLab, createLab, FULL_LAB, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { transcripts } from './kubectl.ts';

needs(`Go, ${FULL_LAB}`, onPath('go') !== undefined && canMakeFullLab())(
  'every verb of the kubectl of our own version behaves as it does with Kubernetes',
  async (t) => {
    t.timeout(1_800_000);
    const path = join(PROJECT, '.cache/kubectl/kubectl');
    // With the test runner's settings, Go would compile on only one core.
    const env = { ...process.env, GOMAXPROCS: '', GOGC: '', GOMEMLIMIT: '' };
    const go = (...args: string[]) =>
      promisify(execFile)('go', args, { cwd: join(import.meta.dirname, 'clients/kubectl'), env });
    t.regex((await go('list', '-m', 'k8s.io/kubectl')).stdout, new RegExp(` v0\\.${KUBERNETES_MINOR_VERSION}\\.`));
    // Without a version of its own, `kubectl version` cannot compare it with the server's.
    await go(
      'build',
      '-o',
      path,
      `-ldflags=-X k8s.io/component-base/version.gitVersion=v1.${KUBERNETES_MINOR_VERSION}.0`,
      '.',
    );
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    t.teardown(() => lab.close());
    const up = await lab.up();
    t.is(up.code, 0, up.stdout + up.stderr);
    await transcripts(t, lab, [{ path, minor: KUBERNETES_MINOR_VERSION }]);
  },
);
