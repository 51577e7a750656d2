/** Validates a request to inject a fault into a running cluster. The command, `startCluster` and experiments share it. Pure. */
import { sumDurationMs } from './durations.ts';
import { FAULT_TABLE, type FaultKindWith, faultKindsWith, type FaultOption, type FaultUse } from './fault-table.ts';
import {
  faultTargetNodeOf,
  isNodeTarget,
  isVictimCount,
  NODE_TARGET_FORMS,
  parsePodTarget,
  POD_TARGET_FORMS,
  VICTIM_COUNT_FORMS,
} from './fault-targets.ts';
import { errorMessageOf, KontikiError } from './errors.ts';
import {
  enumValidator,
  InvalidFieldError,
  invalidFieldError,
  nonEmptyTextValidator,
  objectValidator,
  optionalValidator,
  parsingValidator,
  textValidator,
  type Validator,
} from './validators.ts';

export type FaultAim = 'pods' | 'nodes' | 'command';
export type ClusterFaultKind = FaultKindWith<FaultAim>;
export const CLUSTER_FAULT_KINDS: readonly ClusterFaultKind[] = faultKindsWith('pods', 'nodes', 'command');

export const FAULT_DIRECTIONS = ['both', 'in', 'out'] as const;
export type FaultDirection = (typeof FAULT_DIRECTIONS)[number];

export const FAULT_MS_MAX = 3_600_000;
const BY_MS_MAX = 10_000;
const WORKERS_MAX = 16;
const HOSTS_MAX = 64;

/** A peer outside the cluster: an address, a range or a name. */
export interface FaultHost {
  host: string;
  port?: number;
}

/** FAULT_OPTIONS explains the options. */
export interface FaultRequest {
  kind: ClusterFaultKind;
  aim: FaultAim;
  /** For the kind `command`, the command. */
  target: string;
  namespace: string;
  pods: string;
  /** 0 if the fault is over as soon as it has acted. */
  forMs: number;
  byMs: number;
  jitterMs: number;
  loss: number;
  from?: string | undefined;
  fromPods?: string;
  fromNamespaces?: string[];
  hosts?: FaultHost[] | undefined;
  direction: FaultDirection;
  port?: number | undefined;
  bytesPerSecond: number;
  share: number;
  status: number;
  body?: string | undefined;
  path?: string | undefined;
  method?: string | undefined;
  names?: string | undefined;
  container?: string | undefined;
  graceMs?: number;
  workers: number;
  load: number;
  sizeBytes: number;
  undo?: string | undefined;
  /** Decides which unflushed writes `power` keeps. */
  seed: number;
  /** Chooses the victims. If absent, chance does. */
  draw?: number;
}

/** Flags have only texts, and programs may give numbers. */
const scalarValidator =
  <T>(parse: (text: string) => T | undefined, want: string): Validator<T> =>
  (value, field) =>
    parsingValidator(parse, want)(typeof value === 'number' ? String(value) : value, field);

const within = (value: number, min: number, max: number): number | undefined =>
  value >= min && value <= max ? value : undefined;

const durationValidator = (minMs: number, maxMs: number, want: string) =>
  parsingValidator(
    (text) =>
      /^(\d+(\.\d+)?(ms|s|m|h))+$/.test(text) ? within(Math.round(sumDurationMs(text)), minMs, maxMs) : undefined,
    `a time with its unit, such as ${want}`,
  );

const wholeValidator = (min: number, max: number) =>
  scalarValidator(
    (text) => (/^\d+$/.test(text) ? within(Number(text), min, max) : undefined),
    `a whole number from ${min} to ${max}`,
  );

export function parseShare(text: string): number | undefined {
  const [, number, percent] = /^(\d*\.?\d+) ?(%?)$/.exec(text) ?? [];
  return within(Number(number) / (percent ? 100 : 1), 0.0001, 1);
}

function parseSize(text: string): number | undefined {
  const [, number, unit, binary] = /^(\d*\.?\d+)([MG])(i?)B?$/.exec(text) ?? [];
  return within(Math.round(Number(number) * (binary ? 1024 : 1000) ** (unit === 'G' ? 3 : 2)), 1e6, 2 ** 40);
}

/** Returns bytes a second. The units are those of tc, which Chaos Mesh and Litmus use too. */
function parseRate(text: string): number | undefined {
  const [, number, prefix = '', unit] = /^(\d*\.?\d+) ?([kmg])(bit|bps)$/.exec(text.toLowerCase()) ?? [];
  // The kernel's bucket holds one second, and a whole packet must fit in.
  return within(
    Math.round((Number(number) * 1000 ** ('kmg'.indexOf(prefix) + 1)) / (unit === 'bit' ? 8 : 1)),
    2000,
    1.25e9,
  );
}

/** An IPv6 address with a port is in brackets. */
function parseHosts(text: string): FaultHost[] | undefined {
  const hosts = text.split(',').flatMap((one): FaultHost[] => {
    const [, host = one, port] = /^\[(.+)\]:(\d+)$/.exec(one) ?? /^([^:]+):(\d+)$/.exec(one) ?? [];
    const isHost = /^([a-z0-9][-a-z0-9.]*|[\d.]+\/\d{1,2}|[a-f0-9]*:[a-f0-9:]+(\/\d{1,3})?)$/i.test(host);
    if (!isHost || (port !== undefined && !within(Number(port), 1, 65_535))) return [];
    return [{ host, ...(port !== undefined && { port: Number(port) }) }];
  });
  return hosts.length === text.split(',').length && hosts.length <= HOSTS_MAX ? hosts : undefined;
}

const COUNT = scalarValidator((text) => (isVictimCount(text) ? text : undefined), VICTIM_COUNT_FORMS);
const SHARE = scalarValidator(parseShare, 'a share above 0, such as 25% or 0.25');
const TEXT = scalarValidator((text) => text.trim() || undefined, 'a target, such as app=db or leader');
const nameValidator = (what: string) => textValidator(/^[a-z0-9][-a-z0-9]{0,62}$/, `the name of a ${what}`);

/** The name of `slow-link` up to 0.7.0. Requests may still have it, and nodes use it among themselves, for the sake of upgrades. */
export const FORMER_SLOW_LINK = 'delay';
export const readFaultKind = (value: unknown, field = 'kind'): ClusterFaultKind =>
  enumValidator(CLUSTER_FAULT_KINDS)(value === FORMER_SLOW_LINK ? 'slow-link' : value, field);

const OPTIONS = {
  for: optionalValidator(durationValidator(1, FAULT_MS_MAX, '10s, and at most 1h')),
  pods: optionalValidator(COUNT),
  by: optionalValidator(durationValidator(1, BY_MS_MAX, '100ms, and at most 10s')),
  jitter: optionalValidator(durationValidator(0, BY_MS_MAX, '20ms, and at most 10s')),
  loss: optionalValidator(SHARE),
  from: optionalValidator(TEXT),
  'from-pods': optionalValidator(COUNT),
  'from-namespace': optionalValidator(textValidator(/^[a-z0-9][-a-z0-9,]{0,1000}$/, 'namespaces, such as db,cache')),
  hosts: optionalValidator(
    scalarValidator(parseHosts, `up to ${HOSTS_MAX} addresses, ranges or names, such as 192.0.2.0/24,example.com:443`),
  ),
  direction: optionalValidator(enumValidator(FAULT_DIRECTIONS)),
  port: optionalValidator(wholeValidator(1, 65_535)),
  rate: optionalValidator(scalarValidator(parseRate, 'a rate from 16kbit to 10gbit, such as 1mbit')),
  share: optionalValidator(SHARE),
  status: optionalValidator(wholeValidator(200, 599)),
  body: optionalValidator(textValidator(/^[^]{0,10000}$/, 'a text of at most 10,000 characters')),
  path: optionalValidator(textValidator(/^[/*][^\s?]{0,1000}$/, 'a path without a query, such as /api/*')),
  method: optionalValidator(textValidator(/^[A-Z]{1,20}$/, 'a method in capitals, such as GET')),
  names: optionalValidator(textValidator(/^[\w*][-\w.*,]{0,2000}$/, 'host names, such as db,*.example.com')),
  container: optionalValidator(nameValidator('container')),
  grace: optionalValidator(durationValidator(0, FAULT_MS_MAX, '0s, and at most 1h')),
  workers: optionalValidator(wholeValidator(1, WORKERS_MAX)),
  load: optionalValidator(SHARE),
  size: optionalValidator(scalarValidator(parseSize, 'a size such as 256Mi or 1Gi')),
  undo: optionalValidator(nonEmptyTextValidator),
  seed: optionalValidator(wholeValidator(0, 2 ** 32)),
  namespace: optionalValidator(nameValidator('namespace')),
} satisfies Record<FaultOption, Validator>;
const REQUEST = objectValidator({ kind: readFaultKind, target: TEXT, ...OPTIONS });

/** Checks a request as users write it, and fills in the defaults. @throws POD_FAULT_REQUEST, caused by an InvalidFieldError. */
export function parseFaultRequest(given: unknown): FaultRequest {
  try {
    const { kind, target: written, ...options } = REQUEST(given, '');
    // `node/NAME` means that node's Pods. For a kind that takes no Pods, it can only mean the node.
    const target = (FAULT_TABLE[kind].pods === undefined && faultTargetNodeOf(written)) || written;
    const aim = aimOf(kind, target);
    for (const option of Object.keys(options) as FaultOption[]) requireOption({ kind, aim, target }, option);
    const { for: forMs, by = 100, jitter = 0, grace, size = 256 * 2 ** 20, rate = 125_000, seed, ...rest } = options;
    const { 'from-pods': fromPods, 'from-namespace': fromNamespaces, ...plain } = rest;
    const { from, undo } = plain;
    for (const option of ['from-pods', 'from-namespace'] as const)
      if (from === undefined && options[option] !== undefined)
        throw new InvalidFieldError(option, "is about the Pods that 'from' names; add that, or leave it out");
    if (from !== undefined && !(aim === 'pods' ? parsePodTarget(from) : isNodeTarget(from)))
      throw invalidFieldError('from', from, aim === 'pods' ? POD_TARGET_FORMS : NODE_TARGET_FORMS);
    const use = faultUseOf({ kind, aim });
    const defaultMs = undo === undefined ? use.forMs : undefined;
    return {
      ...plain,
      ...(fromPods !== undefined && { fromPods }),
      ...(fromNamespaces !== undefined && { fromNamespaces: fromNamespaces.split(',') }),
      kind,
      aim,
      target,
      namespace: plain.namespace ?? 'default',
      pods: plain.pods ?? (aim === 'nodes' && namesPods({ aim, target }) ? 'one' : 'all'),
      forMs: forMs ?? defaultMs ?? (use.options.includes('for') ? 10_000 : 0),
      byMs: by,
      jitterMs: jitter,
      loss: plain.loss ?? 0.5,
      bytesPerSecond: rate,
      share: plain.share ?? 1,
      status: plain.status ?? 500,
      direction: plain.direction ?? 'both',
      ...(grace !== undefined && { graceMs: grace }),
      workers: plain.workers ?? 1,
      load: plain.load ?? 1,
      sizeBytes: size,
      seed: seed ?? 1,
      ...(seed !== undefined && { draw: seed }),
    };
  } catch (error) {
    throw new KontikiError('POD_FAULT_REQUEST', errorMessageOf(error), 'never', error);
  }
}

export const faultUseOf = ({ kind, aim }: Pick<FaultRequest, 'kind' | 'aim'>): FaultUse => FAULT_TABLE[kind][aim]!;

/** Also true of a fault that hits the nodes of its target's Pods. */
export const namesPods = ({ aim, target }: Pick<FaultRequest, 'aim' | 'target'>): boolean =>
  aim !== 'command' && parsePodTarget(target) !== undefined;

function aimOf(kind: ClusterFaultKind, target: string): FaultAim {
  const { pods, nodes, command } = FAULT_TABLE[kind];
  const isOfPods = parsePodTarget(target) !== undefined;
  if (command) return 'command';
  if (pods && isOfPods) return 'pods';
  if (nodes && (isOfPods ? nodes.viaPods : isNodeTarget(target))) return 'nodes';
  const forms = [(pods ?? nodes?.viaPods) && POD_TARGET_FORMS, nodes && `nodes: ${NODE_TARGET_FORMS}`];
  throw invalidFieldError('target', target, forms.filter(Boolean).join('; or '));
}

function requireOption(request: Pick<FaultRequest, 'kind' | 'aim' | 'target'>, option: FaultOption): void {
  const { kind, aim } = request;
  if (option === 'seed' || option === 'namespace' || faultUseOf(request).options.includes(option)) return;
  if (option === 'pods' && namesPods(request) && kind !== 'rollout') return;
  const takers = CLUSTER_FAULT_KINDS.filter((one) => FAULT_TABLE[one][aim]?.options.includes(option));
  const only = takers.length === 0 ? '' : `, only for ${takers.join(', ')}`;
  throw new InvalidFieldError(option, `is not for ${kind}${aim === 'nodes' ? ' of a node' : ''}${only}; leave it out`);
}
