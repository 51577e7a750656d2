/** The files of other tools that people give to `kontiki lab try`. Those of Chaos Mesh are read, and the others get a way to go on. */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { isRecord } from '#src/base/is-record.ts';
import { manifestFilesIn, readTextFile } from '#src/host/user-files.ts';
import { readFaultEntries } from '#src/lab/application/fault-entries.ts';
import { isChaosMeshObject, readChaosMeshObject } from '#src/lab/application/service/chaos-mesh.ts';
import { YamlSource } from '#src/lab/fields.ts';
import { UsageError } from '../../usage.ts';

/** A chart or a kustomization has no plain documents. What is wrong with a manifest is said when it is applied. */
function documentsOf(path: string): unknown[] {
  if (!/\.(ya?ml|json)$/.test(path) || !existsSync(path) || !statSync(path).isFile()) return [];
  try {
    return readYamlDocuments(readTextFile(path)).filter((one) => one !== null);
  } catch {
    return [];
  }
}

const isCompose = (document: unknown): boolean => isRecord(document) && 'services' in document && !('kind' in document);

/** @throws UsageError. */
export function refuseForeignInputs(words: readonly string[]): void {
  for (const word of words) {
    if (/^(?!https?:)[a-z]+:\/\//.test(word))
      throw new UsageError(
        `${word} is no HTTP URL; for gRPC or another protocol, write an experiment with a command, as in client: { image: IMAGE, probe: grpcurl -plaintext HOST:PORT list } (docs/service-experiments.md)`,
      );
    if (/\.[cm]?[jt]s$/.test(word))
      throw new UsageError(
        `${word} is a script, as for k6; give its URL instead, since Kontiki makes the load, or run it as client: { image: IMAGE, probe: k6 run FILE } (docs/service-experiments.md)`,
      );
    if (documentsOf(word).some(isCompose))
      throw new UsageError(
        `${word} is a Compose file; write manifests for it as docs/migrating.md shows, and give those`,
      );
  }
}

/** `others` are the sources of the application. A folder that has both is taken file by file. @throws UsageError. */
export function readChaosMeshFiles(sources: readonly string[]): {
  faults?: object[];
  notes: string[];
  others: string[];
} {
  const hasChaos = (path: string): boolean => documentsOf(path).some(isChaosMeshObject);
  const paths = sources.flatMap((path) => {
    const isPackaged = ['Chart.yaml', 'kustomization.yaml', 'kustomization.yml'].some((name) =>
      existsSync(join(path, name)),
    );
    const files = isPackaged ? undefined : manifestFilesIn(path);
    return files?.some(hasChaos) ? files : path;
  });
  const mistakes: string[] = [];
  const notes: string[] = [];
  const faults = paths.filter(hasChaos).flatMap((path) =>
    documentsOf(path).flatMap((object) => {
      try {
        if (!isChaosMeshObject(object))
          throw new Error('it has faults and other objects; put those into a file of their own');
        const { fault, ignored } = readChaosMeshObject(object);
        requireValidFault(fault);
        if (ignored.length > 0) notes.push(`${path}: Kontiki's fault has no counterpart of ${ignored.join(', ')}`);
        return [fault];
      } catch (error) {
        mistakes.push(`${path}: ${errorMessageOf(error)}`);
        return [];
      }
    }),
  );
  if (mistakes.length > 0) throw new UsageError(mistakes.join('\n'));
  return { ...(faults.length > 0 && { faults }), notes, others: paths.filter((path) => !hasChaos(path)) };
}

function requireValidFault(fault: object): void {
  const source = new YamlSource(`as ${JSON.stringify(fault)}`, JSON.stringify([fault]));
  readFaultEntries(source.root);
  source.end();
}
