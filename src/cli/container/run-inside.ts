/** Runs `kontiki` in the nodes' container, so that its output looks as if it ran on the host. */
import { randomUUID } from 'node:crypto';
import { StringDecoder } from 'node:string_decoder';
import { CLUSTER_START_INVOCATION, INVOCATION_VARIABLES, KONTIKI_INVOCATION } from '#src/local/self.ts';
import { type ContainerExecOptions, execAndCaptureOutput, proxyEnvironment, startProgramInContainer } from './exec.ts';
import type { NodeContainer } from './node-container.ts';

/**
 * A wrapper script that records the command's pid. Engines cannot signal an exec'd program, so a second exec
 * (`INTERRUPT`) sends the signal.
 */
const WITH_PID_FILE = 'echo $$ >"$0"; exec kontiki "$@"';
const INTERRUPT = '[ -s "$0" ] || sleep 1; kill -INT "$(cat "$0")"';

export interface RunInContainerOptions extends Pick<ContainerExecOptions, 'workingDir'> {
  /** Maps additional container paths to the text that replaces them in the output. */
  paths?: Readonly<Record<string, string>>;
  /** Interrupts the command as Ctrl-C does. The command may take some time to exit. */
  signal?: AbortSignal;
  /** Where the standard output goes. */
  stdout?: NodeJS.WritableStream;
}

/** Runs `kontiki` in the container, prints its output, and returns its exit code. */
export async function runKontikiInContainer(
  container: NodeContainer,
  args: readonly string[],
  { paths = {}, stdout = process.stdout, signal, ...options }: RunInContainerOptions = {},
): Promise<number> {
  const debug = process.env['KONTIKI_DEBUG'] ? ['KONTIKI_DEBUG=1'] : [];
  const env = [
    `${INVOCATION_VARIABLES.kontiki}=${KONTIKI_INVOCATION}`,
    `${INVOCATION_VARIABLES.start}=${CLUSTER_START_INVOCATION}`,
    ...proxyEnvironment(),
    ...debug,
  ];
  const { engine, name } = container;
  const pidFile = `/tmp/${randomUUID()}.pid`;
  const command = signal === undefined ? ['kontiki', ...args] : ['sh', '-c', WITH_PID_FILE, pidFile, ...args];
  const session = await startProgramInContainer(engine, name, { command, env, ...options });
  const interrupt = (): void =>
    void execAndCaptureOutput(engine, name, { command: ['sh', '-c', INTERRUPT, pidFile] }).catch(() => undefined); // Ignore the error: the command has just exited.
  if (signal?.aborted === true) interrupt();
  signal?.addEventListener('abort', interrupt);
  const shown = (text: string): string =>
    Object.entries(paths).reduce(
      (result, [inside, outside]) => result.replaceAll(inside, () => outside),
      replaceWithHostPaths(text, container),
    );
  const outputs = { stdout: lineWriter(stdout, shown), stderr: lineWriter(process.stderr, shown) };
  try {
    await session.output.pump((chunk, stream) => outputs[stream].write(chunk));
  } finally {
    signal?.removeEventListener('abort', interrupt);
  }
  for (const output of Object.values(outputs)) output.end();
  return (await session.exited).exitCode;
}

/**
 * Replaces the container's data directory with the user's in a message, because that is the path that commands accept.
 * Log files cannot be read there, so their paths are shown in the form that `docker cp` accepts.
 */
export function replaceWithHostPaths(
  text: string,
  { name, directory, layout }: Pick<NodeContainer, 'name' | 'directory'> & { layout: { directory: string } },
): string {
  const [first = '', ...rest] = text.split(directory);
  const isLog = (after: string): boolean => /^\/[\w-]+\.log\b/.test(after);
  return first + rest.map((after) => (isLog(after) ? `${name}:${directory}` : layout.directory) + after).join('');
}

/**
 * Creates a writer that forwards only complete lines, because a path that must be rewritten may be split between
 * chunks.
 */
function lineWriter(
  to: NodeJS.WritableStream,
  change: (text: string) => string,
): { write(chunk: Uint8Array): void; end(): void } {
  const decoder = new StringDecoder();
  let rest = '';
  return {
    write(chunk) {
      const text = rest + decoder.write(chunk);
      const end = text.lastIndexOf('\n') + 1;
      rest = text.slice(end);
      if (end > 0) to.write(change(text.slice(0, end)));
    },
    end() {
      if (rest !== '') to.write(change(rest));
    },
  };
}
