/**
 * Tests a node on a machine that is broken in one way. Either the feature still works, or every diagnostic command
 * names the cause and the problem clears after the repair. test/health/health.test.ts shows in virtual time that
 * this takes less than a minute.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import { formatNodeProblem } from '#src/base/problems.ts';
import { readProblemsFile } from '#src/host/problems-file.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLabWithoutTurn, eventually, FULL_LAB, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { PREFIX } from '#test/support/reap.ts';
import { takeTurn } from '#test/support/turn.ts';
import { BREAKAGES, relayEngine, type Breakage, type Machine } from './breakages.ts';

/** The number of machines that run at once. They mostly wait, so they share one test slot (`takeTurn`). */
const AT_ONCE = 7;
const MINUTE_MS = 60_000;
const canRun = canMakeFullLab() && hasEngine();
const inSequence = createPerKeyTaskQueue();
let lanes = 0;
const turn = canRun ? takeTurn() : undefined;
test.after.always(async () => await (await turn)?.release());

for (const breakage of BREAKAGES)
  needs(`${FULL_LAB}, ${ENGINE}`, canRun)(breakage.title, async (t) => {
    t.timeout(60 * MINUTE_MS);
    await turn;
    await inSequence(`lane ${(lanes += 1) % AT_ONCE}`, () => play(t, breakage));
  });

async function play(t: ExecutionContext, breakage: Breakage): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), `${PREFIX}${process.pid}-`));
  const engine = relayEngine(join(folder, 'docker.sock'));
  const env = { DOCKER_HOST: `unix://${folder}/docker.sock` };
  const lab = await createLabWithoutTurn({
    runtime: 'process',
    nodes: 1,
    env,
    times: { nodeGraceMs: 40_000 },
    ...breakage.lab,
  });
  // This child process keeps the machine's mount namespace alive, and exits with the test process.
  const holder = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', 'echo; read _']);
  const inside = ['nsenter', `--mount=/proc/${holder.pid}/ns/mnt`] as const;
  const sh = async (command: string): Promise<string> => {
    const { code, stdout, stderr } = await lab.exec(...inside, 'sh', '-c', command);
    if (code !== 0) throw new Error(`${command}: ${stderr}`);
    return stdout;
  };
  const machine: Machine = { lab, data: join(lab.data, 'n1'), sh, engine };
  const problems = (): string => readProblemsFile(machine.data).map(formatNodeProblem).join('\n');
  const until = (what: string, holds: (text: string) => boolean): Promise<boolean> =>
    eventually(what, MINUTE_MS, () =>
      holds(problems()) ? Promise.resolve(true) : Promise.reject(new Error(problems())),
    );
  try {
    await once(holder.stdout, 'data');
    const { cause } = breakage;
    await breakage.prepare?.(machine);
    const early = breakage.isEarly && (await breakage.apply(machine));
    const up = await inSequence('start', () =>
      lab.exec(...inside, process.execPath, MAIN, ...lab.upCommand, '--data', lab.data),
    );
    t.is(up.code, 0, up.stderr);
    t.regex(up.stdout, (early && cause) || /✔ self-test +passed on this node: Services, DNS/);
    await lab.kubectl('create', 'deployment', 'hello', '--image=kontiki/demo');
    await lab.kubectl('expose', 'deploy/hello', '--port=80', '--target-port=8080');
    await served(machine);
    const repair = early ?? (await breakage.apply(machine));
    // Changing the Service rules triggers the next self-test early.
    await lab.kubectl('create', 'service', 'clusterip', 'first-change', '--tcp=80');
    if (cause !== undefined) {
      await until('the problem is listed', (text) => cause.test(text));
      await namedEverywhere(machine, breakage, cause);
    }
    if (breakage.serves) await served(machine);
    if (breakage.blocks) await tainted(machine, true);
    if (breakage.stays) return;
    await repair();
    await lab.kubectl('create', 'service', 'clusterip', 'second-change', '--tcp=80');
    await until('the problem ends', (text) => text === '');
    await tainted(machine, false);
    await served(machine);
    await eventually(
      'the Node has no problem',
      10_000,
      async () => !/KontikiProblem|kontiki\/problems/.test(await nodeText(machine)),
    );
  } finally {
    await lab.close();
    holder.kill('SIGKILL');
    engine.close();
    rmSync(folder, { recursive: true });
  }
}

const nodeText = async ({ lab }: Machine): Promise<string> =>
  (await lab.kubectl('get', 'node', 'n1', '-o', 'json')).stdout;

async function served({ lab }: Machine): Promise<void> {
  const ip = (await lab.kubectl('get', 'svc/hello', '-o', 'jsonpath={.spec.clusterIP}')).stdout;
  await eventually('the Service answers', 30_000, async () =>
    (await lab.exec('curl', '-s', '--noproxy', '*', '-m', '2', `http://${ip}`)).stdout.includes('hello from'),
  );
}

const tainted = (machine: Machine, isWanted: boolean): Promise<boolean> =>
  eventually(
    `the node is ${isWanted ? 'closed' : 'open'} to new Pods`,
    MINUTE_MS,
    async () => (await nodeText(machine)).includes('node.kubernetes.io/network-unavailable') === isWanted,
  );

async function namedEverywhere({ lab }: Machine, { concernsServices }: Breakage, cause: RegExp): Promise<void> {
  const pod = (await lab.kubectl('get', 'pods', '-l', 'app=hello', '-o', 'jsonpath={.items[0].metadata.name}')).stdout;
  const views = [
    ['kubectl', 'get', 'node', 'n1', '-o', 'jsonpath={.status.conditions[*].message}'],
    ['kontiki', 'status'],
    ['kontiki', 'why', 'node/n1'],
    ['kontiki', 'doctor', '--quiet'],
    ['kubectl', 'get', '--raw', '/readyz?verbose'],
    ...(concernsServices
      ? [
          ['kontiki', 'why', 'svc/hello'],
          ['kontiki', 'net', 'why', pod, 'hello:80'],
        ]
      : []),
  ];
  const says = (pattern: RegExp, [program, ...args]: string[]): Promise<boolean> =>
    eventually(`${program} ${args.join(' ')} names the cause`, 10_000, async () => {
      const { stdout, stderr } = await (program === 'kubectl' ? lab.kubectl : lab.kontiki)(...args);
      if (pattern.test(stdout + stderr)) return true;
      throw new Error(stdout + stderr);
    });
  // The commands run in parallel, because some problems expire within a minute and sequential commands could miss them
  // on a busy machine.
  await Promise.all([
    ...views.map((view) => says(cause, view)),
    says(/^kontiki_problem\{part="[^"]+"\} [1-9]/m, ['kubectl', 'get', '--raw', '/metrics']),
  ]);
}
