/** Builds a kustomization with the user's own kubectl, so that a story gets what `kubectl apply -k` would send. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { HOW_TO_GET_KUBECTL } from '#src/local/kubectl.ts';
import { UsageError } from '#src/local/usage-error.ts';

const FILE_NAMES = ['kustomization.yaml', 'kustomization.yml', 'Kustomization'];
const BUILDERS = [
  ['kubectl', 'kustomize'],
  ['kustomize', 'build'],
] as const;
const BUILD_MS_MAX = 120_000;
const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

/** Returns the manifests as YAML; undefined if the path is neither a kustomization nor its folder. @throws UsageError. */
export function buildKustomization(path: string): string | undefined {
  const folder = kustomizationFolderOf(path);
  if (folder === undefined) return undefined;
  for (const [program, verb] of BUILDERS) {
    const options = { encoding: 'utf8', timeout: BUILD_MS_MAX, maxBuffer: OUTPUT_BYTES_MAX } as const;
    const { error, status, stdout, stderr } = spawnSync(program, [verb, folder], options);
    if ((error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT') continue;
    if (error === undefined && status === 0) return stdout;
    throw new UsageError(`'${program} ${verb}' has failed: ${error?.message ?? stderr.trim()}`);
  }
  throw new UsageError(`a kustomization needs kubectl; ${HOW_TO_GET_KUBECTL}`);
}

/** Returns the files that a measurement archives for a kustomization: whatever a text in it names, also as `key=file`. */
export function listKustomizationFiles(path: string, seen = new Set<string>()): string[] {
  const folder = kustomizationFolderOf(path);
  if (folder === undefined || seen.has(folder)) return [];
  seen.add(folder);
  const file = FILE_NAMES.map((name) => join(folder, name)).find((one) => existsSync(one))!;
  const words = readFileSync(file, 'utf8').match(/[\w./-]+/g) ?? [];
  // An absolute path is one in a container, such as /etc/passwd. This machine's file of that name must not be archived.
  const named = [...new Set(words.filter((word) => !word.startsWith('/')))]
    .map((word) => resolve(folder, word))
    .filter((one) => existsSync(one));
  return [file, ...named.flatMap((one) => (statSync(one).isFile() ? one : listKustomizationFiles(one, seen)))];
}

function kustomizationFolderOf(path: string): string | undefined {
  const folder = FILE_NAMES.includes(basename(path)) ? dirname(path) : path;
  return FILE_NAMES.some((name) => existsSync(join(folder, name))) ? folder : undefined;
}
