/** Checks the options of a throw-away cluster. A message begins with the option's name, which is also that of the flag. */
import { appendFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { inspect } from 'node:util';
import type { KubeObject } from '#src/api/object.ts';
import { isRecord } from '#src/base/is-record.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { manifestFilesIn, readTextFile } from '#src/host/user-files.ts';
import { extractManifestObjects, missingManifestFields } from '#src/lab/story/manifests.ts';
import { SWITCHABLE_CONTROLLERS } from '#src/node/memory-cluster/memory-cluster.ts';

const NAMES = ['apply', 'nodes', 'pods', 'faults', 'without', 'only', 'log'];
const NODES = { pretended: { min: 0, max: 100 }, real: { min: 1, max: 9 } };

export interface TestClusterOptions {
  manifests: TestClusterManifest[];
  nodes: number;
  pods: 'pretended' | 'real';
  faults: boolean;
  /** Only for experiments: one more node, which no fault hits (src/lab/application/client-placement.ts). */
  clientNode?: true;
  /** The names of the controllers that run. */
  controllers: readonly string[];
  log: string | undefined;
}

export interface TestClusterManifest {
  object: KubeObject;
  /** The file that the object came from, for error messages. */
  origin: string;
}

/** Validates the options and applies their defaults. @throws TEST_CLUSTER_OPTION. */
export function parseTestClusterOptions(given: unknown): TestClusterOptions {
  if (!isRecord(given))
    throw wrong(`options are ${inspect(given)}; they must be an object such as { apply: ['crds'] }`);
  const { apply = [], nodes = 1, pods = 'pretended', faults = false, without, only, log } = given;
  const unknown = Object.keys(given).find((name) => !NAMES.includes(name) && name !== 'clientNode');
  if (unknown !== undefined) throw wrong(`${unknown} is not an option; the options are ${NAMES.join(', ')}`);
  if (pods !== 'pretended' && pods !== 'real') throw wrong(`pods is ${inspect(pods)}; it must be pretended or real`);
  const { min, max } = NODES[pods];
  if (typeof nodes !== 'number' || !Number.isInteger(nodes) || nodes < min || nodes > max)
    throw wrong(`nodes is ${inspect(nodes)}; with ${pods} Pods it must be a whole number from ${min} to ${max}`);
  if (pods === 'real' && (without ?? only) !== undefined)
    throw wrong(
      `${only === undefined ? 'without' : 'only'} needs pretended Pods, since real nodes run all controllers`,
    );
  if (typeof faults !== 'boolean') throw wrong(`faults is ${inspect(faults)}; it must be true or false`);
  if (faults && pods !== 'real')
    throw wrong('faults needs real Pods, since nothing runs in pretended ones; set pods to real');
  return {
    manifests: [apply].flat().flatMap(manifestsOf),
    nodes,
    pods,
    faults,
    ...(given['clientNode'] === true && { clientNode: true }),
    controllers: controllersOf({ without, only }),
    log: log === undefined ? undefined : logFileOf(log),
  };
}

function controllersOf({ without, only }: { without: unknown; only: unknown }): readonly string[] {
  if (only !== undefined && without !== undefined) throw wrong("only cannot be combined with 'without'; leave one out");
  if (only !== undefined) return namesOf('only', only);
  const off = namesOf('without', without ?? []);
  return SWITCHABLE_CONTROLLERS.filter((name) => !off.includes(name));
}

function namesOf(option: string, given: unknown): readonly string[] {
  return [given].flat().flatMap((name) => {
    if (name === 'all') return SWITCHABLE_CONTROLLERS;
    if (typeof name === 'string' && SWITCHABLE_CONTROLLERS.includes(name)) return [name];
    throw wrong(
      `${option} has ${inspect(name)}, which is not a controller; use all, or some of ${SWITCHABLE_CONTROLLERS.join(', ')}`,
    );
  });
}

function manifestsOf(item: unknown, at: number): TestClusterManifest[] {
  if (typeof item !== 'string') return checked([item], `item ${at + 1}`);
  const files = reading(item, () => manifestFilesIn(item) ?? [item]);
  const manifests = files.flatMap((file) =>
    checked(
      reading(file, () => readYamlDocuments(readTextFile(file))),
      file,
    ),
  );
  if (manifests.length > 0) return manifests;
  throw wrong(
    `apply ${item} has no manifests; name a .yaml, .yml or .json file, or the folder that directly holds them`,
  );
}

function checked(documents: readonly unknown[], origin: string): TestClusterManifest[] {
  return extractManifestObjects(documents).map((object, at) => {
    if (/(^|\/)kustomization\.ya?ml$/.test(origin))
      throw wrong(
        `apply ${origin} is a kustomization; name the folder with the manifests, or the output of 'kubectl kustomize'`,
      );
    const missing = missingManifestFields(object);
    if (missing.length > 0) throw wrong(`apply ${origin}: manifest ${at + 1} needs ${missing.join(', ')}`);
    return { object, origin };
  });
}

function reading<T>(path: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw wrong(`apply ${path} cannot be read: ${errorMessageOf(error)}`);
  }
}

function logFileOf(log: unknown): string {
  if (typeof log !== 'string') throw wrong(`log is ${inspect(log)}; it must be the path of a file`);
  try {
    appendFileSync(log, '');
    return resolve(log);
  } catch (error) {
    throw wrong(`log ${log} cannot be written: ${errorMessageOf(error)}`);
  }
}

const wrong = (message: string): KontikiError => new KontikiError('TEST_CLUSTER_OPTION', message, 'never');
