/** Flags that name a command's output files. Each file is checked for writability before the work starts. */
import { errorMessageOf } from '#src/base/errors.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { type ParsedFlags, readTextFlag, UsageError } from './usage.ts';

/** A file that a flag names, or the standard output. */
export interface CommandOutput {
  flag: string;
  /** True if the flag's value is `-`, in which case the command prints nothing else to stdout. */
  isStdout: boolean;
  write(text: string): Promise<void>;
}

/**
 * Returns an output for each of the named flags that was given, after checking that it is writable.
 * @throws UsageError.
 */
export async function resolveOutputFlags(flags: ParsedFlags, names: readonly string[]): Promise<CommandOutput[]> {
  const found: CommandOutput[] = [];
  const places = new Map<string, string>();
  for (const flag of names) {
    const path = readTextFlag(flags, flag, '');
    if (path === '') continue;
    if (path === '-') {
      found.push({ flag, isStdout: true, write: async (text) => void process.stdout.write(text) });
      continue;
    }
    const file = await prepareOutputFile(path).catch((error: unknown) => {
      throw new UsageError(`--${flag} ${errorMessageOf(error)}`);
    });
    const other = file.isPlain ? places.get(file.path) : undefined;
    if (other !== undefined) throw new UsageError(`--${other} and --${flag} name one file, ${path}; name two`);
    places.set(file.path, flag);
    found.push({ flag, isStdout: false, write: (text) => file.write(text) });
  }
  return found;
}

/** Writes all outputs, continuing after a failure. Returns false if at least one failed; its error has been printed. */
export async function writeCommandOutputs(
  outputs: readonly CommandOutput[],
  texts: Readonly<Record<string, () => string>>,
): Promise<boolean> {
  let isDone = true;
  for (const output of outputs) {
    const { flag } = output;
    try {
      await output.write(texts[flag]?.() ?? '');
    } catch (error) {
      isDone = false;
      console.error(`--${flag}: ${errorMessageOf(error)}`);
    }
  }
  return isDone;
}
