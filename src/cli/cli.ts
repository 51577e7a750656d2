/**
 * The command line: parses arguments, dispatches to a command, and turns faults into one clear line and an exit code.
 * Exit codes: 0 success, 1 the command failed, 2 the command line or a setting is invalid.
 * command-table.ts lists the commands. Each is in commands/; shared code for clusters on this machine is in local/; the
 * simulator and the laboratory are in sim/ and lab/.
 * Read next: usage.ts (flags), help.ts, src/local/layout.ts, src/host/host.ts (runs a node).
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { nearestNameHint } from '#src/base/nearest-name.ts';
import type { SaveCodeCache } from '#src/host/compiled.ts';
import { type Command, COMMANDS, usageFormsOf } from './command-table.ts';
import { listKubectlConfigFiles } from './local/kubectl-config.ts';
import { containerClusterOf } from './container/routing.ts';
import { formatCommandHelp, formatDailyCommandList, formatFullCommandList, formatUsageHint } from './help.ts';
import { SubcommandError, UsageError } from './usage.ts';
import { withUserInvocation } from '#src/local/self.ts';

export { describeCommands, loadCommandUsageForms } from './command-table.ts';

/** The exit code that a shell reports for a program that SIGPIPE has ended. */
const ENDED_BY_SIGPIPE = 141;

/** Aliases that users expect from other programs. */
const COMMAND_ALIASES: Record<string, string> = {
  '--version': 'version',
  '-v': 'version',
  '--help': 'help',
  '-h': 'help',
};

const KUBECTL_COMMANDS = ['apply', 'cordon', 'describe', 'drain', 'exec', 'get', 'uncordon'];

/** Returns what the user of an unknown command has probably meant, or ''. */
function commandHint(name: string): string {
  const listed = Object.keys(COMMANDS).filter((one) => COMMANDS[one]?.group !== 'internal');
  return KUBECTL_COMMANDS.includes(name) ? `; use 'kubectl ${name}'` : nearestNameHint(name, listed);
}

/** Whether the running command is read-only. */
let exitsOnClosedOutput = false;

function onOutputError(error: NodeJS.ErrnoException): void {
  if (error.code !== 'EPIPE') throw error;
  if (exitsOnClosedOutput) process.exit(ENDED_BY_SIGPIPE);
}

/**
 * Handles stdout or stderr being closed early, as by `| head`. A command that is not read-only then still runs to
 * completion, without output.
 */
function handleClosedOutput({ isReadOnly }: Command): void {
  exitsOnClosedOutput = isReadOnly === true;
  for (const output of [process.stdout, process.stderr])
    if (!output.listeners('error').includes(onOutputError)) output.on('error', onOutputError);
}

/**
 * Runs one command line and returns the exit code. With `keepCode`, a node that has been leader saves the program's V8
 * code cache.
 */
export async function main(args: string[], keepCode?: SaveCodeCache): Promise<number> {
  const [typed, ...rest] = args;
  const name = typed === undefined ? undefined : (COMMAND_ALIASES[typed] ?? typed);
  if (name === undefined || name === 'help') {
    // `kontiki help lab run` is the same as `kontiki lab run --help`.
    const [about, ...words] = ownArgumentsOf(rest).filter((word) => !isHelpWord(word));
    if (about !== undefined) return await main([about, ...words, '--help']);
    console.log(rest.includes('--all') ? formatFullCommandList(COMMANDS) : formatDailyCommandList(COMMANDS));
    return name === undefined ? 2 : 0;
  }
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (!command) {
    console.error(
      withUserInvocation(
        `kontiki: unknown command '${name}'${commandHint(name)}\n'kontiki help --all' lists the commands`,
      ),
    );
    return 2;
  }
  handleClosedOutput(command);
  const own = ownArgumentsOf(rest);
  try {
    if (own.includes('--help') || own.includes('-h')) {
      const words = own.filter((word) => word !== '--help' && word !== '-h');
      console.log(formatCommandHelp({ name, summary: command.summary, forms: await usageFormsOf(command) }, words));
      return 0;
    }
    const { runsIn } = command;
    const chosen = await withChosenCluster(name, command, rest);
    if (runsIn === 'host') return await command.run(chosen, keepCode);
    const directory = containerClusterOf(runsIn, chosen);
    if (directory === undefined) return await command.run(chosen, keepCode);
    const flags = Object.fromEntries((await usageFormsOf(command)).flatMap((form) => Object.entries(form.flags)));
    const { runCommandInNodeContainer } = await import('./commands/cluster/in-container.ts');
    return await runCommandInNodeContainer(directory, { command: name, routing: runsIn, args: chosen, flags });
  } catch (error) {
    if (error instanceof UsageError) {
      const hint =
        error instanceof SubcommandError
          ? withUserInvocation(`'kontiki ${name} --help' lists the subcommands`)
          : formatUsageHint(name, await usageFormsOf(command), own);
      console.error(`${withUserInvocation(`kontiki ${name}: ${error.message}`)}\n${hint}`);
      return 2;
    }
    const ownCode = await command.exitCodeOf?.(error);
    if (isKontikiError(error)) {
      console.error(withUserInvocation(`kontiki ${name}: ${error.message} (${error.code})`));
      return ownCode ?? (error.code === 'CONFIG_INVALID' ? 2 : 1);
    }
    console.error(`kontiki ${name}: ${errorMessageOf(error)}`);
    if (error instanceof Error && process.env['KONTIKI_DEBUG']) console.error(error.stack);
    return ownCode ?? 1;
  }
}

/** Arguments after `--` belong to another program. */
const ownArgumentsOf = (args: string[]): string[] => (args.includes('--') ? args.slice(0, args.indexOf('--')) : args);

const isHelpWord = (word: string): boolean =>
  word === 'help' || word === '--all' || Object.hasOwn(COMMAND_ALIASES, word);

async function withChosenCluster(
  name: string,
  { chooseCluster, besideKubectl }: Command,
  args: string[],
): Promise<string[]> {
  if (chooseCluster !== undefined) return await chooseCluster(args);
  if (besideKubectl === undefined || listKubectlConfigFiles().length === 0) return args;
  const { withClusterOfKubectl } = await import('./local/meant-cluster.ts');
  return await withClusterOfKubectl(name, args, {
    follows: besideKubectl !== 'asks',
    needsDirectory: besideKubectl === 'readsItsFiles',
  });
}
