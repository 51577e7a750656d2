/** Reads the list `faults` of an application experiment. Pure. */
import { isFault } from '#src/base/fault.ts';
import { parsePodFaultRequest, POD_FAULT_MS_MAX, type PodFaultRequest, POD_FAULT_KINDS } from '#src/base/pod-faults.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import type { YamlField } from '../fields.ts';

export const APPLICATION_FAULT_TIMES_MAX = 200;
/** The most faults that overlap with one entry of the list, at any depth. */
const OVERLAPPING_MAX = 8;
const REQUEST_FIELDS = ['kind', 'target', 'namespace', 'for', 'by', 'from', 'direction'] as const;

export interface ApplicationFaultEntry {
  /** The fault as the user wrote it, which the cluster takes, and the same with its defaults. */
  given: Record<string, string>;
  request: PodFaultRequest;
  /**
   * With `one`, the seed chooses one of the target's Pods each time. Within another fault, `same` takes that fault's
   * Pods, and `other` one that none of the overlapping faults has hit.
   */
  pods: 'all' | 'one' | 'same' | 'other';
  times: number;
  /** The wait before it, and the number that chooses its Pod and its lost blocks. If absent, the run's seed draws them. */
  afterMs: number | undefined;
  seed: number | undefined;
  /** The faults that begin while this one is in force, and those that begin while its Pods recover from it. */
  meanwhile: ApplicationFaultEntry[];
  inRecovery: ApplicationFaultEntry[];
}

export function readFaultEntries(field: YamlField): ApplicationFaultEntry[] {
  return field.items().flatMap((item) => {
    const entries = readFault(item, undefined);
    if (withOverlappingFaults(entries).length - 1 > OVERLAPPING_MAX)
      item.fail(`has more than ${OVERLAPPING_MAX} faults in 'meanwhile' and 'inRecovery'; split it`);
    return entries;
  });
}

/** Lists each fault, followed by those that overlap with it. */
export function withOverlappingFaults<T extends { meanwhile: T[]; inRecovery: T[] }>(faults: readonly T[]): T[] {
  return faults.flatMap((fault) => [fault, ...withOverlappingFaults([...fault.meanwhile, ...fault.inRecovery])]);
}

function readFault(field: YamlField, outer: Record<string, string> | undefined): ApplicationFaultEntry[] {
  const { pods, times, after, seed, meanwhile, inRecovery, ...fields } = field.fields([
    ...POD_FAULT_KINDS,
    ...REQUEST_FIELDS,
    'pods',
    'times',
    'after',
    'seed',
    'meanwhile',
    'inRecovery',
  ]);
  const [kind, ...others] = POD_FAULT_KINDS.filter((one) => fields[one].isGiven);
  if (kind === undefined ? !fields.kind.isGiven : others.length > 0 || fields.kind.isGiven || fields.target.isGiven) {
    field.fail(`needs one fault with its target, as 'power: app=db'; there are ${POD_FAULT_KINDS.join(', ')}`);
    return [];
  }
  // Files of 0.7.0 and before have `{ kind: power, target: app=db }`, which is also the form of the cluster's route.
  const options = { ...fields, target: fields[kind ?? 'target'] };
  const relative = outer && (['same', 'other'] as const).find((word) => word === options.target.text(''));
  if (relative !== undefined && pods.isGiven) pods.refuse(`is chosen by '${relative}' already; leave it out`);
  const written = REQUEST_FIELDS.flatMap((name): [string, string][] => {
    if (name === 'kind' && kind !== undefined) return [[name, kind]];
    return options[name].isGiven && !(name === 'target' && relative) ? [[name, options[name].text('')]] : [];
  });
  const inherited = Object.entries(outer ?? {}).filter(([name]) => name === 'target' || name === 'namespace');
  const given = Object.fromEntries([
    ...written,
    ...inherited.filter(([name]) => !written.some(([own]) => own === name)),
  ]);
  if (outer !== undefined && times.isGiven)
    times.refuse('is only for the outermost fault, which repeats all within it');
  const request = parseRequest(given, options);
  const entry: Omit<ApplicationFaultEntry, 'request'> = {
    given,
    pods:
      outer === undefined
        ? pods.choice(['all', 'one'], 'all')
        : (relative ??
          pods.choice(
            ['all', 'one', 'other', ...(options.target.isGiven ? [] : (['same'] as const))],
            options.target.isGiven ? 'all' : 'same',
          )),
    times: times.number(1, { min: 1, max: APPLICATION_FAULT_TIMES_MAX, whole: true }),
    afterMs: after.isGiven ? after.duration(0, { maxMs: POD_FAULT_MS_MAX }) : undefined,
    seed: seed.isGiven ? seed.number(0, { min: 0, max: 2 ** 32, whole: true }) : undefined,
    meanwhile: meanwhile.items().flatMap((item) => readFault(item, given)),
    inRecovery: inRecovery.items().flatMap((item) => readFault(item, given)),
  };
  if (request === undefined) return [];
  if (request.kind !== 'power' && entry.pods !== 'one' && entry.pods !== 'other')
    seed.noteIdle('chooses one of the Pods, or the blocks of a power cut, and this fault has neither; leave it out');
  if (request.forMs > 0 && entry.meanwhile.some(({ afterMs = 0 }) => afterMs >= request.forMs))
    meanwhile.fail(
      `would begin only when ${request.kind} has ended; lower its 'after' to less than ${request.forMs / 1000}s`,
    );
  return [{ ...entry, request }];
}

function parseRequest(given: Record<string, string>, fields: Record<string, YamlField>): PodFaultRequest | undefined {
  try {
    return parsePodFaultRequest(given);
  } catch (error) {
    if (!isFault(error) || !(error.cause instanceof InvalidFieldError)) throw error;
    fields[error.cause.field]!.fail(error.cause.detail);
    return undefined;
  }
}
