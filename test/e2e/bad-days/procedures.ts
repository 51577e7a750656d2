/**
 * Runs "A lost quorum" and "All machines are lost" of docs/repair.md from the page's own commands, on a running cluster of
 * two servers. installed.long.test.ts does the same under systemd, with replicated volumes.
 */
import { copyFileSync, readdirSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { eventually, type Lab } from '#test/support/lab.ts';
import { Manual } from '../manual-lines.ts';

/** A data directory that stands for a machine, and the flags that keep a new node off the other's name and ports. */
export interface Server {
  data: string;
  flags: string[];
}

export interface ServerPair {
  lab: Lab;
  /** Its node is called n1. */
  first: Server;
  second: Server;
  /** The API port of the first server. */
  port: number;
}

const NOTES = `---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: notes, annotations: { kontiki/backup: files } }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: notes }
spec:
  nodeSelector: { kubernetes.io/hostname: n1 }
  terminationGracePeriodSeconds: 1
  volumes: [{ name: data, persistentVolumeClaim: { claimName: notes } }]
  containers: [{ name: c, image: none, command: [sleep, '9000'], volumeMounts: [{ name: data, mountPath: /d }] }]
`;

/** An operator who types the page's commands, with this test's values in place of the page's examples. */
class Operator {
  readonly values = new Map<string, string>();
  readonly #pair: ServerPair;

  constructor(pair: ServerPair) {
    this.#pair = pair;
    this.values.set('192.0.2.1', '127.0.0.1');
  }

  wordsOf(line: string): string[] {
    return line
      .split(' ')
      .slice(1)
      .map((word) => this.values.get(word) ?? word);
  }

  async type(line: string, ...more: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.#pair.lab.tool(...this.wordsOf(line), ...more);
    if (code !== 0) throw new Error(`${line}: ${stdout}${stderr}`);
    return stdout;
  }

  on = ({ data }: Server, line: string, ...more: string[]): Promise<string> => this.type(line, ...more, '--data', data);

  async kubectl(kubeconfig: string, args: string[], input = ''): Promise<string> {
    const { code, stdout, stderr } = await this.#pair.lab.execWith(
      input,
      'kubectl',
      '--kubeconfig',
      kubeconfig,
      ...args,
    );
    if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
    return stdout;
  }

  async untilStatus(expected: RegExp): Promise<void> {
    await eventually(`the status matches ${String(expected)}`, 30_000, async () => {
      const { stdout, stderr } = await this.#pair.lab.tool('status', '--data', this.#pair.first.data);
      if (!expected.test(stdout + stderr)) throw new Error(stdout + stderr);
      return true;
    });
  }

  /** Types the two commands that add the second machine, and waits until it votes. */
  async joinSecond(tokenLine: string, joinLine: string, ...more: string[]): Promise<void> {
    const { first, second, port } = this.#pair;
    const token = (await this.on(first, tokenLine)).trim();
    this.values.set('TOKEN@192.0.2.1:6443', `${token}@127.0.0.1:${port}`);
    await this.on(second, joinLine, ...more);
    await this.untilStatus(/^2 voters/m);
  }
}

const kubeconfigOf = ({ data }: Server): string => join(data, 'kubeconfig');

export async function loseQuorum(t: ExecutionContext, pair: ServerPair): Promise<void> {
  const { lab, first, second } = pair;
  const [look = '', recover = '', up = '', token = '', rejoin = '', ...untyped] = new Manual().commands(
    'repair.md',
    'A lost quorum',
  );
  t.deepEqual(untyped, []);
  const operator = new Operator(pair);
  const savedCopies = (): string[] =>
    readdirSync(dirname(first.data)).filter((name) => name.startsWith(`${basename(first.data)}.before-recover-`));
  await operator.untilStatus(/^2 voters/m);
  await operator.kubectl(kubeconfigOf(first), ['create', 'configmap', 'before-the-loss']);
  await operator.on(second, 'kontiki down');
  await operator.untilStatus(/no leader/);

  // The page says to stop a node that systemd does not run.
  await operator.on(first, 'kontiki down');
  const looked = await lab.tool(...operator.wordsOf(look), first.data);
  t.regex(looked.stdout + looked.stderr, /nothing was changed/);
  t.deepEqual(savedCopies(), []);
  await operator.type(recover, first.data);
  t.is(savedCopies().length, 1);
  await operator.on(first, up);
  await operator.kubectl(kubeconfigOf(first), ['create', 'configmap', 'after-the-loss']);

  await operator.joinSecond(token, rejoin);
  t.is(
    await operator.kubectl(kubeconfigOf(second), ['get', 'cm', 'before-the-loss', 'after-the-loss', '-o', 'name']),
    'configmap/before-the-loss\nconfigmap/after-the-loss\n',
  );
}

export async function loseAllMachines(t: ExecutionContext, pair: ServerPair): Promise<void> {
  const { first, second } = pair;
  const [restore = '', token = '', rejoin = '', ...untyped] = new Manual().commands(
    'repair.md',
    'All machines are lost',
  );
  t.deepEqual(untyped, []);
  const operator = new Operator(pair);
  const elsewhere = (name: string): string => `${first.data}-${name}`;
  operator.values.set('/mnt/backups', elsewhere('backups')).set('cluster.key', elsewhere('key'));
  // A kubeconfig from before the loss must still work after it.
  copyFileSync(kubeconfigOf(first), elsewhere('kubeconfig'));
  const kubectl = (...args: string[]): Promise<string> => operator.kubectl(elsewhere('kubeconfig'), args);
  const inVolume = (script: string): Promise<string> =>
    kubectl('exec', 'notes', '--', 'sh', '-ec', `cd $KONTIKI_VOLUME_DATA; ${script}`);
  const secret = ['get', 'secret', 'last', '-o', 'jsonpath={.metadata.uid} {.data.word}'];

  await operator.kubectl(kubeconfigOf(first), ['apply', '-f', '-'], NOTES);
  await kubectl('create', 'secret', 'generic', 'last', '--from-literal=word=ahoy');
  await kubectl('wait', '--for=condition=Ready', 'pod/notes', '--timeout=240s');
  await inVolume('echo kept > file');
  const before = await kubectl(...secret);
  const scheduled = await operator.on(first, 'kontiki backup schedule /mnt/backups --key cluster.key');
  for (const printed of [scheduled, await operator.on(first, 'kontiki backup list')])
    t.true(printed.includes(`restore --cluster --from ${elsewhere('backups')} --key `), printed);
  for (const server of [second, first]) {
    await operator.on(server, 'kontiki down');
    rmSync(server.data, { recursive: true });
  }

  await operator.on(first, restore, ...first.flags, '--yes');
  t.is(await inVolume('cat file'), 'kept\n');
  t.is(await kubectl(...secret), before);
  await operator.joinSecond(token, rejoin, '--host', '127.0.0.1', ...second.flags);
  t.is(await operator.kubectl(kubeconfigOf(second), secret), before);
}
