/** Loads the manifests and other files that a story's file refers to. */
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import type { YamlField, YamlSource } from '#src/lab/fields.ts';
import type { StoryEngine } from './engines.ts';
import { extractManifestObjects, missingManifestFields } from './manifests.ts';

export interface StoryFiles {
  directory: string;
  /** The absolute path of a file that the story names; undefined if there is none. */
  locate(name: string): string | undefined;
  read(path: string): string;
  /** Lists the manifest files in a folder, by name; undefined if the path is not a folder. */
  manifestsIn(path: string): string[] | undefined;
  /** Returns the manifests of a kustomization as YAML; undefined if the path is none. */
  kustomize?(path: string): string | undefined;
}

export interface StoryReading {
  engine: StoryEngine;
  files: StoryFiles;
}

/** Loads the objects of a field that holds a file, a folder, a manifest, or a list of these. */
export const readManifests = (field: YamlField, reading: StoryReading): KubeObject[] =>
  withoutNulls(readManifestsWithNulls(field, reading), reading);

/** Findings save their manifests, and hold no null. Those of a `controller` name its file instead. */
export const withoutNulls = (objects: KubeObject[], { engine }: StoryReading): KubeObject[] =>
  engine === 'controller'
    ? objects
    : (JSON.parse(JSON.stringify(objects, (_, value: unknown) => value ?? undefined)) as KubeObject[]);

export function readManifestsWithNulls(field: YamlField, { engine, files }: StoryReading): KubeObject[] {
  return field.items().flatMap((item) => {
    const path = item.isMap ? undefined : readFilePath(item, files);
    if (!item.isMap && path === undefined) return [];
    const paths = path === undefined ? undefined : (files.manifestsIn(path) ?? [path]);
    try {
      const built = path === undefined ? undefined : files.kustomize?.(path);
      const texts = built === undefined ? paths?.map((one) => files.read(one)) : [built];
      const objects = extractManifestObjects(
        texts?.flatMap((text) => readYamlDocuments(text)) ?? [readAsKubectl(item)],
      );
      if (objects.length === 0)
        item.fail(
          `is ${item.told}, ${paths?.length === 0 ? 'a folder without .yaml, .yml or .json files' : 'which has no manifest'}`,
        );
      return objects.flatMap((object, at) => {
        const missing = missingManifestFields(object);
        for (const name of missing)
          item.fail(`${path === undefined ? 'the manifest' : `manifest ${at + 1} of ${item.told}`} needs ${name}`);
        return missing.length > 0 ? [] : checkManifest(object, engine);
      });
    } catch (error) {
      item.fail(`cannot be read: ${errorMessageOf(error)}`);
      return [];
    }
  });
}

/** A misspelt field is refused, since the verdict would otherwise be on another object than was meant. */
function checkManifest(object: KubeObject, engine: StoryEngine): KubeObject {
  const kind = findKindByName(object.apiVersion!, object.kind!);
  if (kind !== undefined) decodeObjectOfKind(object, kind, { fieldValidation: 'Strict' });
  else if (engine === 'exhaustive') throw new Error(`${object.apiVersion} has no built-in kind ${object.kind}`);
  // An object that was exported from a cluster has fields that only the server may set.
  const { uid: _uid, resourceVersion: _version, managedFields: _managers, ...metadata } = object.metadata ?? {};
  return { ...object, metadata, ...(kind && engine !== 'controller' && { status: undefined }) };
}

const KUBECTL_VALUES = new WeakMap<YamlSource, unknown>();

/** Returns a field's value by kubectl's rules of YAML, which differ from an experiment's: `0400` is octal. */
export function readAsKubectl({ source, name }: YamlField): unknown {
  const whole = KUBECTL_VALUES.getOrInsertComputed(source, () =>
    readYamlDocuments(source.text).find((one) => one !== null),
  );
  const keys = name.split(/[.[\]]+/).filter((key) => key !== '');
  return keys.reduce((value, key) => (value as Record<string, unknown> | undefined)?.[key], whole);
}

export function readFilePath(field: YamlField, files: StoryFiles): string | undefined {
  const name = field.text('');
  const path = name === '' ? undefined : files.locate(name);
  if (path === undefined) field.fail(`is ${field.told}; there is no such file in ${files.directory}`);
  return path;
}
