/**
 * A transcript has comment lines, unindented commands, and each command's output indented below it. A replay must
 * produce the same output. With KONTIKI_REWRITE=1 the actual output replaces the recorded one, and a person has to
 * review it.
 */
import { errorMessageOf } from '#src/base/errors.ts';

export interface Interpreter {
  run(line: string): string[];
}

/** Returns the transcript with the current output. If a command fails, throws with its line. */
export function replay(text: string, interpreter: Interpreter): string {
  const result: string[] = [];
  for (const [at, line] of text.split('\n').entries()) {
    if (line.startsWith('  ')) continue;
    result.push(line);
    if (line === '' || line.startsWith('#')) continue;
    try {
      result.push(...interpreter.run(line).map((seen) => `  ${seen}`));
    } catch (error) {
      const before = result.slice(-20).join('\n');
      throw new Error(`line ${at + 1}, '${line}': ${errorMessageOf(error)}\nafter\n${before}`, { cause: error });
    }
  }
  return result.join('\n');
}
