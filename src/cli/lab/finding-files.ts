/** Writes the files from which `lab replay` plays a finding again, and reads those of experiments on a controller. */
import { hash } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import type { ControllerFinding } from '#src/lab/controllers/controllers.ts';
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import { presentFaultName } from '#src/lab/story/former-forms.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { UsageError, type ParsedFlags, quoteShellWord, readTextFlag } from '../usage.ts';
import { readExperimentFileText } from '#src/lab/real/file.ts';

const NAME_PART_MAX = 70;

export interface LabFindingFile {
  /** The path of the experiment. On disk it is stored relative to the file that records the failure. */
  experiment: string;
  variant: string;
  seed: number;
  /** The titles of the experiment's steps. */
  steps: string[];
  finding: ControllerFinding;
}

const folderOf = (flags: ParsedFlags): string => readTextFlag(flags, 'findings', 'findings');

export const replayCommandOf = (path: string): string => `${KONTIKI_INVOCATION} lab replay ${quoteShellWord(path)}`;

/** Returns the path below `--findings` whose name is made of `words`, without an extension. */
export function findingPathOf(flags: ParsedFlags, words: readonly (string | number)[]): string {
  const name = words.map((word) => String(word).slice(0, NAME_PART_MAX)).join('-');
  // Names that differ only in what is cut off or replaced here must not share a file.
  const whole = words.join('-');
  const suffix = whole === name && /^[ -~]*$/.test(name) ? '' : `-${hash('sha256', whole).slice(0, 6)}`;
  return join(folderOf(flags), name.replace(/[^\w-]+/g, '-') + suffix);
}

export const saveFinding = (
  flags: ParsedFlags,
  words: readonly (string | number)[],
  content: object,
): Promise<string> => writeFindingFile(`${findingPathOf(flags, words)}.json`, content);

/** Returns `path`. @throws UsageError. */
export async function writeFindingFile(path: string, content: object): Promise<string> {
  const folder = dirname(path);
  await mkdir(folder, { recursive: true }).catch((error: unknown) => {
    throw new UsageError(`--findings ${folder} cannot be made: ${errorMessageOf(error)}`);
  });
  await writeOutputFile(path, `${JSON.stringify(content, undefined, 2)}\n`);
  return path;
}

/** `name` is the experiment's name, and `number` counts the variant's findings. */
export function writeLabFindingFile(
  found: LabFindingFile,
  { flags, name, number }: { flags: ParsedFlags; name: string; number: number },
): Promise<string> {
  const content = { ...found, experiment: relative(folderOf(flags), found.experiment) };
  return saveFinding(flags, [name, found.variant, found.finding.fault?.kind ?? 'no-fault', number], content);
}

/**
 * Reads the file of a failure that a controller experiment found, or returns undefined if the file has another format.
 * @throws UsageError.
 */
export function readLabFindingFile(path: string): LabFindingFile | undefined {
  const file = readJsonObject(path) as Partial<LabFindingFile> | undefined;
  if (file?.finding === undefined) return undefined;
  const fault = file.finding?.fault;
  if (isRecord(fault)) Object.assign(fault, { kind: presentFaultName(fault.kind) });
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

/** Returns undefined if the file holds no JSON object. @throws UsageError. */
export function readJsonObject(path: string): Record<string, unknown> | undefined {
  const text = readExperimentFileText(path);
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : undefined;
  } catch {
    // The text is not JSON, so it is a YAML experiment.
    return undefined;
  }
}
