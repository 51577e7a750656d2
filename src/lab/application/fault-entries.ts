/** Reads the list `faults` of an application experiment. Pure. */
import { isKontikiError } from '#src/base/errors.ts';
import {
  namesPods,
  parseFaultRequest,
  FAULT_MS_MAX,
  type FaultRequest,
  CLUSTER_FAULT_KINDS,
} from '#src/base/fault-request.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import { FAULT_OPTIONS, type FaultOption } from '#src/base/fault-table.ts';
import { isVictimCount, NODE_TARGET_FORMS, POD_TARGET_FORMS, VICTIM_COUNT_FORMS } from '#src/base/fault-targets.ts';
import type { YamlField } from '../fields.ts';

export const APPLICATION_FAULT_TIMES_MAX = 200;
/** The most faults that overlap with one entry of the list, at any depth. */
const OVERLAPPING_MAX = 8;
/** The run chooses the victims itself, so it keeps `pods` and `seed`. */
const REQUEST_FIELDS = [
  'kind',
  'target',
  ...(Object.keys(FAULT_OPTIONS) as FaultOption[]).filter((name) => name !== 'pods' && name !== 'seed'),
] as const;

export interface ApplicationFaultEntry {
  /** The fault as the user wrote it, which the cluster takes, and the same with its defaults. */
  given: Record<string, string>;
  request: FaultRequest;
  /**
   * A count such as `one` or `50%`, whose Pods the seed chooses each time. Within another fault, `same` takes that fault's
   * Pods, and `other` one that none of the overlapping faults has hit.
   */
  pods: string;
  times: number;
  /** The options that tell it from the other entries of its kind and target, such as `by 2s`. */
  distinctions?: string[];
  /** The wait before it, and the number that chooses its Pod and its lost blocks. If absent, the run's seed draws them. */
  afterMs: number | undefined;
  seed: number | undefined;
  /** The faults that begin while this one is in force, and those that begin while its Pods recover from it. */
  meanwhile: ApplicationFaultEntry[];
  inRecovery: ApplicationFaultEntry[];
}

export function readFaultEntries(field: YamlField): ApplicationFaultEntry[] {
  const all = field.items().flatMap((item) => {
    const entries = readFault(item, undefined);
    if (withOverlappingFaults(entries).length - 1 > OVERLAPPING_MAX)
      item.fail(`has more than ${OVERLAPPING_MAX} faults in 'meanwhile' and 'inRecovery'; split it`);
    return entries;
  });
  return all.map((entry) => ({ ...entry, distinctions: distinctionsOf(entry, all) }));
}

/** For example `app=web from app=db`. */
export const describeFaultTarget = ({ target, from, port }: FaultRequest): string =>
  [target, from && `from ${from}`, port && `port ${port}`].filter(Boolean).join(' ');

function distinctionsOf(entry: ApplicationFaultEntry, all: readonly ApplicationFaultEntry[]): string[] {
  const nameOf = ({ request }: ApplicationFaultEntry): string => `${request.kind} ${describeFaultTarget(request)}`;
  const optionsOf = ({ given, pods, request }: ApplicationFaultEntry): string[] =>
    Object.entries({ ...(pods !== request.pods && { pods }), ...given }).map((option) => option.join(' '));
  const namesakes = all.filter((other) => nameOf(other) === nameOf(entry)).map(optionsOf);
  return optionsOf(entry).filter((option) => namesakes.some((others) => !others.includes(option)));
}

/** Lists each fault, followed by those that overlap with it. */
export function withOverlappingFaults<T extends { meanwhile: T[]; inRecovery: T[] }>(faults: readonly T[]): T[] {
  return faults.flatMap((fault) => [fault, ...withOverlappingFaults([...fault.meanwhile, ...fault.inRecovery])]);
}

function readFault(field: YamlField, outer: Record<string, string> | undefined): ApplicationFaultEntry[] {
  const { pods, times, after, seed, meanwhile, inRecovery, ...fields } = field.fields([
    ...CLUSTER_FAULT_KINDS,
    ...REQUEST_FIELDS,
    'pods',
    'times',
    'after',
    'seed',
    'meanwhile',
    'inRecovery',
  ]);
  const [kind, ...others] = CLUSTER_FAULT_KINDS.filter((one) => fields[one].isGiven);
  if (kind === undefined ? !fields.kind.isGiven : others.length > 0 || fields.kind.isGiven || fields.target.isGiven) {
    field.fail(`needs one fault with its target, as 'power: app=db'; there are ${CLUSTER_FAULT_KINDS.join(', ')}`);
    return [];
  }
  // Files of 0.7.0 and before have `{ kind: power, target: app=db }`, which is also the form of the cluster's route.
  const options = { ...fields, target: fields[kind ?? 'target'] };
  const relative = outer && (['same', 'other'] as const).find((word) => word === textOf(options.target));
  if (relative !== undefined && pods.isGiven) pods.refuse(`is chosen by '${relative}' already; leave it out`);
  const written = REQUEST_FIELDS.flatMap((name): [string, string][] => {
    if (name === 'kind' && kind !== undefined) return [[name, kind]];
    return options[name].isGiven && !(name === 'target' && relative) ? [[name, textOf(options[name])]] : [];
  });
  const inherited = Object.entries(outer ?? {}).filter(([name]) => name === 'target' || name === 'namespace');
  const given = Object.fromEntries([
    ...written,
    ...inherited.filter(([name]) => !written.some(([own]) => own === name)),
  ]);
  if (outer !== undefined && times.isGiven)
    times.refuse('is only for the outermost fault, which repeats all within it');
  const request = parseRequest(given, options);
  const isInherited = outer !== undefined && !options.target.isGiven;
  const relatives = [...(outer ? ['other'] : []), ...(isInherited ? ['same'] : [])];
  const entry: Omit<ApplicationFaultEntry, 'request'> = {
    given,
    pods: relative ?? readPods(pods, { fallback: isInherited ? 'same' : (request?.pods ?? 'all'), relatives }),
    times: times.number(1, { min: 1, max: APPLICATION_FAULT_TIMES_MAX, whole: true }),
    afterMs: after.isGiven ? after.duration(0, { maxMs: FAULT_MS_MAX }) : undefined,
    seed: seed.isGiven ? seed.number(0, { min: 0, max: 2 ** 32, whole: true }) : undefined,
    meanwhile: meanwhile.items().flatMap((item) => readFault(item, given)),
    inRecovery: inRecovery.items().flatMap((item) => readFault(item, given)),
  };
  if (request === undefined) return [];
  if (request.aim === 'nodes' && !namesPods(request) && !request.target.split(',').every(isNodeWord))
    options.target.fail(`is "${request.target}"; it must be ${POD_TARGET_FORMS}; or nodes: ${NODE_TARGET_FORMS}`);
  if (choosesPods(entry) && (!namesPods(request) || request.kind === 'rollout'))
    field.fail(
      `cannot choose '${entry.pods}' of the Pods, since ${request.kind} of ${request.target} hits no single Pods`,
    );
  if (!usesSeed({ ...entry, request }))
    seed.noteIdle('chooses one of the Pods, or the blocks of a power cut, and this fault has neither; leave it out');
  if (request.forMs > 0 && entry.meanwhile.some(({ afterMs = 0 }) => afterMs >= request.forMs))
    meanwhile.fail(
      `would begin only when ${request.kind} has ended; lower its 'after' to less than ${request.forMs / 1000}s`,
    );
  return [{ ...entry, request }];
}

const choosesPods = ({ pods }: Pick<ApplicationFaultEntry, 'pods'>): boolean => pods !== 'all' && pods !== 'same';

export const usesSeed = (entry: ApplicationFaultEntry): boolean =>
  entry.request.kind === 'power' ||
  entry.request.aim === 'nodes' ||
  entry.request.fromPods !== undefined ||
  choosesPods(entry);

const isNodeWord = (word: string): boolean => /^(leader|follower|n[1-8])$/.test(word) || isVictimCount(word);

/** `[n1, n2]` is the same as `n1,n2`, which YAML would split within braces. */
const textOf = (field: YamlField): string =>
  field.isList
    ? field
        .items()
        .map((one) => one.text(''))
        .join()
    : field.text('');

function readPods(field: YamlField, { fallback, relatives }: { fallback: string; relatives: string[] }): string {
  const text = field.text(fallback);
  if (!/^\d/.test(text)) return field.choice(['all', 'one', 'minority', 'majority', ...relatives], fallback);
  if (!isVictimCount(text)) field.fail(`is ${field.told}; it must be ${VICTIM_COUNT_FORMS}`);
  return text;
}

function parseRequest(given: Record<string, string>, fields: Record<string, YamlField>): FaultRequest | undefined {
  try {
    return parseFaultRequest(given);
  } catch (error) {
    if (!isKontikiError(error) || !(error.cause instanceof InvalidFieldError)) throw error;
    fields[error.cause.field]!.fail(error.cause.detail);
    return undefined;
  }
}
