/** Runs `kontiki` in the nodes' container, so that it reads as if it ran on this machine. */
import { randomUUID } from 'node:crypto';
import { StringDecoder } from 'node:string_decoder';
import { KONTIKI, START, TYPED_AS } from '../self.ts';
import { outputOf, type Program, proxyEnvironment, startProgram } from './exec.ts';
import type { NodeContainer } from './node-container.ts';

/** Engines cannot signal a program that they run in a container, so another program does. */
const WITH_PID_FILE = 'echo $$ >"$0"; exec kontiki "$@"';
const INTERRUPT = '[ -s "$0" ] || sleep 1; kill -INT "$(cat "$0")"';

export interface InsideOptions extends Pick<Program, 'workingDir'> {
  /** Further paths in the container, with what the output shows in their place. */
  paths?: Readonly<Record<string, string>>;
  /** Interrupts the command as Ctrl-C does. It then ends in its own time. */
  signal?: AbortSignal;
  /** Where the standard output goes. */
  stdout?: NodeJS.WritableStream;
}

/** Prints the command's output, and returns its exit code. */
export async function runInside(
  container: NodeContainer,
  args: readonly string[],
  { paths = {}, stdout = process.stdout, signal, ...options }: InsideOptions = {},
): Promise<number> {
  const debug = process.env['KONTIKI_DEBUG'] ? ['KONTIKI_DEBUG=1'] : [];
  const env = [`${TYPED_AS.kontiki}=${KONTIKI}`, `${TYPED_AS.start}=${START}`, ...proxyEnvironment(), ...debug];
  const { engine, name } = container;
  const pidFile = `/tmp/${randomUUID()}.pid`;
  const command = signal === undefined ? ['kontiki', ...args] : ['sh', '-c', WITH_PID_FILE, pidFile, ...args];
  const session = await startProgram(engine, name, { command, env, ...options });
  const interrupt = (): void =>
    void outputOf(engine, name, { command: ['sh', '-c', INTERRUPT, pidFile] }).catch(() => undefined); // It has just ended.
  if (signal?.aborted === true) interrupt();
  signal?.addEventListener('abort', interrupt);
  const shown = (text: string): string =>
    Object.entries(paths).reduce(
      (result, [inside, outside]) => result.replaceAll(inside, () => outside),
      withOutsidePaths(text, container),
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
 * Commands take the user's data directory in place of the container's, so messages name that. A log cannot be read there, so it
 * is named as `docker cp` takes it.
 */
export function withOutsidePaths(
  text: string,
  { name, directory, layout }: Pick<NodeContainer, 'name' | 'directory'> & { layout: { directory: string } },
): string {
  const [first = '', ...rest] = text.split(directory);
  const isLog = (after: string): boolean => /^\/[\w-]+\.log\b/.test(after);
  return first + rest.map((after) => (isLog(after) ? `${name}:${directory}` : layout.directory) + after).join('');
}

/** Passes on whole lines, because a path may be split between chunks. */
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
