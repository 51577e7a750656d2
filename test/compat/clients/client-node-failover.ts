/**
 * Kills the leader and checks that the informer of @kubernetes/client-node misses no change. The argument `DATA` is the
 * cluster's directory.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { ApiException, CoreV1Api, KubeConfig, makeInformer, type V1ConfigMap } from '@kubernetes/client-node';
import { runChecks, until } from './checks.ts';

const [, , data = ''] = process.argv;
const MAIN = fileURLToPath(new URL('../../../src/main.ts', import.meta.url));
const config = new KubeConfig();
config.loadFromDefault();
const core = config.makeApiClient(CoreV1Api);
const namespace = 'default';
const LABELS = { informed: 'yes' };

// The client has no error handler on a watch's stream, so the loss of its node would crash this process.
process.on('uncaughtException', (error) => {
  if (error.message === 'terminated') return;
  console.error(error);
  process.exit(1);
});

/** A write whose response was lost may still have been applied. */
const isWritten = (name: string): Promise<true | undefined> =>
  core.createNamespacedConfigMap({ namespace, body: { metadata: { name, labels: LABELS } } }).then(
    () => true,
    (error: unknown) => (error instanceof ApiException && error.code === 409 ? true : undefined),
  );

await runChecks([
  [
    'an informer keeps every change through the loss of the leader',
    async () => {
      const seen = new Set<string>();
      const gone = new Set<string>();
      const list = (): Promise<{ items: V1ConfigMap[] } & object> =>
        core.listNamespacedConfigMap({ namespace, labelSelector: 'informed=yes' });
      const path = `/api/v1/namespaces/${namespace}/configmaps`;
      const informer = makeInformer(config, path, list as never, 'informed=yes');
      informer.on('add', (object: V1ConfigMap) => void seen.add(object.metadata?.name ?? ''));
      informer.on('delete', (object: V1ConfigMap) => void gone.add(object.metadata?.name ?? ''));
      informer.on('error', () => setTimeout(() => void informer.start(), 200));
      await informer.start();
      const names = Array.from({ length: 40 }, (_, i) => `informed-${i}`);
      const killed = promisify(execFile)(process.execPath, [MAIN, 'kill-leader', '--data', data]);
      for (const name of names) await until(`${name} is written`, 30, () => isWritten(name));
      await killed;
      await core.deleteNamespacedConfigMap({ namespace, name: 'informed-0' });
      await until('all of them', 30, () =>
        names.every((name) => seen.has(name)) && gone.has('informed-0') ? true : undefined,
      );
      await informer.stop();
    },
  ],
]);
process.exit(0);
