/**
 * Evaluates the device selectors of resource.k8s.io, which decide whether a device matches a class or a request
 * (KEP-4381). An expression can read `device.driver`, `device.attributes["domain"].name` and
 * `device.capacity["domain"].name`.
 */
import type { Device, DeviceAttribute } from '#src/api/objects/devices.ts';
import { parseQuantity } from '#src/api/quantity.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { compileCel, estimateCompiledCelBytes, type CelCompileResult, type CelProgram } from './cel.ts';
import { toCelQuantity, toCelSemver } from './functions/kubernetes.ts';
import type { CelType } from './types.ts';
import { CelEntryMap, CelMap, type CelValue } from './values.ts';

/** The maximum length of a selector expression, as in Kubernetes. It is checked when the selector is written. */
export const DEVICE_SELECTOR_LENGTH_MAX = 10 * 1024;
/** The cost limit for evaluating a selector on one device. */
const COST_MAX = 1_000_000;
/** The maximum number of selector results cached per device. */
const ANSWERS_MAX = 128;

const byDomain = (type: CelType): CelType => ({ map: ['string', { map: ['string', type] }] });
const DEVICE: CelType = {
  typeName: 'kubernetes.DRADevice',
  fields: new Map<string, { type: CelType; property: string }>([
    ['driver', { type: 'string', property: 'driver' }],
    ['attributes', { type: byDomain('dyn'), property: 'attributes' }],
    ['capacity', { type: byDomain({ named: 'kubernetes.Quantity' }), property: 'capacity' }],
    ['allowMultipleAllocations', { type: 'bool', property: 'allowMultipleAllocations' }],
  ]),
};

const programs = new BoundedCache<string, CelCompileResult>({ bytesMax: 32 * MIB });

export function compileDeviceSelector(expression: string): CelCompileResult {
  const known = programs.get(expression);
  if (known !== undefined) return known;
  const compiled = compileCel(expression, { variables: { device: DEVICE }, result: 'bool' });
  programs.set(expression, compiled, estimateCompiledCelBytes(expression));
  return compiled;
}

/** The result of a device selector. `error` is set if the device lacks something that the expression reads. */
export type DeviceSelectorResult =
  | { readonly matches: boolean; readonly error?: undefined }
  | { readonly error: string };

/**
 * Caches selector results per published device, which is immutable. Every Pod evaluates the same selectors on the
 * devices of thousands of nodes.
 */
const answers = new WeakMap<Device, BoundedCache<CelProgram, DeviceSelectorResult>>();

/** Evaluates a selector on a device. The result is cached by device alone, since a device belongs to one driver. */
export function evaluateDeviceSelector(program: CelProgram, device: Device, driver: string): DeviceSelectorResult {
  const own =
    answers.get(device) ??
    new BoundedCache<CelProgram, DeviceSelectorResult>({ bytesMax: MIB / 16, entriesMax: ANSWERS_MAX });
  const known = own.get(program);
  if (known !== undefined) return known;
  const outcome = program.evaluate({ device: valueOf(device, driver) }, { costLimit: COST_MAX });
  const selected: DeviceSelectorResult = outcome.ok
    ? { matches: outcome.value === true }
    : { error: outcome.error.message };
  own.set(program, selected);
  answers.set(device, own);
  return selected;
}

function valueOf({ attributes = {}, capacity = {}, allowMultipleAllocations }: Device, driver: string): CelValue {
  return new CelEntryMap([
    ['driver', driver],
    ['attributes', domains(attributes, driver, valueOfAttribute)],
    ['capacity', domains(capacity, driver, ({ value }) => toCelQuantity(parseQuantity(value)))],
    ['allowMultipleAllocations', allowMultipleAllocations === true],
  ]);
}

function domains<T>(named: Record<string, T>, driver: string, valueFor: (value: T) => CelValue): CelValue {
  const found = new Map<string, [CelValue, CelValue][]>();
  for (const [name, value] of Object.entries(named)) {
    const { domain, id } = splitDeviceAttributeName(name, driver);
    const entries = found.get(domain) ?? [];
    entries.push([id, valueFor(value)]);
    found.set(domain, entries);
  }
  return new Domains(new Map([...found].map(([domain, entries]) => [domain, new CelEntryMap(entries)])));
}

/** Splits an attribute name into domain and id. A name without a domain belongs to the driver's domain. */
export function splitDeviceAttributeName(name: string, driver: string): { domain: string; id: string } {
  const slash = name.indexOf('/');
  return slash < 0 ? { domain: driver, id: name } : { domain: name.slice(0, slash), id: name.slice(slash + 1) };
}

const EMPTY = new CelEntryMap([]);

/**
 * A map of attribute domains in which an unknown domain is empty, so that `has(device.attributes["domain"].name)` works
 * with every device.
 */
class Domains extends CelMap {
  readonly #domains: ReadonlyMap<string, CelValue>;

  constructor(domains: ReadonlyMap<string, CelValue>) {
    super();
    this.#domains = domains;
  }

  get size(): number {
    return this.#domains.size;
  }

  get(key: CelValue): CelValue | undefined {
    return typeof key === 'string' ? (this.#domains.get(key) ?? EMPTY) : undefined;
  }

  keys(): CelValue[] {
    return [...this.#domains.keys()];
  }
}

function valueOfAttribute(attribute: DeviceAttribute): CelValue {
  const { int, bool, string, version, ints, bools, strings, versions } = attribute;
  if (int !== undefined) return BigInt(int);
  if (version !== undefined) return toCelSemver(version);
  if (ints !== undefined) return ints.map(BigInt);
  if (versions !== undefined) return versions.map(toCelSemver);
  return bool ?? string ?? bools ?? strings ?? null;
}
