/** A user's invariants, which have one form on every engine. */
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '../check.ts';

export interface InvariantState<T = KubeObject> {
  readonly objects: readonly T[];
  /** True if nothing more happens without a fault or a step of the user. */
  readonly isQuiet: boolean;
}

/** Returns true, false, a text that says what is wrong, or `{ notApplicable: REASON }`. */
export type StoryInvariant<T = KubeObject> = (state: InvariantState<T> & { readonly pods: readonly T[] }) => unknown;

/** `exported` is the default export of the module at `path`. @throws LAB_INVARIANT. */
export function invariantsOfModule<T = KubeObject>(path: string, exported: unknown): Record<string, StoryInvariant<T>> {
  const all = isRecord(exported) ? Object.values(exported) : [];
  if (all.length > 0 && all.every((one) => typeof one === 'function'))
    return exported as Record<string, StoryInvariant<T>>;
  throw mistake(`${path} must have 'export default { name: ({ objects, pods }) => true }'`);
}

/** @throws LAB_INVARIANT, since a function that throws or forgets to return must count neither as a proof nor as a finding. */
export function askInvariant<T extends { kind?: string | undefined }>(
  name: string,
  invariant: StoryInvariant<T>,
  state: InvariantState<T>,
): CheckAnswer {
  let answer: unknown;
  try {
    answer = invariant({
      ...state,
      objects: [...state.objects],
      pods: state.objects.filter(({ kind }) => kind === 'Pod'),
    });
  } catch (error) {
    throw mistake(`the invariant '${name}' threw: ${errorMessageOf(error)}`);
  }
  if (answer === true) return HOLDS;
  if (answer === false || typeof answer === 'string') return broken(answer || 'the invariant returned false');
  if (isRecord(answer) && typeof answer['notApplicable'] === 'string') return notApplicable(answer['notApplicable']);
  // The promise is refused below, and its rejection must not end the process first.
  if (answer instanceof Promise) answer.catch(() => undefined);
  throw mistake(
    `the invariant '${name}' returned no verdict; it must return true, false, a text that says what is wrong, or { notApplicable: 'why' }, and cannot be async`,
  );
}

const mistake = (message: string): KontikiError => new KontikiError('LAB_INVARIANT', message, 'never');
