/**
 * Reads an experiment file. Its settings, planted bugs and faults are validated against what the simulator supports.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isMap, isScalar } from 'yaml';
import { parseSingleYamlDocument } from '#src/base/yaml-document.ts';
import { EXPERIMENT_CHARACTERS_MAX } from '#src/lab/fields.ts';
import { EXPERIMENT_KINDS, experimentKindOf } from '#src/lab/lab.ts';
import { HOST_SAFEGUARD_NAMES } from '#actors/safeguards.ts';
import type { Experiment } from '#src/lab/measurement/experiment.ts';
import { readExperiment } from '#src/lab/measurement/read.ts';
import { REPLICA_PLANTED_BUGS } from '#src/consensus/replica/replica.ts';
import { faultKindsMeasuredOn } from '#src/base/fault-table.ts';
import { LAB_SETTINGS } from '#src/lab/simulated/load.ts';
import type { StoryFiles } from '#src/lab/story/read-manifests.ts';
import { readMeasuredStory } from '#src/lab/story/read.ts';
import { SITE_FAULTS } from '#src/sim/sites/site-faults.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { UsageError } from '#src/local/usage-error.ts';
import { isCourseProgramName } from '#src/lab/simulated/course-programs.ts';
import { decodeText } from '#src/base/text.ts';
import { readTextFile, manifestFilesIn } from '#src/host/user-files.ts';
import { buildKustomization, listKustomizationFiles } from './kustomization.ts';

/** The settings of the scheduler that an experiment can change. */
const WORKLOAD_SETTINGS = {
  schedulerName: { choices: ['default-scheduler', 'bin-packing-scheduler'], tier: 'scheduler' },
  percentageOfNodesToScore: { min: 0, max: 100, tier: 'scheduler' },
  cpuWeight: { min: 0, max: 100, tier: 'scheduler' },
  memoryWeight: { min: 0, max: 100, tier: 'scheduler' },
  gpuWeight: { min: 0, max: 100, tier: 'scheduler' },
} as const;

/**
 * Reads and validates an experiment file. `onFile` is called for each file that the experiment refers to.
 * @throws UsageError if the file cannot be read; LAB_FILE, listing all errors in it.
 */
export async function loadExperimentFile(path: string, onFile?: (path: string) => void): Promise<Experiment> {
  let text: string;
  try {
    text = decodeText(await readFile(path));
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
  }
  // Reject an empty file. Every field has a default, so the result of a failed download or template would otherwise be
  // a valid experiment.
  if (isEmpty(text)) throw new UsageError(`${path} is empty; 'kontiki lab init' writes an experiment to begin with`);
  return parseExperimentText(path, text, onFile);
}

function isEmpty(text: string): boolean {
  const { document, errors } = parseSingleYamlDocument(text, EXPERIMENT_CHARACTERS_MAX);
  const { contents } = document;
  if (errors.length > 0) return false;
  if (isMap(contents)) return contents.items.length === 0;
  return contents === null || (isScalar(contents) && contents.value === null);
}

/**
 * Resolves an experiment's path. The manual refers to the bundled experiments by their path in a checkout, and this
 * makes those paths work from any directory.
 */
export function experimentPath(given: string): string {
  const own = fileURLToPath(new URL(`../../../${given}`, import.meta.url));
  return given.startsWith('cluster-config/experiments/') && !existsSync(given) && existsSync(own)
    ? relative('.', own)
    : given;
}

/** Parses an experiment from text; paths in it are relative to `path`. @throws LAB_FILE. */
export function parseExperimentText(path: string, text: string, onFile?: (path: string) => void): Experiment {
  const kind = experimentKindOf(text);
  if (kind !== 'measurement') throw new UsageError(`${path} is ${EXPERIMENT_KINDS[kind]}; only 'lab run' plays it`);
  const locate = (module: string): string | undefined => {
    const there = resolveExperimentFile(path, module);
    if (there !== undefined) onFile?.(there);
    return there;
  };
  return readExperiment(path, text, {
    settings: { ...LAB_SETTINGS, ...WORKLOAD_SETTINGS },
    mutations: REPLICA_PLANTED_BUGS,
    safeguards: HOST_SAFEGUARD_NAMES,
    isProgram: isCourseProgramName,
    nodeFaults: faultKindsMeasuredOn('nodes'),
    // The partition faults `split` and `bridge` are built from link cuts.
    siteFaults: [...SITE_FAULTS, 'split', 'bridge'],
    locate,
    readStory(fields, checks) {
      const files = storyFilesBeside(path);
      const read = (file: string): string => {
        onFile?.(file);
        return readExperimentFileText(file);
      };
      const kustomize = (folder: string): string | undefined => {
        for (const file of onFile === undefined ? [] : listKustomizationFiles(folder)) onFile!(file);
        return buildKustomization(folder);
      };
      const spec = readMeasuredStory(fields, checks, { ...files, read, kustomize });
      if (spec.checked?.invariants) onFile?.(spec.checked.invariants);
      return spec;
    },
    read: readExperimentFileText,
  });
}

export const storyFilesBeside = (path: string): StoryFiles => ({
  directory: resolve(dirname(path)),
  locate: (name) => resolveExperimentFile(path, name),
  read: readExperimentFileText,
  manifestsIn: manifestFilesIn,
  kustomize: buildKustomization,
});

/** The absolute path of a file that the experiment at `path` names; undefined if there is none. */
export function resolveExperimentFile(path: string, name: string): string | undefined {
  const found = resolve(dirname(path), name);
  // Node.js runs no TypeScript below node_modules, so an installed package has JavaScript instead of it, or beside it.
  const built = found.replace(/\.ts$/, '.js');
  return (found.split(sep).includes('node_modules') ? [built, found] : [found, built]).find((one) => existsSync(one));
}

/** The text of a file that an experiment names. @throws UsageError. */
export function readExperimentFileText(path: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${errorMessageOf(error)}`);
  }
}
