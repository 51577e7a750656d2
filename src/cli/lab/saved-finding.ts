/** The file from which `lab replay` plays a finding of a measurement or an application. It names the experiment, so a fix shows. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, relative, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  enumValidator,
  integerRangeValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
} from '#src/base/validators.ts';
import { UsageError } from '../usage.ts';
import { writeFindingFile } from './finding-files.ts';

const FORMAT = 'kontiki-run-finding-1';

export interface SavedRunFinding {
  engine: 'simulator' | 'safety' | 'local' | 'application' | 'crash-states';
  /** The experiment's file. On disk it is relative to the finding. */
  experiment: string;
  cause: string;
  variant: string;
  seed: number;
  /** For an `expect` of a measurement: the number of seeds. */
  seeds?: number | undefined;
  /** For a simulated run: the hash of its faults and load. */
  worldHash?: string | undefined;
  /** The flag `--times` of an application's run. */
  times?: number | undefined;
}

const FINDING = objectValidator({
  format: stringValidator,
  engine: enumValidator(['simulator', 'safety', 'local', 'application', 'crash-states']),
  experiment: stringValidator,
  cause: stringValidator,
  variant: stringValidator,
  seed: integerRangeValidator(0, 2 ** 32),
  seeds: optionalValidator(integerRangeValidator(1, 1_000_000)),
  worldHash: optionalValidator(stringValidator),
  times: optionalValidator(integerRangeValidator(1)),
});

export const writeRunFinding = (path: string, finding: SavedRunFinding): Promise<string> =>
  writeFindingFile(path, { format: FORMAT, ...finding, experiment: relative(dirname(path), finding.experiment) });

/** Returns undefined if there is no file of this format. @throws UsageError. */
export function readRunFinding(path: string): SavedRunFinding | undefined {
  const text = existsSync(path) && statSync(path).isFile() ? readFileSync(path, 'utf8') : '';
  if (!text.includes(`"${FORMAT}"`)) return undefined;
  try {
    const finding = FINDING(JSON.parse(text), '');
    return { ...finding, experiment: relative('.', resolve(dirname(path), finding.experiment)) };
  } catch (error) {
    throw new UsageError(`${path} is damaged: ${errorMessageOf(error)}; run the experiment again`);
  }
}
