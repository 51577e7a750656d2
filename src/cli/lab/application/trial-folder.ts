/** The folder into which `kontiki lab try` writes its experiment. */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { type ParsedFlags, readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { APPLICATION_RUN_FLAGS } from './flags.ts';

export const TRIAL_FILE = 'experiment.yaml';
const NUMBERED_FOLDERS_MAX = 100;

/** The experiment's path, and the flags that are left for its run. */
export interface WrittenTrial {
  path: string;
  flags: ParsedFlags;
}

/** Returns the texts by the names of their files. */
type TrialFiles = (folder: string) => ReadonlyMap<string, string>;

/** @throws UsageError. */
export async function writeTrialFolder(flags: ParsedFlags, title: string, filesIn: TrialFiles): Promise<WrittenTrial> {
  const folder = chooseFolder(flags, title, filesIn);
  try {
    mkdirSync(folder, { recursive: true });
  } catch (error) {
    throw new UsageError(`${folder} cannot be created: ${errorMessageOf(error)}; name another folder with --into`);
  }
  for (const [name, text] of filesIn(folder)) await (await prepareOutputFile(join(folder, name))).write(text);
  const path = join(folder, TRIAL_FILE);
  const ofRun = (flags.given ?? []).flatMap(({ name, value }) =>
    name in APPLICATION_RUN_FLAGS ? `--${name}${value === undefined ? '' : `=${value}`}` : [],
  );
  return { path, flags: readFlags([...ofRun, '--', path], APPLICATION_RUN_FLAGS, 1) };
}

/** No other experiment is replaced: the user may have edited it, and its findings are replayed with it. */
function chooseFolder(flags: ParsedFlags, title: string, filesIn: TrialFiles): string {
  const into = readTextFlag(flags, 'into', '');
  const first = into || `try-${title}`;
  for (let count = 1; count <= (into ? 1 : NUMBERED_FOLDERS_MAX); count += 1) {
    const folder = count === 1 ? first : `${first}-${count}`;
    const differs = ([name, text]: [string, string]): boolean =>
      existsSync(join(folder, name)) && readFileSync(join(folder, name), 'utf8') !== text;
    if (![...filesIn(folder)].some(differs)) return folder;
  }
  throw new UsageError(`${first} already has another experiment; remove it, or name another folder with --into`);
}
