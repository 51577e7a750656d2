/** kubectl as the judge of a story's `apply`: both must make the same of an object that others have changed meanwhile. */
import { computeApplyPatch } from '#src/api/patch/apply-patch.ts';
import { startKubectlServer } from '#test/support/kubectl-server.ts';
import { supportedKubectl } from '#test/support/kubectls.ts';
import { needs } from '#test/support/needs.ts';

const labels = { app: 'web' };
const main = { name: 'main', image: 'app:1' };
const env = (...names: string[]) => names.map((name) => ({ name, value: name }));
const deployment = (metadata: object, spec: object, pod: object) => (name: string) => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name, ...metadata },
  spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod }, ...spec },
});
const VERSIONS = [
  deployment(
    { annotations: { mine: 'a' }, labels },
    { replicas: 3 },
    {
      containers: [
        { ...main, env: env('A', 'B', 'C'), args: ['x', 'y'] },
        { name: 'side', image: 'side' },
      ],
      volumes: [{ name: 'data' }],
    },
  ),
  deployment(
    {},
    { strategy: { type: 'Recreate' } },
    {
      containers: [{ ...main, env: env('C', 'A'), args: ['y'] }],
      volumes: [{ name: 'data', hostPath: { path: '/d' } }],
    },
  ),
  deployment({ labels }, {}, { containers: [main] }),
];
const FOREIGN = {
  metadata: { annotations: { theirs: 'b' } },
  spec: { replicas: 5, template: { spec: { containers: [{ name: 'main', image: 'other', env: env('THEIRS') }] } } },
};

const binary = supportedKubectl();

needs('kubectl', binary !== undefined)(
  "a story's apply sets, keeps and removes the same fields as kubectl apply",
  async (t) => {
    t.timeout(300_000);
    const server = await startKubectlServer(binary!);
    t.teardown(() => server.stop());
    const patch = (names: string, body: object) =>
      server.kubectl(`patch deploy ${names} -o json -p ${JSON.stringify(body)}`);
    const contentOf = (printed: string): unknown => {
      const { metadata, spec } = JSON.parse(printed) as {
        metadata: { labels?: object; annotations?: Record<string, string> };
        spec: object;
      };
      return [metadata.labels, metadata.annotations?.['mine'], metadata.annotations?.['theirs'], spec];
    };
    await server.kubectl('apply -f -', ['real', 'ours'].map((name) => JSON.stringify(VERSIONS[0]!(name))).join('\n'));
    for (const [at, version] of VERSIONS.slice(1).entries()) {
      await patch('real ours', FOREIGN);
      const ours = await patch('ours', computeApplyPatch(VERSIONS[at]!('ours'), version('ours')).body);
      t.deepEqual(
        contentOf(ours),
        contentOf(await server.kubectl('apply -o json -f -', JSON.stringify(version('real')))),
      );
    }
  },
);
