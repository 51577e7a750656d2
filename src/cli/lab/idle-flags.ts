/** Refuses the flags that would have no effect on a run. */
import { type ParsedFlags, UsageError } from '../usage.ts';

export function refuseIdleFlags({ values }: ParsedFlags, names: readonly string[], why: string): void {
  const name = names.find((one) => values[one] !== undefined);
  if (name !== undefined) throw new UsageError(`--${name} ${why}`);
}
