/**
 * Declares tests that need real programs which a developer's machine may lack. There they are reported as skipped with
 * the reason; under CI, which installs the programs (.ci/run), they fail.
 */
import test, { type ExecutionContext } from 'ava';

type Body = (t: ExecutionContext) => void | Promise<void>;
type Declare = (title: string, body: Body) => void;

/** Declares a test that needs `part`. Usage: `needs('docker', found)('title', async (t) => …)`. */
export function needs(part: string, present: boolean, options: { serial?: boolean } = {}): Declare {
  return (title, body) => {
    if (present) {
      if (options.serial) test.serial(title, body);
      else test(title, body);
    } else if (process.env['CI']) {
      test(title, (t) => t.fail(`CI has to provide: ${part}`));
    } else {
      test.skip(`${title} [skipped: needs ${part}]`, body);
    }
  };
}
