/** Runs a controller instance as a command on this machine. The command finds its API proxy through $KUBECONFIG. */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, closeSync, openSync, readFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { ControllerSpec } from '#src/lab/controllers/experiment.ts';
import type { ControllerProgram } from './program.ts';

const RESTART_MS = 1000;
/**
 * A shell wrapper that kills the command's process group when file descriptor 3 closes, which also happens if `kontiki
 * lab` is killed.
 */
const GUARD = '(read _ <&3; kill -s KILL 0) & exec "$@" 3<&-';
const LAST_LINES = 10;

export interface ControllerCommandSetup {
  controller: Extract<ControllerSpec, { type: 'run' }>;
  access: { server: string; authorityPem: string; token: string };
  /** The path to which the kubeconfig is written. */
  kubeconfig: string;
  /** The command's output is appended to this file. */
  log: string;
  /** A set to which the process's pid is added while it runs. */
  pids: Set<number>;
}

export class ControllerCommandProcess implements ControllerProgram {
  exits = 0;
  readonly #setup: ControllerCommandSetup;
  #child: ChildProcess | undefined;
  #ended: Promise<void> = Promise.resolve();
  #restart: NodeJS.Timeout | undefined;
  #isKilled = false;

  constructor(setup: ControllerCommandSetup) {
    this.#setup = setup;
  }

  async start(): Promise<void> {
    const { server, authorityPem, token } = this.#setup.access;
    const name = 'experiment';
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': name,
      clusters: [{ name, cluster: { server, 'certificate-authority-data': btoa(authorityPem) } }],
      users: [{ name, user: { token } }],
      contexts: [{ name, context: { cluster: name, user: name, namespace: 'default' } }],
    };
    await writePrivateFileAtomically(this.#setup.kubeconfig, JSON.stringify(config));
    this.#spawn();
  }

  async lastWords(): Promise<string> {
    return readFileSync(this.#setup.log, 'utf8').trimEnd().split('\n').slice(-LAST_LINES).join('\n');
  }

  async kill(): Promise<void> {
    this.#isKilled = true;
    clearTimeout(this.#restart);
    killGroup(this.#child);
    await this.#ended;
  }

  #spawn(): void {
    const { controller, kubeconfig, log, pids } = this.#setup;
    // Where `kontiki lab` runs in a Pod, client libraries would prefer that Pod's cluster to the kubeconfig.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('KUBERNETES_'));
    const output = openSync(log, 'a');
    const child = spawn('/bin/sh', ['-c', GUARD, 'sh', ...controller.command], {
      cwd: controller.directory,
      env: { ...Object.fromEntries(inherited), ...controller.env, KUBECONFIG: kubeconfig },
      detached: true,
      stdio: ['ignore', output, output, 'pipe'],
    });
    closeSync(output);
    this.#child = child;
    const { pid = 0 } = child;
    pids.add(pid);
    appendFileSync(log, `--- process ${pid} starts\n`);
    this.#ended = new Promise<string>((resolve) => {
      child.once('exit', (code, signal) => resolve(signal === null ? `exited with code ${code}` : `got ${signal}`));
      child.once('error', (error) => resolve(`cannot be started: ${errorMessageOf(error)}`));
    }).then((how) => {
      killGroup(child);
      this.#child = undefined;
      pids.delete(pid);
      appendFileSync(log, `--- process ${pid} ${how}\n`);
      if (this.#isKilled) return;
      this.exits += 1;
      this.#restart = setTimeout(() => this.#spawn(), RESTART_MS);
    });
  }
}

function killGroup(child: ChildProcess | undefined): void {
  if (child?.pid === undefined) return;
  try {
    process.kill(-child.pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
