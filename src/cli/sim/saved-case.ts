/** Reads the case that `kontiki sim --search` has saved. */
import { readFile } from 'node:fs/promises';
import { errorMessageOf } from '#src/base/fault.ts';
import { checkCase, fields, listOf, maybe, oneOf, text, type Rule } from '#src/lab/sim/search/case-fields.ts';
import type { Case } from '#src/lab/sim/search/world.ts';
import { UsageError } from '../usage.ts';
import { SEARCH_WORLDS, type CodeUnderTest } from './worlds.ts';

const core: Rule = (value, place) =>
  (typeof value === 'object' ? fields({ run: listOf(text, 1) }) : text)(value, place);

/** Reads and validates a saved case. Faults: UsageError that names the invalid field. */
export async function readSavedSearchCase(path: string): Promise<Case & { code: CodeUnderTest }> {
  let read: Partial<Case & { code: CodeUnderTest }> | null;
  try {
    read = JSON.parse(await readFile(path, 'utf8')) as typeof read;
  } catch (error) {
    throw new UsageError(`--replay ${path} cannot be read: ${errorMessageOf(error)}`);
  }
  const { world, setup, steps, code = {} } = read ?? {};
  try {
    oneOf(Object.keys(SEARCH_WORLDS))(world, 'world');
    const { cases, mutations, takes } = SEARCH_WORLDS[world!]!;
    const parts = takes.map((part) => [part, maybe(part === 'core' ? core : text)] as const);
    fields({ mutation: maybe(oneOf(mutations)), ...Object.fromEntries(parts) })(code, 'code');
    checkCase(cases, { setup, steps });
  } catch (error) {
    throw new UsageError(`--replay ${path} is no case of --search: ${errorMessageOf(error)}`);
  }
  return { world: world!, setup, steps: steps!, code };
}
