/** Reads the failing test case that `kontiki sim --search` has saved. */
import { readFile } from 'node:fs/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  objectValidator,
  listValidator,
  optionalValidator,
  enumValidator,
  stringValidator,
  type Validator,
} from '#src/base/validators.ts';
import { validateSimCaseFile } from '#src/search/case-fields.ts';
import type { ReplayableSimCase } from '#src/search/world.ts';
import { UsageError } from '#src/local/usage-error.ts';
import { SIM_SEARCH_WORLDS, type CodeUnderTest } from './worlds.ts';

const core: Validator = (value, place) =>
  (typeof value === 'object' ? objectValidator({ run: listValidator(stringValidator, { min: 1 }) }) : stringValidator)(
    value,
    place,
  );

/**
 * Reads and validates a test case that the simulator's search has saved.
 * @throws UsageError that names the invalid field.
 */
export async function readSavedSimulationCase(path: string): Promise<ReplayableSimCase & { code: CodeUnderTest }> {
  let read: Partial<ReplayableSimCase & { code: CodeUnderTest }> | null;
  try {
    read = JSON.parse(await readFile(path, 'utf8')) as typeof read;
  } catch (error) {
    throw new UsageError(`--replay ${path} cannot be read: ${errorMessageOf(error)}`);
  }
  const { world, setup, steps, code = {} } = read ?? {};
  try {
    enumValidator(Object.keys(SIM_SEARCH_WORLDS))(world, 'world');
    const { cases, mutations, takes } = SIM_SEARCH_WORLDS[world!]!;
    const parts = takes.map((part) => [part, optionalValidator(part === 'core' ? core : stringValidator)] as const);
    objectValidator({ mutation: optionalValidator(enumValidator(mutations)), ...Object.fromEntries(parts) })(
      code,
      'code',
    );
    validateSimCaseFile(cases, { setup, steps });
  } catch (error) {
    throw new UsageError(`--replay ${path} is no case of --search: ${errorMessageOf(error)}`);
  }
  return { world: world!, setup, steps: steps!, code };
}
