/**
 * The last step of `npm test`: `npm start`, and then the README's own commands, on three real nodes. It needs neither
 * root nor Docker. Pods run on Docker if the test has both, and otherwise as processes.
 */
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { linesOf, type Place, type, WITHOUT_DOCKER } from '#test/e2e/typed-commands.ts';
import { hasEngine } from '#test/support/engine.ts';
import { background, canMakeFullLab, createLab, eventually, kubectlPath, PROJECT } from '#test/support/lab.ts';
import { has } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

/** What a command must print, by its beginning. The others only have to succeed. */
const EXPECTED: Record<string, RegExp> = {
  'kubectl get nodes': /n1 +Ready[^]*n2 +Ready[^]*n3 +Ready/,
  'kubectl rollout status': /successfully rolled out/,
  'kubectl logs': /listens on/,
  curl: /^hello from hello-/,
  'kubectl top pods': /^hello-\S+ +\d+m/m,
  'kontiki kill-leader': /^killed n\d [^]*\nn\d leads term/,
  'kontiki start': /is ready/,
  'kontiki restore': /added\n +Deployment hello/,
};
/** The commands that need no workload, and so no kubectl. */
const WITHOUT_KUBECTL = /^kontiki (status|kill-leader|start|ui|sim|help)\b/;
/** What the tour writes into the checkout. A developer's own cluster may be there. */
const WRITTEN = ['.kontiki', 'backups', 'local.key'];

test("npm start and the README's tour work on three real nodes", async (t) => {
  t.timeout(900_000);
  const lab = await createLab({ runtime: 'process' });
  const clone = join(lab.data, '..', 'checkout');
  const hasDocker = canMakeFullLab() && hasEngine();
  const place = { lab, clone, hasDocker, kubeconfig: join(clone, '.kontiki/kubeconfig') };
  const shell = (line: string): string[] => ['-c', `cd ${clone} && ${hasDocker ? '' : WITHOUT_DOCKER} exec ${line}`];
  try {
    mkdirSync(clone);
    for (const name of readdirSync(PROJECT))
      if (!WRITTEN.includes(name)) symlinkSync(join(PROJECT, name), join(clone, name));
    const start = background(lab, 'bash', ...shell(`npm start -- --port ${lab.port}`));
    const exited = start.exited.then((code) => `npm start exited with ${code}`);
    const started = eventually('npm start', 60_000, async () => start.output().includes('Ctrl-C stops all nodes'));
    const outcome = await Promise.race([exited, started.catch(String)]);
    if (outcome !== true) return t.fail(`${outcome}\n${start.output()}`);

    await typeTour(t, place);

    t.is((await lab.exec('bash', ...shell('npm run -s kontiki -- down'))).code, 0);
    await eventually('npm start ends, too', 20_000, async () =>
      start.output().includes('stopped from another terminal'),
    );
  } finally {
    // After a failure, this removes the containers.
    await lab.tool('down', '--data', join(clone, '.kontiki'));
    await lab.close();
  }
});

async function typeTour(t: ExecutionContext, place: Place): Promise<void> {
  const hasKubectl = has(t, 'kubectl', kubectlPath !== undefined);
  const hasCurl = has(t, 'curl', onPath('curl') !== undefined);
  const lines = linesOf('README.md')
    .filter((line) => (hasKubectl || WITHOUT_KUBECTL.test(line)) && (hasCurl || !line.startsWith('curl')))
    .map((line) => line.replace(':8880', `:${localIngressPorts(place.lab.port)?.http}`));
  let killed = '';
  for (const line of lines) {
    const [, expected] = Object.entries(EXPECTED).find(([start]) => line.startsWith(start)) ?? [];
    const output = await type(t, place, line.replace(/^kontiki start n1$/, `kontiki start ${killed}`), expected);
    if (line === 'kontiki kill-leader') killed = /\bn\d\b/.exec(output)?.[0] ?? '';
  }
  if (hasKubectl) await type(t, place, 'kubectl rollout status deploy/hello --timeout=120s', /successfully rolled out/);
}
