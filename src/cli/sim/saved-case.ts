/** Reads the failing test case that `kontiki sim --search` has saved. */
import { readFile } from 'node:fs/promises';
import { errorMessageOf } from '#src/base/fault.ts';
import {
  validateSavedCase,
  objectRule,
  listRule,
  optionalRule,
  enumRule,
  stringRule,
  type CaseValidator,
} from '#src/lab/sim/search/case-fields.ts';
import type { SearchCase } from '#src/lab/sim/search/world.ts';
import { UsageError } from '../usage.ts';
import { SIM_SEARCH_WORLDS, type CodeUnderTest } from './worlds.ts';

const core: CaseValidator = (value, place) =>
  (typeof value === 'object' ? objectRule({ run: listRule(stringRule, 1) }) : stringRule)(value, place);

/**
 * Reads and validates a test case that the simulator's search has saved. Faults: UsageError that names the invalid
 * field.
 */
export async function readSavedSimulationCase(path: string): Promise<SearchCase & { code: CodeUnderTest }> {
  let read: Partial<SearchCase & { code: CodeUnderTest }> | null;
  try {
    read = JSON.parse(await readFile(path, 'utf8')) as typeof read;
  } catch (error) {
    throw new UsageError(`--replay ${path} cannot be read: ${errorMessageOf(error)}`);
  }
  const { world, setup, steps, code = {} } = read ?? {};
  try {
    enumRule(Object.keys(SIM_SEARCH_WORLDS))(world, 'world');
    const { cases, mutations, takes } = SIM_SEARCH_WORLDS[world!]!;
    const parts = takes.map((part) => [part, optionalRule(part === 'core' ? core : stringRule)] as const);
    objectRule({ mutation: optionalRule(enumRule(mutations)), ...Object.fromEntries(parts) })(code, 'code');
    validateSavedCase(cases, { setup, steps });
  } catch (error) {
    throw new UsageError(`--replay ${path} is no case of --search: ${errorMessageOf(error)}`);
  }
  return { world: world!, setup, steps: steps!, code };
}
