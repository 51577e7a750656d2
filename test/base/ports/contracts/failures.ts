/**
 * Checks that a real driver and its simulation can both produce every failure that their port declares. A simulated
 * part that cannot fail hides every bug in the handling of that failure.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { needs } from '#test/support/needs.ts';

/** Makes the operation fail, and rejects with its error. */
export type Provoke = (t: ExecutionContext) => Promise<unknown>;

export type Proof =
  | Provoke
  /** A failure that can be provoked only if the machine has what `needs` names. */
  | { needs: string; isPresent: boolean; provoke: Provoke }
  /** A failure that a test in the file `shownIn` provokes, with components that are too expensive to start twice. */
  | { shownIn: string }
  /** A failure that no test provokes, with the reason. Such gaps are listed in docs/reference/simulation.md. */
  | { gap: string };

export interface PortFailures<Failure extends string> {
  port: string;
  /** The declared failures, each in the form `operation CODE`. */
  failures: readonly Failure[];
  /**
   * Glob patterns for the real driver's source files. Every code in them that matches `codes` must be declared. The
   * value 'the system' marks a driver that passes on operating system errors and has no codes of its own.
   */
  sources: readonly string[] | 'the system';
  codes: RegExp;
  real: Record<NoInfer<Failure>, Proof>;
  simulated: Record<NoInfer<Failure>, Proof>;
}

const ROOT = join(import.meta.dirname, '../../../..');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const distinct = (texts: readonly string[]): string[] => [...new Set(texts)].sort();
const codeOf = (failure: string): string => failure.split(' ').at(-1)!;
const isSystemError = (code: string): boolean => /^E[A-Z]+$/.test(code);

export function failuresContract<Failure extends string>(declared: PortFailures<Failure>): void {
  const { port, failures, sources, codes } = declared;

  if (sources !== 'the system')
    test(`${port}: the declared fault codes are those in the driver's sources`, (t) => {
      const unmatched = sources.filter((pattern) => globSync(pattern, { cwd: ROOT }).length === 0);
      t.deepEqual(unmatched, [], 'each source pattern matches a file');
      const quoted = globSync([...sources], { cwd: ROOT }).flatMap(
        (path) => read(path).match(/(?<=')[A-Z]+(?:_[A-Z]+)+(?=')/g) ?? [],
      );
      t.deepEqual(
        distinct(quoted.filter((code) => codes.test(code))),
        distinct(failures.map(codeOf).filter((code) => !isSystemError(code))),
      );
    });

  for (const side of ['real', 'simulated'] as const)
    for (const failure of failures) {
      const proof: Proof = declared[side][failure];
      const code = codeOf(failure);
      const name = sources === 'the system' || isSystemError(code) ? 'Error' : 'KontikiError';
      const title = `${side} ${port}: ${failure.replace(' ', ' fails with ')}`;
      const fails =
        (provoke: Provoke) =>
        async (t: ExecutionContext): Promise<void> =>
          void (await t.throwsAsync(async () => provoke(t), { name, code }));
      if (typeof proof === 'function') test(title, fails(proof));
      else if ('provoke' in proof) needs(proof.needs, proof.isPresent)(title, fails(proof.provoke));
      else if ('shownIn' in proof)
        test(`${title}, which is tested in ${proof.shownIn}`, (t) => t.true(read(proof.shownIn).includes(`'${code}'`)));
      else
        test(`${side} ${port}: docs/reference/simulation.md lists ${code} as a failure that no test provokes`, (t) =>
          t.true(read('docs/reference/simulation.md').includes(`\`${code}\``), proof.gap));
    }
}
