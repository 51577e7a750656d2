/** Checks that containers keep their pid and their connections when the node process dies. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, PROJECT, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';
import { endsWithoutItsNode, keep, killNode, podOf } from './keeper.ts';

const canRun = canMakeFullLab();

/** A client in the lab's namespace that keeps one connection open and prints 'alive N' for each response on it. */
const CLIENT = `
const http = require('node:http');
const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
let local;
const ask = (n) => http.get(process.argv[1], { agent }, (response) => {
  const port = response.socket.localPort;
  if (local !== undefined && port !== local) { console.log('another connection'); process.exit(1); }
  local = port;
  response.resume();
  response.on('end', () => { console.log('alive ' + n); setTimeout(ask, 200, n + 1); });
}).on('error', (error) => { console.log('lost: ' + error.message); process.exit(1); });
ask(1);`;

interface OpenConnection {
  count: () => number;
  /** Returns the client's latest output. */
  last: () => string;
  close: () => void;
}

async function openConnection(lab: Lab, url: string): Promise<OpenConnection> {
  const inside = existsSync(`/run/netns/${lab.id}`) ? ['nsenter', `--net=/run/netns/${lab.id}`] : [];
  const command = [...inside, process.execPath, '-e', CLIENT, url];
  const child = spawn(command[0] ?? '', command.slice(1), {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: { ...process.env, KONTIKI_LAB: lab.id },
  });
  const lines: string[] = [];
  child.stdout.on('data', (chunk: Buffer) => lines.push(...chunk.toString().trim().split('\n')));
  await once(child.stdout, 'data');
  return {
    count: () => lines.filter((line) => line.startsWith('alive')).length,
    last: () => lines.at(-1) ?? '',
    close: () => void child.kill('SIGKILL'),
  };
}

/** Runs `kontiki up` in the foreground as from a terminal, and collects its output. */
function foreground(lab: Lab): { child: ChildProcess; said: () => string } {
  const inside = [`--net=/run/netns/${lab.id}`, process.execPath, join(PROJECT, 'src/main.ts')];
  const args = [...inside, 'up', '--data', lab.data, '--runtime', 'process', '--nodes', '2'];
  const child = spawn('nsenter', args, {
    cwd: PROJECT,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, KONTIKI_LAB: lab.id },
  });
  let text = '';
  for (const output of [child.stdout, child.stderr]) output.on('data', (chunk: Buffer) => (text += chunk.toString()));
  return { child, said: () => text };
}

/** Checks that the container keeps its id and an open connection while its node is dead and after the node restarts. */
async function outlivesItsNode(t: ExecutionContext, lab: Lab): Promise<void> {
  const before = await podOf(lab);
  const node = before.spec?.nodeName ?? '';
  const container = before.status?.containerStatuses?.[0];
  const connection = await openConnection(lab, `http://${before.status?.podIP}:8080/`);
  try {
    await killNode(lab, node);
    const atKill = connection.count();
    await eventually(
      'the container answers on while its node is dead',
      10_000,
      async () => connection.count() > atKill + 5,
    );
    t.is((await lab.kontiki('start', node)).code, 0);
    const atStart = connection.count();
    await eventually('and after it is back', 10_000, async () => connection.count() > atStart + 5);
    t.regex(connection.last(), /^alive/);

    const after = await eventually('the status is of the same container', 20_000, async () => {
      const pod = await podOf(lab);
      return pod.status?.conditions?.some((c) => c.type === 'Ready' && c.status === 'True') && pod;
    });
    t.is(after.status?.containerStatuses?.[0]?.containerID, container?.containerID);
    t.is(after.status?.containerStatuses?.[0]?.restartCount, 0);
    t.deepEqual(after.status?.containerStatuses?.[0]?.state, container?.state);
  } finally {
    connection.close();
  }
}

needs(FULL_LAB, canRun, { serial: true })(
  'Ctrl-C during or after kontiki up stops all nodes and containers; kill -9 of a node leaves its container and connection intact',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process', nodes: 2 });
    try {
      const interrupted = foreground(lab);
      await eventually('the first node is started', 60_000, async () => existsSync(join(lab.data, 'n1.pid')));
      interrupted.child.kill('SIGINT');
      t.is((await once(interrupted.child, 'exit'))[0], 1);
      t.regex(interrupted.said(), /interrupted while the nodes were starting; they were stopped/);
      t.is((await lab.kontiki('status')).code, 1);
      t.is((await lab.exec('pgrep', '-f', `main.ts server --config ${lab.data}`)).stdout.trim(), '');

      // The interrupted start left nothing behind, so the next `up` creates the cluster from scratch.
      const { child, said } = foreground(lab);
      await eventually('the cluster is up', 60_000, async () =>
        said().includes('Ctrl-C stops all nodes and their containers'),
      );
      await keep(t, lab);
      await outlivesItsNode(t, lab);

      const ip = (await podOf(lab)).status?.podIP;
      child.kill('SIGINT');
      const exited = once(child, 'exit');
      const ask = (): Promise<Output> => lab.exec('curl', '-s', '-m', '1', `http://${ip}:8080/`);
      await eventually('the containers end first', 20_000, async () => (await ask()).code !== 0);
      // Users press Ctrl-C again while the nodes are stopping.
      child.kill('SIGINT');
      const [code] = (await exited) as [number | null];
      t.regex(said(), /stopped n1 n2/);
      // Node.js removes its signal handlers just before it exits. A signal at that moment kills it, and there is no
      // exit code.
      t.true(code === 0 || code === null, `${code}: ${said()}`);
      t.not((await ask()).code, 0, 'no container is left');
      t.is((await lab.kontiki('status')).code, 1, 'without a leader status is not 0');
    } finally {
      await lab.close();
    }
  },
);

// In a normal test run, machines.test.ts checks the same for Docker containers.
if (isLong)
  needs(`${FULL_LAB}, ${ENGINE}`, canRun && hasEngine(), { serial: true })(
    'kill -9 of a node: the Docker container keeps its id and an open connection',
    async (t) => {
      t.timeout(900_000);
      const lab = await createLab({ runtime: 'docker', nodes: 1 });
      try {
        const up = await lab.up();
        t.is(up.code, 0, up.stdout + up.stderr);
        await keep(t, lab);
        await outlivesItsNode(t, lab);
        await endsWithoutItsNode(t, lab, 'docker');
      } finally {
        await lab.close();
      }
    },
  );
