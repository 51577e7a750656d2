/**
 * Declares tests that need real programs which a developer's machine may lack. There they are reported as skipped with
 * the reason; under .ci/run, which installs the programs, they fail.
 */
import test, { type ExecutionContext } from 'ava';
import { isSkippingForbidden, noteSkipped } from './skipped.ts';

type Body = (t: ExecutionContext) => void | Promise<void>;
type Declare = (title: string, body: Body) => void;

/** Declares a test that needs `part`. Usage: `needs('docker', found)('title', async (t) => …)`. */
export function needs(part: string, present: boolean, options: { serial?: boolean } = {}): Declare {
  return (title, body) => {
    if (present) {
      if (options.serial) test.serial(title, body);
      else test(title, body);
    } else if (isSkippingForbidden) {
      test(title, (t) => t.fail(`CI has to provide: ${part}`));
    } else {
      noteSkipped(part);
      test.skip(`${title} [skipped: needs ${part}]`, body);
    }
  };
}

/** Checks a need of some steps of a test, which the test leaves out if this returns false. */
export function has(t: ExecutionContext, part: string, present: boolean): boolean {
  if (present) return true;
  if (isSkippingForbidden) t.fail(`CI has to provide: ${part}`);
  noteSkipped(part);
  t.log(`some steps are skipped: they need ${part}`);
  return false;
}
