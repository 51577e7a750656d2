/**
 * Holds a real driver and its simulation to the failures that their port declares. A simulated part that cannot fail hides every mistake
 * in the handling of that failure.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { needs } from '#test/support/needs.ts';

/** Makes the operation fail, and rejects with its error. */
export type Provoke = (t: ExecutionContext) => Promise<unknown>;

export type Proof =
  | Provoke
  /** The machine may lack what it takes. */
  | { needs: string; isPresent: boolean; provoke: Provoke }
  /** A test in this file provokes it, with parts that are too costly to start twice. */
  | { shownIn: string }
  /** Nothing provokes it, for this reason. The list of such gaps is in docs/reference/simulation.md. */
  | { gap: string };

export interface PortFailures<Failure extends string> {
  port: string;
  /** Each is `operation CODE`. */
  failures: readonly Failure[];
  /**
   * Patterns for the source files of the real driver. Every code in them that matches `codes` must be declared.
   * A driver that passes on the errors of the system has no codes of its own.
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
      const name = sources === 'the system' || isSystemError(code) ? 'Error' : 'Fault';
      const title = `${side} ${port}: ${failure.replace(' ', ' fails with ')}`;
      const fails =
        (provoke: Provoke) =>
        async (t: ExecutionContext): Promise<void> =>
          void (await t.throwsAsync(async () => provoke(t), { name, code }));
      if (typeof proof === 'function') test(title, fails(proof));
      else if ('provoke' in proof) needs(proof.needs, proof.isPresent)(title, fails(proof.provoke));
      else if ('shownIn' in proof)
        test(`${title}, as ${proof.shownIn} expects`, (t) => t.true(read(proof.shownIn).includes(`'${code}'`)));
      else
        test(`${side} ${port}: the reference says that nothing provokes ${code}`, (t) =>
          t.true(read('docs/reference/simulation.md').includes(`\`${code}\``), proof.gap));
    }
}
