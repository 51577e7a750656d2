/** Reads the stories of the world `actors` from a YAML file, with the manifests that they name. */
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, extname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { isRecord } from '#src/base/is-record.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import {
  defaultValidator,
  InvalidFieldError,
  invalidFieldError,
  keyedUnionValidator,
  listValidator,
  mappingValidator,
  nonEmptyTextValidator,
  objectValidator,
  optionalValidator,
  type Validator,
} from '#src/base/validators.ts';
import { extractManifestObjects, missingManifestFields } from '#src/lab/story/manifests.ts';
import {
  ACTOR_FAULT_NAMES,
  ACTOR_STORY_DEFAULTS,
  type ActorStory,
  faultCountValidator,
  STORY_FIELD_VALIDATORS,
  storyReplicasValidator,
  storyTargetValidator,
  type UserStep,
} from '#src/search/actors/story.ts';
import { recordWithSameValue } from '#src/search/case-fields.ts';
import { UsageError } from '../usage.ts';

const SHIPPED_FOLDER = 'cluster-config/experiments/actors/';

/** Returns the path of a file of stories that comes with Kontiki. */
export const shippedStoriesPath = (name: string): string =>
  fileURLToPath(new URL(`../../../${SHIPPED_FOLDER}${name}`, import.meta.url));

/** Reads each document of a file as one story. Faults: UsageError that names the field. */
export function readActorStories(given: string): ActorStory[] {
  const isShipped = given.startsWith(SHIPPED_FOLDER) && !existsSync(given);
  const path = isShipped ? shippedStoriesPath(given.slice(SHIPPED_FOLDER.length)) : given;
  let documents: unknown[];
  try {
    documents = readYamlDocuments(readFileSync(path, 'utf8')).filter((one) => one !== null);
  } catch (error) {
    throw new UsageError(`${given} cannot be read: ${errorMessageOf(error)}`);
  }
  if (documents.length === 0) throw new UsageError(`${given} is empty; a story has 'setup', 'story' and 'faults'`);
  return documents.map((document, at) => {
    const place = documents.length === 1 ? '' : `, story ${at + 1}`;
    try {
      return storyOf(document, dirname(path), `${basename(path, extname(path))}${place}`);
    } catch (error) {
      throw error instanceof InvalidFieldError ? new UsageError(`${given}${place}: ${error.message}`) : error;
    }
  });
}

function storyOf(document: unknown, folder: string, defaultName: string): ActorStory {
  const manifests = manifestsValidator(folder);
  const module = optionalValidator((value, field) => existingFile(folder, value, field));
  const optional = Object.entries(STORY_FIELD_VALIDATORS).map(([name, one]) => [name, optionalValidator<unknown>(one)]);
  const { story: steps, ...fields } = objectValidator({
    name: defaultValidator(nonEmptyTextValidator, defaultName),
    setup: defaultValidator(manifests, []),
    story: defaultValidator(listValidator(stepValidator(manifests)), []),
    faults: defaultValidator(
      objectValidator(recordWithSameValue(ACTOR_FAULT_NAMES, defaultValidator(faultCountValidator, 0))),
      {},
    ),
    lifecycle: module,
    invariants: module,
    ...(Object.fromEntries(optional) as object),
  })(document, '');
  if (fields.setup.length === 0 && !steps.some((step) => step.do === 'apply'))
    throw invalidFieldError('setup', undefined, "a list of manifests, unless 'story' applies some");
  return { ...ACTOR_STORY_DEFAULTS, ...fields, steps } as ActorStory;
}

function stepValidator(manifests: Validator<KubeObject[]>): Validator<UserStep> {
  const target = storyTargetValidator;
  const validate = keyedUnionValidator({
    apply: { apply: manifests },
    patch: { patch: target, with: mappingValidator },
    scale: { scale: target, replicas: storyReplicasValidator },
    image: { image: target, to: nonEmptyTextValidator },
    undo: { undo: target },
    delete: { delete: target },
    lose: { lose: target },
  });
  return (value, field) => {
    const [[verb, subject] = [], ...rest] = Object.entries(validate(value, field) as object);
    if (verb === 'apply') return { do: verb, objects: subject as KubeObject[] };
    if (verb === 'patch') return { do: verb, target: subject as string, patch: JSON.stringify(rest[0]![1]) };
    return { do: verb, target: subject as string, ...Object.fromEntries(rest) } as UserStep;
  };
}

/** Accepts a file of manifests, a manifest, or a list of both. */
function manifestsValidator(folder: string): Validator<KubeObject[]> {
  const one: Validator<KubeObject[]> = (value, field) => {
    if (!isRecord(value) && typeof value !== 'string')
      throw invalidFieldError(field, value, 'a file of manifests, or a manifest');
    const path = isRecord(value) ? undefined : existingFile(folder, value, field);
    try {
      const documents = path === undefined ? [value] : readYamlDocuments(readFileSync(path, 'utf8'));
      return extractManifestObjects(documents).map(decodeManifest);
    } catch (error) {
      throw new InvalidFieldError(
        field,
        `${path === undefined ? '' : `(${value as string}) `}is wrong: ${errorMessageOf(error)}`,
      );
    }
  };
  return (value, field) => (Array.isArray(value) ? listValidator(one)(value, field).flat() : one(value, field));
}

/** A misspelt field is refused, since the search would otherwise prove something of another object than was meant. */
function decodeManifest(object: KubeObject): KubeObject {
  const missing = missingManifestFields(object);
  if (missing.length > 0) throw new Error(`a manifest lacks ${missing.join(' and ')}`);
  const kind = findKindByName(object.apiVersion!, object.kind!);
  if (kind === undefined) throw new Error(`${object.apiVersion} has no built-in kind ${object.kind}`);
  decodeObjectOfKind(object, kind, { fieldValidation: 'Strict' });
  // An object that was exported from a cluster has fields that only the server may set.
  const { uid: _uid, resourceVersion: _version, managedFields: _managers, ...metadata } = object.metadata ?? {};
  const text = JSON.stringify({ ...object, metadata, status: undefined }, (_, value: unknown) => value ?? undefined);
  return JSON.parse(text) as KubeObject;
}

function existingFile(folder: string, value: unknown, field: string): string {
  const path = resolve(folder, nonEmptyTextValidator(value, field));
  if (!existsSync(path)) throw new InvalidFieldError(field, `is ${JSON.stringify(value)}, and there is no ${path}`);
  return path;
}
