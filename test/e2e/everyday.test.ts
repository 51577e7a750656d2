/**
 * Tests one node as an operator starts it: from a hardened shell, in a git work tree, with settings that were edited by
 * hand.
 */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Node } from '#src/api/objects/node.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const canRun = canMakeFullLab();

const MODES = `
apiVersion: v1
kind: Pod
metadata: { name: modes }
spec:
  restartPolicy: Never
  containers:
    - name: c
      image: host
      command: [sh, -c, 'stat -L -c %a /etc/resolv.conf "$KONTIKI_SERVICEACCOUNT/..data"; umask']
`;

needs(`${FULL_LAB} and git`, canRun, { serial: true })(
  "a node handles a strict umask, a git work tree, grace times, certificate names, reserved memory and the manual's first Ingress",
  async (t) => {
    t.timeout(600_000);
    const lab = await createLab({ runtime: 'process', nodes: 1, times: { nodeGraceMs: 60_000 } });
    const project = dirname(lab.data);
    const up = async (...args: string[]) =>
      await lab.exec('sh', '-c', 'umask 077; exec "$@"', 'sh', process.execPath, MAIN, ...args, '--data', lab.data);
    try {
      await lab.exec('git', 'init', '-q', project);
      t.regex((await up(...lab.upCommand)).stdout, /after 60 s, and its Pods move 10 s later/);
      await lab.kontiki('secrets', 'key', join(project, 'cluster.key'));
      const taken = await lab.exec('git', '-C', project, 'ls-files', '--others', '--exclude-standard');
      t.notRegex(taken.stdout, /data\/|cluster\.key/);
      t.regex(taken.stdout, /up\.yaml/);
      await lab.kontiki('down');

      const settings = join(lab.data, 'n1.yaml');
      const edited = readFileSync(settings, 'utf8').replace(
        'api:\n',
        "api:\n  names: [API.example.com, 'fd00::0:1']\n",
      );
      writeFileSync(settings, `${edited}reserved: { memory: 1000Ti }\n`);
      t.regex((await up('up', '--detach')).stderr, /'reserved\.memory' is "1000Ti"; it must be less than the \d+Mi/);
      writeFileSync(settings, edited);
      appendFileSync(settings, 'reserved: { memory: 100Mi }\nmaxPods: 200\n');
      t.regex(
        (await up('up', '--detach')).stdout,
        /after 60 s, and its Pods move 10 s later/,
        'the times of the cluster, not the default ones',
      );

      for (const [name, code] of [
        ['api.example.com', 0],
        ['fd00::1', 0],
        ['other.example.com', 1],
      ] as const)
        t.is((await lab.kubectl('--tls-server-name', name, 'get', '--raw', '/version')).code, code, name);
      const { capacity, allocatable } = await eventually('the new settings in the Node', 10_000, async () => {
        const { status } = JSON.parse((await lab.kubectl('get', 'node', 'n1', '-o', 'json')).stdout) as Node;
        return status?.allocatable?.['pods'] === '200' && status;
      });
      t.is(parseInt(capacity?.['memory'] ?? '') - parseInt(allocatable?.['memory'] ?? ''), 100 * 1024);

      await lab.apply(MODES);
      const modes = await eventually('the modes', 30_000, async () => {
        const { stdout } = await lab.kubectl('logs', 'modes');
        return /^0\d+$/m.test(stdout) && stdout;
      });
      t.is(modes, '644\n755\n0022\n');

      await lab.kubectl('apply', '-f', 'cluster-config/examples/hello.yaml');
      const [, example = ''] = /^```\n(.*?)^```$/ms.exec(readFileSync(join(PROJECT, 'docs/ingress.md'), 'utf8')) ?? [];
      const [create = '', ...others] = [...example.matchAll(/^\$ (.*)$/gm)].map(([, line]) => line);
      t.is((await lab.exec('sh', '-c', create)).code, 0);
      await eventually('the example answers', 30_000, async () =>
        (await lab.exec('sh', '-c', others.join('\n'))).stdout.includes('hello from hello-'),
      );
    } finally {
      await lab.close();
    }
  },
);
