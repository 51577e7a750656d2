/**
 * A lab whose `kontiki` commands share one process. Tests that use `createLab` cover commands that run and exit in
 * their own process.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { ClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import type { Answered, Asked } from './command-line.ts';
import { createLab, inherited, PROJECT, type Lab, type LabOptions, type Output } from './lab.ts';

const PROGRAM = fileURLToPath(new URL('command-line.ts', import.meta.url));

export async function createQuickLab(options: Omit<LabOptions, 'user' | 'hide'>): Promise<Lab> {
  const lab = await createLab(options);
  const waiting = new Map<number, (output: Output) => void>();
  let asked = 0;
  let child: ChildProcess | undefined;
  const start = (): ChildProcess => {
    const command: [string, ...string[]] = existsSync(`/run/netns/${lab.id}`)
      ? ['nsenter', `--net=/run/netns/${lab.id}`, process.execPath, PROGRAM]
      : [process.execPath, PROGRAM];
    const [program, ...args] = command;
    const env = { ...inherited(), ...options.env, KONTIKI_LAB: lab.id, KUBECONFIG: join(lab.data, 'kubeconfig') };
    const started = spawn(program, args, {
      cwd: PROJECT,
      env: { ...env, HOME: dirname(lab.data) },
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    started.on('message', (message: Answered | 'ready') => {
      if (message === 'ready') return;
      const { id, ...output } = message;
      waiting.get(id)?.(output);
      waiting.delete(id);
    });
    started.on('exit', (code) => {
      child = undefined;
      for (const answer of waiting.values()) answer({ code: code ?? 1, stdout: '', stderr: 'the commands have ended' });
      waiting.clear();
    });
    return started;
  };
  const tool = (...args: string[]): Promise<Output> => {
    // Run `server` in its own process, because a node exits its process.
    if (args[0] === 'server') return lab.tool(...args);
    return new Promise((resolve) => {
      child ??= start();
      asked += 1;
      waiting.set(asked, resolve);
      child.send({ id: asked, args } satisfies Asked);
    });
  };
  const kontiki = (...args: string[]): Promise<Output> => tool(...args, '--data', lab.data);
  return {
    ...lab,
    tool,
    kontiki,
    up: (...args) => kontiki(...lab.upCommand, ...args),
    async status() {
      const { stdout, stderr } = await kontiki('status', '--json');
      if (stdout === '') throw new Error(`status said nothing: ${stderr}`);
      return JSON.parse(stdout) as ClusterStatus;
    },
    async close() {
      // Run `down` in the shared command process, because `lab.close` would start a new process for it.
      const shape = join(lab.data, 'cluster.json');
      if (child !== undefined && existsSync(shape) && (await kontiki('down')).code === 0) rmSync(shape);
      child?.kill('SIGKILL');
      await lab.close();
    },
  };
}
