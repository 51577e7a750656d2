/**
 * `kontiki run -- COMMAND`: runs a command with a throw-away cluster (docs/test-clusters.md). This process only waits;
 * the cluster runs in a separate process, which also cleans up.
 * Read next: src/local/launch.cjs, test-cluster.ts.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { isatty } from 'node:tty';
import { fileURLToPath } from 'node:url';
import { errorMessageOf } from '#src/base/errors.ts';
import { HOW_TO_GET_KUBECTL } from '#src/local/kubectl.ts';
import type { CommandUsageForm } from '../../usage-forms.ts';
import { launchCluster, type LaunchedCluster } from '#src/local/launch.cjs';
import { processSessionIdOf } from '../../run/proc-files.ts';
import { readRepeatedFlag, type ParsedFlags, readFlags, readTextFlag, UsageError } from '../../usage.ts';

const LAUNCHER = fileURLToPath(new URL('../../../kontiki.js', import.meta.url));
/** The exit codes that shells use by convention. */
const EXIT = { notExecutable: 126, notFound: 127, signalled: 128 };

const FLAGS = {
  apply: {
    type: 'string',
    value: 'PATH',
    isList: true,
    meaning: 'apply this file or folder of manifests first; may be repeated',
  },
  nodes: { type: 'string', value: 'COUNT', default: '1', meaning: 'the number of nodes' },
  pods: {
    type: 'string',
    value: 'KIND',
    default: 'pretended',
    choices: ['pretended', 'real'],
    meaning: 'pretended: Pods become ready and nothing runs; real: containers run',
  },
  faults: {
    type: 'boolean',
    meaning: "with --pods real: put claims on replicated volumes, which 'kontiki fault' can hit",
  },
  without: {
    type: 'string',
    value: 'NAMES',
    isList: true,
    meaning: 'switch these controllers off, as in deployment,statefulset; or all',
  },
  only: { type: 'string', value: 'NAMES', isList: true, meaning: 'switch all other controllers off' },
  log: { type: 'string', value: 'FILE', meaning: "append the cluster's log to this file" },
} as const;

export const RUN_USAGE_FORM: CommandUsageForm = {
  names: '',
  example: 'kontiki run -- go test ./...',
  flags: FLAGS,
  notes: ['after the flags: -- COMMAND [ARGUMENT ...]; it gets KUBECONFIG, and its exit code is returned'],
};

export async function runWithClusterCommand(args: string[]): Promise<number> {
  const split = args.indexOf('--');
  const [program = '', ...rest] = split < 0 ? [] : args.slice(split + 1);
  if (program === '')
    throw new UsageError("the command is missing; write it after --, as in 'kontiki run -- go test ./...'");
  const options = optionsOf(readFlags(args.slice(0, split), FLAGS));
  const cluster = await launchCluster(LAUNCHER, options, processSessionIdOf(process.pid)).catch(
    (error: NodeJS.ErrnoException) => {
      throw error.code === 'TEST_CLUSTER_OPTION' ? new UsageError(`--${error.message}`) : error;
    },
  );
  const child = spawn(program, rest, { stdio: 'inherit', env: cluster.commandEnv });
  try {
    return await waitForCommand(child, cluster);
  } finally {
    await cluster.stop();
  }
}

function optionsOf(flags: ParsedFlags): object {
  const names = (flag: string): string[] | undefined =>
    readRepeatedFlag(flags, flag)?.flatMap((list) => list.split(','));
  const nodes = readTextFlag(flags, 'nodes', '');
  return {
    apply: readRepeatedFlag(flags, 'apply'),
    nodes: /^\d+$/.test(nodes) ? Number(nodes) : nodes,
    pods: flags.values['pods'],
    faults: flags.values['faults'],
    without: names('without'),
    only: names('only'),
    log: flags.values['log'],
  };
}

function waitForCommand(child: ChildProcess, cluster: LaunchedCluster): Promise<number> {
  cluster.send({ type: 'command', pid: child.pid });
  for (const signal of ['SIGTERM', 'SIGHUP'] as const) process.on(signal, () => child.kill(signal));
  // Do not forward these signals when running on a terminal: the terminal already sends Ctrl-C to the command, and test
  // runners skip their cleanup on a second Ctrl-C.
  const hasTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor));
  for (const signal of ['SIGINT', 'SIGQUIT'] as const) process.on(signal, () => hasTerminal || child.kill(signal));
  // Kill the command if its cluster exits, since it could only time out. `stop` then reports the cause.
  void cluster.ended.then(() => child.kill('SIGKILL'));
  return new Promise((resolve) => {
    child.once('error', (error: NodeJS.ErrnoException) => {
      const isMissing = error.code === 'ENOENT';
      const remedy = child.spawnfile === 'kubectl' ? HOW_TO_GET_KUBECTL : 'check its name and PATH';
      const why = isMissing ? `was not found; ${remedy}` : `cannot be started: ${errorMessageOf(error)}`;
      console.error(`kontiki run: the command '${child.spawnfile}' ${why}`);
      resolve(isMissing ? EXIT.notFound : EXIT.notExecutable);
    });
    child.once('exit', (code, signal) => {
      cluster.send({ type: 'command' });
      resolve(signal === null ? (code ?? 1) : EXIT.signalled + constants.signals[signal]);
    });
  });
}
