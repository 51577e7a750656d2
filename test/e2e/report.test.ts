/**
 * Tests `kontiki report` on a real cluster, running and stopped. tar can unpack the archive, and it contains no key,
 * token or Secret.
 */
import { appendFileSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { canMakeFullLab, createLab, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const PASSWORD = 'correct-horse-battery';

/** Containers that print the Secret, fail with it in their command, and fail with it in the output of a hook. */
const CARELESS = `
apiVersion: v1
kind: Secret
metadata: { name: db }
stringData: { word: ${PASSWORD} }
---
apiVersion: v1
kind: Pod
metadata: { name: careless }
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - { name: prints, image: host, command: [sh, -c, 'echo $word; exit 1'], envFrom: [{ secretRef: { name: db } }] }
    - { name: starts, image: host, command: ['$(word)'], envFrom: [{ secretRef: { name: db } }] }
    - name: hook
      image: host
      command: [sleep, '5']
      envFrom: [{ secretRef: { name: db } }]
      lifecycle: { postStart: { exec: { command: [sh, -c, 'echo $word; exit 1'] } } }
`;

/** Collects fragments of every key and token of the cluster, without using the code under test. */
async function secretsOf(lab: Lab): Promise<{ whole: string[]; pieces: string[] }> {
  const textOf = (name: string): string => readFileSync(join(lab.data, name), 'utf8');
  const keys = ['n1/pki.json', 'n1/admin.json'].flatMap(
    (name) => textOf(name).match(/-----BEGIN[A-Z ]* PRIVATE KEY[^"]*/g) ?? [],
  );
  const { clusterKey } = JSON.parse(textOf('n1/pki.json')) as { clusterKey: string };
  const tokens = [textOf('n1/join-token').trim(), (await lab.kubectl('create', 'token', 'default')).stdout.trim()];
  const client = /client-key-data: (\S+)/.exec(textOf('kubeconfig'))?.[1] ?? '';
  return {
    whole: [...keys, ...tokens, clusterKey, client],
    pieces: [
      ...keys.map((key) => key.split('\\n')[2] ?? ''),
      ...tokens.map((token) => token.split('.').at(-1) ?? ''),
      ...[clusterKey, client.slice(100, 140), PASSWORD, btoa(PASSWORD)],
    ],
  };
}

/** Runs `kontiki report` and returns all files of the archive as one text. */
async function report(t: ExecutionContext, lab: Lab, pieces: string[]): Promise<string> {
  const archive = join(dirname(lab.data), 'report.tar.gz');
  const { code, stdout, stderr } = await lab.kontiki('report', archive);
  t.is(code, 0, stdout + stderr);
  t.is(statSync(archive).mode & 0o777, 0o600);
  const names = (await lab.exec('tar', '-tzf', archive)).stdout;
  for (const name of [
    'versions.txt',
    'status.json',
    'doctor.json',
    'n1/problems.json',
    'n1/settings.yaml',
    'n1/node.log',
  ])
    t.true(names.includes(`kontiki-report/${name}\n`), name);
  const all = (await lab.exec('tar', '-xzOf', archive)).stdout;
  for (const piece of pieces)
    t.false(all.includes(piece), `'${piece}' in ${all.split('\n').find((line) => line.includes(piece))}`);
  t.regex(all, /^kernel: Linux \d/m);
  t.regex(all, /^nft: nftables v\d/m);
  t.regex(all, /^ {2}nodeGraceMs: 10000$/m);
  t.regex(all, /^planted \[removed\]/m);
  return all;
}

needs(FULL_LAB, canMakeFullLab(), { serial: true })(
  'kontiki report includes versions, problems, settings and logs but no secrets, whether the cluster is running or not',
  async (t) => {
    t.timeout(600_000);
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    try {
      t.is((await lab.up()).code, 0);
      t.is((await lab.apply(CARELESS)).code, 0);
      await eventually('the Pod fails', 30_000, async () =>
        (await lab.kubectl('get', 'pod', 'careless', '-o', 'yaml')).stdout.includes('phase: Failed'),
      );
      const { whole, pieces } = await secretsOf(lab);
      t.true(pieces.length > 8 && pieces.every(({ length }) => length > 20));
      const log = join(lab.data, 'n1.log');
      const settings = join(lab.data, 'n1.yaml');
      appendFileSync(log, whole.map((one) => `planted ${one}\n`).join(''));
      appendFileSync(settings, `# was ${PASSWORD}\njoin: { server: 'https://a', token: ${whole.at(-4)} }\n`);

      await lab.kontiki('stop', 'n1');
      t.regex(await report(t, lab, pieces), /^- nodes\.json: n1 does not answer/m);

      await lab.kontiki('start', 'n1');
      appendFileSync(log, `a driver has quoted ${PASSWORD} and ${btoa(PASSWORD)}\n`);
      t.regex(await report(t, lab, pieces), /"kernelVersion"/);
    } finally {
      await lab.close();
    }
  },
);
