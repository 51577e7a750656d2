/** Reads the field `load` of a measurement, with its groups of clients. */
import { parseShare } from '#src/base/fault-request.ts';
import type { YamlField } from '#src/lab/fields.ts';
import { PATIENT_CLIENT_MS } from './client-retries.ts';
import {
  asksReads,
  asksWrites,
  type ClientDemand,
  clientGroupsOf,
  type ClientLoadSpec,
  type ClientPatience,
  CLIENTS,
  type ExperimentWorld,
  hasReads,
  hasWrites,
  type LoadChange,
  writesToKeys,
} from './experiment.ts';
import type { FieldEffects } from './field-effects.ts';
import { MEASUREMENT_MS_MAX } from './read-faults.ts';
import { DELAY_MS_MAX } from './read-network.ts';
import { EXPERIMENT_RUN_REQUESTS_MAX, ratePeriodsOf } from './requests.ts';

const WAITING_CLIENTS_MAX = 1000;
const GROUPS_MAX = 32;
const RATE_BOUNDS = { min: 0, max: 100_000 };
const RETRIES_MAX = 1_000_000;
const BACKOFF_MS_MAX = 10_000;
const GROUP_NAME = /^[a-z][\w-]{0,30}$/i;
const NO_REQUESTS = "is for requests, and there are none; set 'writesPerSecond'";

/** A group takes these from `load`, unless it has its own. */
const INHERITED = ['keys', 'skew', 'think', 'via', 'timeout', 'retries', 'backoff', 'retryBudget'] as const;
const DEMAND_FIELDS = ['writesPerSecond', 'readsPerSecond', 'writers', 'readers', 'changes', ...INHERITED] as const;
type DemandFields = Record<(typeof DEMAND_FIELDS)[number], YamlField>;

interface Reading extends Pick<ExperimentWorld, 'tier' | 'durationMs'> {
  names: readonly string[];
  /** An answer to a read then takes time for its value. */
  hasBandwidth: boolean;
  effects: FieldEffects;
}

/** `groupPlaces` has the field `place` of each group that has one, by the group's end of links. */
export function readClientLoad(
  field: YamlField,
  reading: Reading,
): { load: ClientLoadSpec; groupPlaces: Map<string, YamlField> } {
  const { effects, tier } = reading;
  const keyed: { keys: YamlField; demand: ClientDemand }[] = [];
  const top = field.fields([...DEMAND_FIELDS, 'reads', 'valueBytes', 'groups']);
  const groupPlaces = new Map<string, YamlField>();
  const groups = [...top.groups.entries()].map(([name, group], at) => {
    if (!GROUP_NAME.test(name)) group.refuse('is no name of a group: a letter, and up to 30 letters, digits, - and _');
    const { place, firstKey, ...own } = group.fields([...DEMAND_FIELDS, 'place', 'firstKey']);
    for (const one of INHERITED) if (!own[one].isGiven) own[one] = top[one];
    const demand = readDemand(own, reading);
    if (
      ![own.writesPerSecond, own.readsPerSecond, own.writers, own.readers, own.changes].some(({ isGiven }) => isGiven)
    )
      group.refuse("asks for nothing; set 'writesPerSecond', 'readsPerSecond', 'writers' or 'readers'");
    keyed.push({ keys: own.keys, demand });
    const end = place.isGiven ? `c${at + 1}` : CLIENTS;
    if (place.isGiven) groupPlaces.set(end, place);
    return { name, end, ...demand, firstKey: firstKey.number(0, { min: 0, max: 1_000_000, whole: true }) };
  });
  if (groups.length > GROUPS_MAX) top.groups.fail(`has ${groups.length} groups; a load has at most ${GROUPS_MAX}`);
  if (top.think.isGiven && !top.writers.isGiven && !top.readers.isGiven && groups.length === 0)
    top.think.refuse("is the pause of 'writers' and 'readers', and there are none");
  // `lab compare` takes saved results only if their fields are in this order.
  const { writesPerSecond, readsPerSecond, ...rest } = readDemand(top, reading);
  const load: ClientLoadSpec = {
    writesPerSecond,
    readsPerSecond,
    reads: top.reads.choice(['linearizable', 'local'], 'linearizable'),
    valueBytes: top.valueBytes.number(100, { min: 0, max: 1_000_000, whole: true }),
    ...rest,
    ...(groups.length > 0 && { groups }),
  };
  for (const { keys, demand } of [...keyed, { keys: top.keys, demand: load }])
    if (tier === 'nodes' && asksWrites(demand) && !writesToKeys(load))
      effects.note(
        keys,
        asksReads(demand),
        "is only for reads on whole nodes, where each write makes a new object; set 'skew', or 'skew: 0'",
      );
    else effects.note(keys, asksWrites(demand) || asksReads(demand), NO_REQUESTS);
  effects.note(top.reads, hasReads(load), "is for reads, and there are none; set 'readsPerSecond' or 'readers'");
  effects.note(
    top.valueBytes,
    hasWrites(load) || (hasReads(load) && reading.hasBandwidth),
    "is for writes, and there are none; set 'writesPerSecond' or 'writers'",
  );
  refuseTooManyRequests(field, load, reading);
  return { load, groupPlaces };
}

function readDemand(fields: DemandFields, reading: Reading): ClientDemand {
  const { names, tier, effects } = reading;
  const count = { min: 0, max: WAITING_CLIENTS_MAX, whole: true };
  const writers = fields.writers.number(0, count);
  const readers = fields.readers.number(0, count);
  const thinkMs = fields.think.duration(1, { minMs: 0.1, maxMs: DELAY_MS_MAX });
  const rates = readRates(fields, { writesPerSecond: 0, readsPerSecond: 0 });
  const changes = fields.changes.items().map((one) => readChange(one, rates, reading));
  const patience = readPatience(fields, effects);
  const demand = {
    ...rates,
    keys: fields.keys.number(10, { min: 1, max: 1_000_000, whole: true }),
    ...(fields.skew.isGiven && { skew: fields.skew.number(0, { min: 0, max: 10 }) }),
    ...(writers + readers > 0 && { clients: { writers, readers, thinkMs } }),
    ...(fields.via.isGiven && { via: fields.via.choice([...names, 'all'], 'n1') }),
    ...(patience && { patience }),
    ...(changes.length > 0 && { changes }),
  };
  const asks = asksWrites(demand) || asksReads(demand);
  for (const one of [fields.skew, fields.timeout, fields.retries]) effects.note(one, asks, NO_REQUESTS);
  // In the tier `nodes`, it also names the member that gets the writes of the workload.
  effects.note(fields.via, tier === 'nodes' || asks, NO_REQUESTS);
  effects.note(
    fields.think,
    fields.writers.isGiven || fields.readers.isGiven,
    "is the pause of 'writers' and 'readers', and there are none",
  );
  return demand;
}

type Rates = Pick<ClientDemand, 'writesPerSecond' | 'readsPerSecond'>;

const readRates = (fields: Record<keyof Rates, YamlField>, usual: Rates): Rates => ({
  writesPerSecond: fields.writesPerSecond.number(usual.writesPerSecond, RATE_BOUNDS),
  readsPerSecond: fields.readsPerSecond.number(usual.readsPerSecond, RATE_BOUNDS),
});

function readChange(field: YamlField, usual: Rates, { durationMs, effects }: Reading): LoadChange {
  const given = field.fields(['at', 'for', 'writesPerSecond', 'readsPerSecond']);
  if (!given.writesPerSecond.isGiven && !given.readsPerSecond.isGiven)
    field.fail("changes nothing; write it as '{ at: 2s, for: 1s, writesPerSecond: 500 }'");
  const fromMs = given.at.duration(0, { maxMs: MEASUREMENT_MS_MAX });
  const forMs = given.for.duration(MEASUREMENT_MS_MAX, { minMs: 1, maxMs: MEASUREMENT_MS_MAX });
  effects.note(field, fromMs < durationMs, `never happens: a run is over after ${durationMs} ms; raise 'duration'`);
  return { fromMs, toMs: fromMs + forMs, ...readRates(given, usual) };
}

function readPatience(fields: DemandFields, effects: FieldEffects): ClientPatience | undefined {
  const retries = fields.retries.number(0, { min: 0, max: RETRIES_MAX, whole: true });
  for (const one of [fields.backoff, fields.retryBudget])
    effects.note(one, retries > 0, "is for 'retries', and there are none");
  const has = (field: YamlField): boolean => field.isMap || field.text('none') !== 'none';
  if (!has(fields.timeout) && retries === 0) return undefined;
  const times = { minMs: 1, maxMs: DELAY_MS_MAX };
  const parts = ['first', 'max', 'jitter'] as const;
  const backoff = fields.backoff.isMap
    ? fields.backoff.fields(parts)
    : { ...fields.backoff.absentFields(parts), first: fields.backoff };
  const readBackoff = (firstMs: number): NonNullable<ClientPatience['backoff']> => ({
    firstMs,
    maxMs: backoff.max.duration(Math.max(firstMs, BACKOFF_MS_MAX), { ...times, minMs: firstMs }),
    hasJitter: backoff.jitter.flag(true),
  });
  const { retryBudget: budget } = fields;
  return {
    timeoutMs: has(fields.timeout) ? fields.timeout.duration(1000, times) : PATIENT_CLIENT_MS,
    retries,
    ...(has(fields.backoff) && { backoff: readBackoff(backoff.first.duration(100, times)) }),
    ...(has(budget) && { retryBudget: parseShare(budget.text('')) ?? budget.number(0, { min: 0, max: RETRIES_MAX }) }),
  };
}

function refuseTooManyRequests(field: YamlField, load: ClientLoadSpec, { durationMs }: Reading): void {
  let timed = 0;
  let waiting = 0;
  for (const group of clientGroupsOf(load)) {
    const { clients, patience } = group;
    for (const { fromMs, toMs, writesPerSecond, readsPerSecond } of ratePeriodsOf(group)) {
      const seconds = Math.max(0, Math.min(toMs, durationMs) - fromMs) / 1000;
      timed += (writesPerSecond + readsPerSecond) * seconds * (1 + (patience?.retries ?? 0));
    }
    if (clients !== undefined)
      waiting += Math.round(((clients.writers + clients.readers) * durationMs) / clients.thinkMs);
  }
  const hasRetries = clientGroupsOf(load).some(({ patience }) => (patience?.retries ?? 0) > 0);
  const most = `a run has at most ${EXPERIMENT_RUN_REQUESTS_MAX}`;
  if (timed > EXPERIMENT_RUN_REQUESTS_MAX)
    field.fail(
      `makes ${Math.round(timed)} requests in ${durationMs} ms${hasRetries ? ', with all their retries' : ''}; ${most}`,
    );
  if (waiting > EXPERIMENT_RUN_REQUESTS_MAX)
    field.fail(`lets its clients make up to ${waiting} requests; ${most}: raise 'think', or shorten 'duration'`);
}
