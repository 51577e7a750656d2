/**
 * Cases that create every built-in kind with few and with many fields, to check that both servers accept it and apply
 * the same defaults.
 */
import type { Json } from '../case.ts';
import { KINDS } from '../objects.ts';

export default KINDS.flatMap(({ name, path, few, many }: Json) =>
  Object.entries({ few, many })
    .filter(([, body]) => body !== undefined)
    .map(([amount, body]) => ({
      name: `defaults of ${name}, ${amount} fields`,
      steps: [{ request: `POST ${path}?dryRun=All`, body }],
    })),
);
