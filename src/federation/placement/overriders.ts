/** The seven kinds of overrider with which an override changes an object. They apply in the order of `STEPS`. */
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import { applyJsonPatch } from '#src/api/patch/json-patch.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { applyImageOverride, type ImageOverrider } from './image-overrider.ts';
import { patchYaml } from './yaml-patch.ts';

type Operator = 'add' | 'remove' | 'replace';

interface Patch {
  path: string;
  operator: Operator;
  value?: unknown;
}

interface ListOverrider {
  containerName: string;
  operator: 'add' | 'remove';
  value?: string[];
}

interface MapOverrider {
  operator: Operator;
  value: Record<string, string>;
}

interface FieldOverrider {
  /** A JSON pointer to a string field that holds YAML or JSON. */
  fieldPath: string;
  json?: { subPath: string; operator: Operator; value?: unknown }[];
  yaml?: { subPath: string; operator: Operator; value?: unknown }[];
}

export interface OverridePolicyOverriders {
  imageOverrider?: ImageOverrider[];
  commandOverrider?: ListOverrider[];
  argsOverrider?: ListOverrider[];
  labelsOverrider?: MapOverrider[];
  annotationsOverrider?: MapOverrider[];
  fieldOverrider?: FieldOverrider[];
  plaintext?: Patch[];
}

interface Container {
  name?: string;
  image?: string;
  command?: string[];
  args?: string[];
}

type Step = (object: KubeObject, overriders: OverridePolicyOverriders) => KubeObject;

const STEPS: [keyof OverridePolicyOverriders, Step][] = [
  ['imageOverrider', (object, { imageOverrider = [] }) => imageOverrider.reduce(withImage, object)],
  ['commandOverrider', (object, { commandOverrider = [] }) => changeLists(object, 'command', commandOverrider)],
  ['argsOverrider', (object, { argsOverrider = [] }) => changeLists(object, 'args', argsOverrider)],
  ['labelsOverrider', (object, { labelsOverrider = [] }) => changeMap(object, 'labels', labelsOverrider)],
  [
    'annotationsOverrider',
    (object, { annotationsOverrider = [] }) => changeMap(object, 'annotations', annotationsOverrider),
  ],
  ['fieldOverrider', (object, { fieldOverrider = [] }) => fieldOverrider.reduce(withField, object)],
  ['plaintext', (object, { plaintext = [] }) => patched(object, plaintext)],
];

/** Returns a copy of the object with the overriders applied. `policy` names the source of the change in errors. */
export function applyOverriders<T extends KubeObject>(
  object: T,
  overriders: OverridePolicyOverriders,
  policy: string,
): T {
  let copy: KubeObject = deepCopy(object);
  for (const [field, step] of STEPS) {
    if (overriders[field] === undefined) continue;
    try {
      copy = step(copy, overriders);
    } catch (error) {
      const { kind, metadata } = object;
      const message = `${policy}, ${field}, cannot change ${kind} ${metadata?.name}: ${errorMessageOf(error)}`;
      throw new KontikiError('FEDERATION_OVERRIDE', message, 'never', error);
    }
  }
  return copy as T;
}

function patched(object: KubeObject, patches: Patch[]): KubeObject {
  return applyJsonPatch(
    object,
    patches.map(({ path, operator, value }) => ({ op: operator, path, value })),
  ) as KubeObject;
}

/**
 * The containers of a Pod or of a workload's template. Init containers are not included, so overrides leave them
 * unchanged.
 */
function containersOf(object: KubeObject): Container[] {
  const { spec } = object as {
    spec?: { containers?: Container[]; template?: { spec?: { containers?: Container[] } } };
  };
  return spec?.template?.spec?.containers ?? (object.kind === 'Pod' ? (spec?.containers ?? []) : []);
}

function withImage(object: KubeObject, overrider: ImageOverrider): KubeObject {
  const path = overrider.predicate?.path;
  if (path !== undefined) {
    const image = valueAt(object, path);
    if (typeof image !== 'string') throw new Error(`there is no image at ${path}`);
    return patched(object, [{ operator: 'replace', path, value: applyImageOverride(image, overrider) }]);
  }
  for (const container of containersOf(object)) {
    if (container.image !== undefined) container.image = applyImageOverride(container.image, overrider);
  }
  return object;
}

function changeLists(object: KubeObject, field: 'command' | 'args', overriders: ListOverrider[]): KubeObject {
  for (const { containerName, operator, value = [] } of overriders) {
    for (const container of containersOf(object).filter(({ name }) => name === containerName)) {
      const items = container[field] ?? [];
      container[field] = operator === 'add' ? [...items, ...value] : items.filter((item) => !value.includes(item));
    }
  }
  return object;
}

/** `add` always sets a key; `remove` and `replace` skip keys that are absent. */
function changeMap(object: KubeObject, field: 'labels' | 'annotations', overriders: MapOverrider[]): KubeObject {
  const metadata = (object.metadata ??= {});
  const map = new Map(Object.entries(metadata[field] ?? {}));
  for (const { operator, value } of overriders) {
    for (const [key, text] of Object.entries(value)) {
      if (operator === 'remove') map.delete(key);
      else if (operator === 'add' || map.has(key)) map.set(key, text);
    }
  }
  metadata[field] = Object.fromEntries(map);
  return object;
}

function withField(object: KubeObject, { fieldPath, json, yaml }: FieldOverrider): KubeObject {
  const text = valueAt(object, fieldPath);
  if (typeof text !== 'string') throw new Error(`there is no text at ${fieldPath}`);
  const patches = (json ?? yaml ?? []).map(({ subPath, operator, value }) => ({ op: operator, path: subPath, value }));
  const value =
    json === undefined ? patchYaml(text, patches) : JSON.stringify(applyJsonPatch(JSON.parse(text), patches));
  return patched(object, [{ operator: 'replace', path: fieldPath, value }]);
}

/** The value at a JSON pointer (RFC 6901); undefined when there is none. */
function valueAt(object: unknown, pointer: string): unknown {
  return pointer
    .split('/')
    .slice(1)
    .map((part) => part.replaceAll('~1', '/').replaceAll('~0', '~'))
    .reduce<unknown>(
      (value, key) =>
        typeof value === 'object' && value !== null && Object.hasOwn(value, key)
          ? (value as Record<string, unknown>)[key]
          : undefined,
      object,
    );
}
