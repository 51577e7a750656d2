/**
 * Reads the objects of Chaos Mesh as entries of an experiment's `faults`. They get no injector of their own: each maps
 * to one of Kontiki's own kinds of fault. A field that only refines a fault is named if it has no counterpart; any
 * other refuses its object. Pure.
 */
import { sumDurationMs } from '#src/base/durations.ts';
import { ALL_PODS_TARGET } from '#src/base/fault-targets.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';

type WrittenFault = Record<string, unknown>;
/** A kind of the table, with its options. */
type KindWithOptions = [string, WrittenFault];

/** A Schedule repeats for ever. This many plays show what it does. */
const SCHEDULED_TIMES = 3;
const EIO = 5;
const ENOSPC = 28;

export interface ChaosMeshReading {
  fault: WrittenFault;
  /** The fields that have no effect here. */
  ignored: string[];
}

export const isChaosMeshObject = (object: unknown): boolean =>
  isRecord(object) && String(object['apiVersion']).startsWith('chaos-mesh.org/');

/** One object of a document. It remembers what was read, so that no other field is dropped in silence. */
class Fields {
  readonly path: string;
  readonly #given: Record<string, unknown>;
  readonly #read = new Map<string, Fields | undefined>();

  constructor(given: unknown, path: string) {
    if (given !== undefined && !isRecord(given)) refuse(`${path} is ${JSON.stringify(given)}; it must be an object`);
    this.#given = given ?? {};
    this.path = path;
  }

  has(name: string): boolean {
    return (this.#given[name] ?? undefined) !== undefined;
  }

  value(name: string): unknown {
    if (!this.#read.has(name)) this.#read.set(name, undefined);
    return this.#given[name] ?? undefined;
  }

  text(name: string): string | undefined {
    const value = this.value(name);
    if (typeof value === 'object') this.refuse(name, 'it must be a text or a number');
    return (value as string | number | boolean | undefined)?.toString();
  }

  texts(name: string): string[] {
    return [this.value(name) ?? []].flat().map(String);
  }

  percent(name: string): string | undefined {
    return this.has(name) ? `${this.text(name)}%` : undefined;
  }

  object(name: string): Fields {
    const inner = this.#read.get(name) ?? new Fields(this.#given[name] ?? undefined, `${this.path}.${name}`);
    this.#read.set(name, inner);
    return inner;
  }

  names(): string[] {
    return Object.keys(this.#given);
  }

  refuse(name: string, why: string): never {
    return refuse(`${this.path}.${name} is ${JSON.stringify(this.#given[name]) ?? 'missing'}; ${why}`);
  }

  unread(): string[] {
    return this.names().flatMap((name) =>
      this.#read.has(name) || !this.has(name) ? (this.#read.get(name)?.unread() ?? []) : `${this.path}.${name}`,
    );
  }
}

function refuse(message: string): never {
  throw new KontikiError('LAB_FILE', message, 'never');
}

/** The fields that may be ignored, since the fault is of the same kind without them. */
const REFINEMENTS =
  /\.(correlation|options|oomScoreAdj|limit|buffer|peakrate|minburst|reorder|volumePath|methods|device|targetDevice|schedule|historyLimit|concurrencyPolicy|startingDeadlineSeconds|containerNames|memory\.workers|path)$/;

/** @throws LAB_FILE, which names the object and the field. */
export function readChaosMeshObject(object: unknown): ChaosMeshReading {
  const {
    kind,
    metadata,
    spec: given,
  } = object as { kind?: string; metadata?: Record<string, string>; spec?: unknown };
  try {
    const spec = new Fields(given, 'spec');
    const namespace = metadata?.['namespace'];
    const fault = kind === 'Schedule' ? readSchedule(spec, namespace) : readChaos(String(kind), spec, namespace);
    const unknown = spec.unread().find((path) => !REFINEMENTS.test(path));
    if (unknown !== undefined) refuse(`${unknown} has no counterpart among Kontiki's faults; leave it out`);
    return { fault, ignored: spec.unread() };
  } catch (error) {
    return refuse(`${kind} ${metadata?.['name']}: ${errorMessageOf(error)}`);
  }
}

function readSchedule(spec: Fields, namespace: string | undefined): WrittenFault {
  const type = spec.text('type') ?? '';
  const name = spec.names().find((one) => one.toLowerCase() === type.toLowerCase());
  if (name === undefined) spec.refuse('type', 'it must name the field that has the fault');
  return { ...readChaos(type, spec.object(name), namespace), times: SCHEDULED_TIMES };
}

const READERS: Record<string, (spec: Fields, namespace: string | undefined) => KindWithOptions[]> = {
  PodChaos: readPodChaos,
  NetworkChaos: readNetworkChaos,
  StressChaos: readStressChaos,
  HTTPChaos: readHttpChaos,
  DNSChaos: readDnsChaos,
  IOChaos: readIoChaos,
};

function readChaos(kind: string, spec: Fields, ownNamespace: string | undefined): WrittenFault {
  if (!Object.hasOwn(READERS, kind))
    refuse(`Kontiki has no such fault; leave it out. It reads ${Object.keys(READERS).join(', ')} and Schedule`);
  const { target, namespaces, pods } = readSelection(spec, ownNamespace);
  if (namespaces.length > 1)
    spec.object('selector').refuse('namespaces', 'a fault hits one namespace, so write one object for each');
  // Without a duration, Chaos Mesh keeps a fault until its object is deleted. Here it gets the default of its kind.
  const duration = spec.text('duration');
  const [first, ...others] = READERS[kind]!(spec, ownNamespace).map(([name, options], at, all) =>
    withoutAbsent({
      [name]: at === 0 ? target : 'same',
      ...(at === 0 ? { namespace: namespaces[0], pods } : { after: '0s' }),
      for: duration,
      // Faults that act together must draw the same peers.
      seed: all.length > 1 && options['from-pods'] !== undefined ? 1 : undefined,
      ...options,
    }),
  );
  if (first === undefined) refuse(`${spec.path} names nothing to do`);
  return { ...first, ...(others.length > 0 && { meanwhile: others }) };
}

const withoutAbsent = (fault: WrittenFault): WrittenFault =>
  Object.fromEntries(Object.entries(fault).filter(([, value]) => value !== undefined && value !== ''));

function readSelection(spec: Fields, ownNamespace: string | undefined) {
  const selector = spec.object('selector');
  const mode = spec.text('mode') ?? '';
  const value = spec.text('value');
  // The largest share is the case that matters.
  const counts = {
    one: 'one',
    all: 'all',
    fixed: value,
    'fixed-percent': `${value}%`,
    'random-max-percent': `${value}%`,
  };
  if (!Object.hasOwn(counts, mode)) spec.refuse('mode', `it must be one of ${Object.keys(counts).join(', ')}`);
  const pods = counts[mode as keyof typeof counts];
  if (selector.texts('podPhaseSelectors').some((phase) => phase !== 'Running'))
    selector.refuse('podPhaseSelectors', 'faults hit only Pods that run');
  const byName = selector.object('pods');
  const labels = selector.object('labelSelectors');
  const terms = [
    ...labels.names().map((name) => `${name}=${labels.text(name)}`),
    ...[selector.value('expressionSelectors') ?? []]
      .flat()
      .map((one) => termOf(new Fields(one, `${selector.path}.expressionSelectors[]`))),
  ];
  const given = selector.texts('namespaces');
  // As in Chaos Mesh, named Pods override the other selectors.
  if (byName.names().length > 0) {
    const names = byName.names().flatMap((namespace) => byName.texts(namespace));
    return { target: names.map((name) => `pod/${name}`).join(), namespaces: byName.names(), pods };
  }
  const namespaces = given.length > 0 ? given : [ownNamespace ?? []].flat();
  return { target: terms.join() || ALL_PODS_TARGET, namespaces, pods };
}

function termOf(expression: Fields): string {
  const operator = expression.text('operator');
  if (operator !== 'In' && operator !== 'NotIn') expression.refuse('operator', 'it must be In or NotIn');
  return `${expression.text('key')} ${operator.toLowerCase()} (${expression.texts('values').join()})`;
}

function containerOf(spec: Fields): string | undefined {
  const [first, ...others] = spec.texts('containerNames');
  if (others.length > 0)
    spec.refuse('containerNames', 'a fault hits one container or all, so write one object for each');
  return first;
}

function readPodChaos(spec: Fields): KindWithOptions[] {
  switch (spec.text('action') ?? '') {
    case 'pod-kill':
      return [['delete', { grace: `${spec.text('gracePeriod') ?? 0}s`, for: undefined }]];
    case 'container-kill':
      return [['kill', { container: containerOf(spec), for: undefined }]];
    case 'pod-failure':
      return [['kill', { for: spec.text('duration') ?? '10s' }]];
    default:
      return spec.refuse('action', 'it must be pod-kill, container-kill or pod-failure');
  }
}

const DIRECTIONS: Record<string, string> = { to: 'out', from: 'in', both: 'both' };

/** Kontiki delays what a Pod receives. A round trip takes as long as if it delayed what the Pod sends. */
function readNetworkChaos(spec: Fields, ownNamespace: string | undefined): KindWithOptions[] {
  const peer = spec.has('target') ? readSelection(spec.object('target'), ownNamespace) : undefined;
  const peers = {
    from: peer?.target,
    'from-pods': peer?.pods === 'all' ? undefined : peer?.pods,
    'from-namespace': peer && (peer.namespaces.join() || (spec.object('selector').has('namespaces') ? 'default' : '')),
    hosts: spec.texts('externalTargets').join(),
  };
  const direction =
    DIRECTIONS[spec.text('direction') ?? 'to'] ?? spec.refuse('direction', 'it must be to, from or both');
  const delay = spec.object('delay');
  const kinds: Record<string, () => KindWithOptions> = {
    delay: () => ['slow-link', { ...peers, by: timeOf(delay, 'latency', direction), jitter: delay.text('jitter') }],
    loss: () => ['lossy-link', { ...peers, direction, loss: spec.object('loss').percent('loss') }],
    corrupt: () => ['corrupt-link', { ...peers, share: spec.object('corrupt').percent('corrupt') }],
    duplicate: () => ['duplicate-link', { ...peers, share: spec.object('duplicate').percent('duplicate') }],
    bandwidth: () => ['narrow-link', { ...peers, direction, rate: spec.object('bandwidth').text('rate') }],
    rate: () => ['narrow-link', { ...peers, direction, rate: spec.object('rate').text('rate') }],
  };
  if (spec.text('action') === 'partition') return [['isolate', { ...peers, direction }]];
  return Object.entries(kinds).flatMap(([name, read]) => (spec.has(name) ? [read()] : []));
}

/** A delay in both directions comes twice in a round trip. */
const timeOf = (delay: Fields, name: string, direction: string): string | undefined =>
  direction === 'both' ? `${2 * sumDurationMs(delay.text(name) ?? '')}ms` : delay.text(name);

function readStressChaos(spec: Fields): KindWithOptions[] {
  const stressors = spec.object('stressors');
  const cpu = stressors.object('cpu');
  const memory = stressors.object('memory');
  const container = containerOf(spec);
  const kinds: KindWithOptions[] = [];
  if (stressors.has('cpu'))
    kinds.push(['cpu-pressure', { container, workers: cpu.value('workers'), load: cpu.percent('load') }]);
  if (!stressors.has('memory')) return kinds;
  const size = memory.text('size');
  if (size?.endsWith('%')) memory.refuse('size', 'give it in bytes, such as 256MB');
  return [...kinds, ['memory-pressure', { container, size }]];
}

function readHttpChaos(spec: Fields): KindWithOptions[] {
  // Whether the request or the response is hit makes no difference to its sender.
  spec.value('target');
  const match = { port: spec.value('port'), path: spec.text('path'), method: spec.text('method') };
  if (spec.value('abort') === true) return [['http-abort', match]];
  if (spec.has('delay')) return [['http-delay', { ...match, by: spec.text('delay') }]];
  const replace = spec.object('replace');
  if (!replace.has('code'))
    refuse(`${spec.path} needs abort, delay or replace.code; Kontiki changes no other part of a message`);
  return [['http-status', { ...match, status: replace.value('code') }]];
}

function readDnsChaos(spec: Fields): KindWithOptions[] {
  if (spec.text('action') !== 'error') spec.refuse('action', 'Kontiki gives no wrong addresses, so use error');
  return [['dns-error', { names: spec.texts('patterns').join().replaceAll('?', '*') }]];
}

/** Kontiki's faults hit the device below the file system, and so all claims of the Pod, with EIO. */
function readIoChaos(spec: Fields): KindWithOptions[] {
  const share = spec.percent('percent');
  const action = spec.text('action');
  if (action === 'latency') return [['slow-disk', { by: spec.text('delay'), share }]];
  if (action !== 'fault')
    spec.refuse('action', 'it must be latency or fault, since Kontiki hits the disk and not its files');
  const errno = Number(spec.value('errno') ?? EIO);
  if (errno === ENOSPC) return [['full-disk', {}]];
  if (errno !== EIO) spec.refuse('errno', `a disk gives ${EIO} (EIO) or ${ENOSPC} (ENOSPC)`);
  return [['disk-errors', { share }]];
}
