/**
 * Writes and reads the "finding" files of controller experiments. Each records a controller failure that the experiment
 * found, and what is needed to replay it.
 */
import { mkdir } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/fault.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import type { ControllerFinding } from '#src/lab/controllers/controllers.ts';
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import { UsageError } from '../usage.ts';
import { readExperimentFileText } from './file.ts';

export interface LabFindingFile {
  /** The path of the experiment. On disk it is stored relative to the file that records the failure. */
  experiment: string;
  variant: string;
  seed: number;
  /** The titles of the experiment's steps. */
  steps: string[];
  finding: ControllerFinding;
}

/**
 * Writes the file for a failure that a controller experiment found, and returns its path. `name` is the experiment's
 * name, and `number` counts the variant's failures.
 */
export async function writeLabFindingFile(
  found: LabFindingFile,
  { folder, name, number }: { folder: string; name: string; number: number },
): Promise<string> {
  await mkdir(folder, { recursive: true }).catch((error: unknown) => {
    throw new UsageError(`--findings ${folder} cannot be made: ${errorMessageOf(error)}`);
  });
  const words = [name, found.variant, found.finding.fault?.kind ?? 'no-fault', number];
  const path = join(folder, `${words.join('-').replace(/[^\w-]+/g, '-')}.json`);
  const content = { ...found, experiment: relative(folder, found.experiment) };
  await writeOutputFile(path, `${JSON.stringify(content, undefined, 2)}\n`);
  return path;
}

/**
 * Reads the file of a failure that a controller experiment found, or returns undefined if the file has another format.
 * Faults: UsageError.
 */
export function readLabFindingFile(path: string): LabFindingFile | undefined {
  const file = jsonOf(readExperimentFileText(path)) as Partial<LabFindingFile> | null | undefined;
  if (file?.finding === undefined) return undefined;
  const fault = file.finding?.fault;
  const checks = {
    experiment: typeof file.experiment === 'string',
    variant: typeof file.variant === 'string',
    seed: Number.isSafeInteger(file.seed),
    finding: file.finding !== null,
    'finding.fault':
      fault === undefined ||
      (CONTROLLER_FAULT_KINDS.includes(fault?.kind) && typeof fault.what === 'string' && fault.nth >= 1),
    'finding.fault.reference': Number.isSafeInteger(fault?.reference ?? 0),
  };
  for (const [field, isRight] of Object.entries(checks))
    if (!isRight) throw new UsageError(`${path}: the field ${field} is missing or damaged; run the experiment again`);
  return { ...(file as LabFindingFile), experiment: relative('.', resolve(dirname(path), file.experiment!)) };
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The text is not JSON, so it is a YAML experiment.
    return undefined;
  }
}
