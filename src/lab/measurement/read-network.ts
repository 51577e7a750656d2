/** Reads the fields `network` and `places` of an experiment's file into the delay and loss of each link. */
import { agentNameOf, delayQuantile } from './chance.ts';
import {
  CLIENTS,
  type DelayDistribution,
  type ExperimentLinkSpec,
  type ExperimentNetworkSpec,
  type ExperimentWorld,
  type NetworkBandwidthSpec,
} from './experiment.ts';
import { inferDelays } from './inferred-delays.ts';
import type { YamlField } from '#src/lab/fields.ts';
import { readBandwidth, readCardBandwidths } from './read-bandwidth.ts';
import { quantileOfSorted } from './statistics.ts';
import type { LabCapabilities } from './tiers.ts';

export const DEFAULT_NETWORK = { delayMs: 0.3, jitterMs: 0.2, loss: 0 };
export const DELAY_MS_MAX = 60_000;
const NODE_NAME = /^(n[1-9]|a[1-9]\d?)$/;

/**
 * `names` are the nodes of the run. Links between places are expanded to links between their nodes here, so that no
 * target needs to know about places. If several entries cover a link, the last one holds. `isPlayed` is false for
 * the fields at the top of a file whose variants all change some; what they lack may come with each variant.
 */
export function readNetwork(
  top: Record<'network' | 'places', YamlField>,
  {
    names,
    tier,
    subject,
    isPlayed,
    places,
    groupPlaces,
  }: {
    /** It gains the groups of clients. */
    places: Map<string, string[]>;
    groupPlaces: ReadonlyMap<string, YamlField>;
    names: readonly string[];
    tier: ExperimentWorld['tier'];
    subject: LabCapabilities;
    isPlayed: boolean;
  },
): ExperimentNetworkSpec {
  const { links, betweenPlaces, bandwidth, ...fields } = top.network.fields([
    'delay',
    'jitter',
    'loss',
    'bandwidth',
    'betweenPlaces',
    'links',
  ]);
  const common = conditionsOf(fields, DEFAULT_NETWORK, subject);
  if (tier === 'federation') refuseBetweenSites({ links, bandwidth, delay: fields.delay }, common);
  if (isPlayed) addClientGroups(places, groupPlaces);
  if (isPlayed && betweenPlaces.isGiven && places.size === 0)
    betweenPlaces.refuse("is the delay between two 'places', and there are none");
  const all = new Map<string, ExperimentLinkSpec>();
  const pairsOf = (near: string, far: string): { from: string; to: string; key: string }[] =>
    (places.get(near) ?? [near]).flatMap((from) =>
      (places.get(far) ?? [far]).flatMap((to) =>
        from === to || (!names.includes(from) && !names.includes(to)) ? [] : { from, to, key: `${from} ${to}` },
      ),
    );
  const { jitter, loss } = top.network.absentFields(['jitter', 'loss']);
  const remote = conditionsOf({ delay: betweenPlaces, jitter, loss }, common, subject);
  for (const near of places.keys())
    for (const far of places.keys())
      for (const { from, to, key } of pairsOf(near, far))
        all.set(key, { ...(near === far ? common : remote), from, to });
  /** The links whose delay the file gives. */
  const timed = new Set(betweenPlaces.isGiven ? all.keys() : []);
  const ends = [...places.keys(), ...names, CLIENTS];
  const lines = new Map<string, NetworkBandwidthSpec['lines'][number]>();
  const limit = (near: string, far: string, bytesPerSecond: number | undefined): void => {
    if (bytesPerSecond === undefined) lines.delete(`${near} ${far}`);
    else
      lines.set(`${near} ${far}`, { from: places.get(near) ?? [near], to: places.get(far) ?? [far], bytesPerSecond });
  };
  for (const field of links.items()) {
    const {
      between,
      from,
      to,
      bandwidth: rate,
      ...rest
    } = field.fields(['between', 'from', 'to', 'delay', 'jitter', 'loss', 'bandwidth']);
    const conditions = conditionsOf(rest, common, subject);
    const [a = '', b = ''] = (between.isGiven ? between.items() : [from, to]).map((one) => one.choice(ends, ''));
    if (
      a === b ||
      between.isGiven === (from.isGiven || to.isGiven) ||
      (between.isGiven && between.items().length !== 2)
    )
      field.fail("needs two members, as 'between: [n1, n2]', or 'from: n1' and 'to: n2' for one direction");
    if (rest.loss.isGiven && [a, b].includes(CLIENTS))
      rest.loss.refuse("is for nodes: a client's link only has a delay");
    if (rate.isGiven) limit(a, b, readBandwidth(rate));
    if (rate.isGiven && between.isGiven) limit(b, a, readBandwidth(rate));
    if (rate.isGiven && Object.values(rest).every(({ isGiven }) => !isGiven)) continue;
    for (const { key, ...way } of [...pairsOf(a, b), ...(between.isGiven ? pairsOf(b, a) : [])]) {
      if (rest.delay.isGiven) timed.add(key);
      // An entry that only adds loss or jitter must not bring two places together.
      all.set(key, {
        ...(rest.delay.isGiven ? conditions : conditionsOf(rest, all.get(key) ?? common, subject)),
        ...way,
      });
    }
  }
  if (isPlayed && all.values().some((link) => link.loss > 0 && !(names.includes(link.from) && names.includes(link.to))))
    top.network.noteDefault("'loss' acts only between nodes: the links of clients have a delay, and lose nothing");
  if (isPlayed && places.size > 1 && timed.size === 0)
    top.places.noteDefault(
      "the places are as near as the nodes within one; 'network.betweenPlaces' gives them a distance",
    );
  else if (isPlayed) addInferredLinks({ all, timed }, { names, places, common, links });
  const cards = readCardBandwidths(bandwidth, { names, places });
  return {
    ...common,
    ...(all.size > 0 ? { links: [...all.values()] } : {}),
    ...(Object.keys(cards).length + lines.size > 0 && { bandwidth: { cards, lines: [...lines.values()] } }),
  };
}

function addClientGroups(places: Map<string, string[]>, groupPlaces: ReadonlyMap<string, YamlField>): void {
  for (const [end, place] of groupPlaces) {
    if (places.size === 0) place.refuse("names one of the 'places', and there are none");
    else places.get(place.choice([...places.keys()], ''))?.push(end);
  }
}

function refuseBetweenSites(
  { links, bandwidth, delay }: Record<'links' | 'bandwidth' | 'delay', YamlField>,
  common: ExperimentNetworkSpec,
): void {
  if (links.isGiven) links.refuse("belongs to 'tier: consensus' or 'tier: nodes': sites have equal links");
  if (bandwidth.isGiven) bandwidth.refuse("belongs to 'tier: consensus' or 'tier: nodes'");
  if (common.delay !== undefined) delay.fail('must be a time: sites know no other delays');
}

/** Adds the links whose delay the file leaves out to `all`. Those in `timed` have theirs. */
function addInferredLinks(
  { all, timed }: { all: Map<string, ExperimentLinkSpec>; timed: ReadonlySet<string> },
  {
    names,
    places,
    common,
    links,
  }: {
    names: readonly string[];
    places: ReadonlyMap<string, string[]>;
    common: Omit<ExperimentNetworkSpec, 'links'>;
    links: YamlField;
  },
): void {
  const placeOf = (end: string): string | undefined => [...places].find(([, guests]) => guests.includes(end))?.[0];
  const isNear = (from: string, to: string): boolean => placeOf(from) === placeOf(to);
  const placed = [...places.values()].flat();
  const hasClientLinks = all.values().some(({ from, to }) => from === CLIENTS || to === CLIENTS);
  const linked = [...new Set([...names, ...placed, ...(hasClientLinks ? [CLIENTS] : [])])];
  const known = (from: string, to: string): Omit<ExperimentNetworkSpec, 'links'> | undefined => {
    if (timed.has(`${from} ${to}`)) return all.get(`${from} ${to}`);
    if (isNear(from, to) && [from, to].every((end) => names.includes(end) || placed.includes(end))) return common;
    return timed.has(`${to} ${from}`) ? all.get(`${to} ${from}`) : undefined;
  };
  for (const { from, to, ...delay } of inferDelays(linked, { nodes: names, known }))
    if (delay.delayMs === Infinity)
      links.refuse(
        `has no way from ${placeOf(from) ?? from} to ${placeOf(to) ?? to}; add a link with a 'delay', or set 'network.betweenPlaces'`,
      );
    else if (!timed.has(`${from} ${to}`) && known(from, to) !== common)
      all.set(`${from} ${to}`, { ...delay, loss: all.get(`${from} ${to}`)?.loss ?? common.loss, from, to });
}

/**
 * Reads `{ paris: n1 n2 clients, tokyo: [n3, a1] }`. A place may name nodes that the run lacks, so that one map serves
 * every number of members.
 */
export function readPlaces(field: YamlField, names: readonly string[]): Map<string, string[]> {
  const places = new Map<string, string[]>();
  const placed = new Set<string>();
  for (const [place, list] of field.entries()) {
    if (NODE_NAME.test(place) || place === CLIENTS) list.refuse('is no name of a place; write it as paris: [n1, n2]');
    const guests = list.words().map(agentNameOf);
    for (const name of guests) {
      if (!NODE_NAME.test(name) && name !== CLIENTS)
        list.fail(`has '${name}'; a place holds members (n1), agents (a1) and '${CLIENTS}'`);
      else if (placed.has(name)) list.fail(`has ${name}, which is in a place already`);
      placed.add(name);
    }
    places.set(
      place,
      guests.filter((name) => name === CLIENTS || names.includes(name)),
    );
  }
  const homeless = names.filter((name) => !placed.has(name));
  if (places.size > 0 && homeless.length > 0)
    field.refuse(`must hold every node; add ${homeless.join(', ')} to a place`);
  return places;
}

/** Returns the path of the file that a field names, and reports it if there is none. */
export function locatedFile(field: YamlField, { locate }: LabCapabilities): string | undefined {
  const path = field.text('');
  const found = path === '' ? undefined : locate(path);
  if (found === undefined) field.fail(`is '${path}', and there is no such file beside the experiment`);
  return found;
}

function conditionsOf(
  { delay, jitter, loss }: Record<'delay' | 'jitter' | 'loss', YamlField>,
  others: Omit<ExperimentNetworkSpec, 'links'>,
  subject: LabCapabilities,
): Omit<ExperimentNetworkSpec, 'links'> {
  const lost = loss.number(others.loss, { min: 0, max: 0.9 });
  if (delay.isMap) {
    if (jitter.isGiven) jitter.refuse('cannot be beside such a delay, which says how it varies');
    const distribution = readDistribution(delay, subject);
    return { delayMs: medianOf(distribution), jitterMs: 0, loss: lost, delay: distribution };
  }
  const keeps = others.delay !== undefined && !delay.isGiven && !jitter.isGiven ? { delay: others.delay } : {};
  return {
    delayMs: delay.duration(others.delayMs, { maxMs: DELAY_MS_MAX }),
    jitterMs: jitter.duration(others.jitterMs, { maxMs: DELAY_MS_MAX }),
    loss: lost,
    ...keeps,
  };
}

const medianOf = (delay: DelayDistribution): number => delayQuantile(delay, 0.5);

/**
 * Reads a delay distribution: `{ uniform: [1ms, 5ms] }`, `{ normal: [5ms, 1ms] }`, `{ longTailed: [5ms, 80ms] }`,
 * `{ exponential: 5ms }` or `{ file: delays.csv }`.
 */
export function readDistribution(field: YamlField, subject: LabCapabilities): DelayDistribution {
  const given = field.fields(['uniform', 'normal', 'longTailed', 'exponential', 'file']);
  const named = Object.entries(given).filter(([, one]) => one.isGiven);
  const [[kind, values] = ['', field]] = named;
  if (named.length !== 1)
    field.fail(
      'needs one of uniform: [least, most], normal: [mean, deviation], longTailed: [median, p99], exponential: mean, file: PATH',
    );
  if (kind === 'file') return { measured: measuredIn(values, subject) };
  if (kind === 'exponential') return { exponential: values.duration(1, { maxMs: DELAY_MS_MAX }) };
  const times = values.items().map((one) => one.duration(1, { maxMs: DELAY_MS_MAX }));
  const [first = 1, second = 2] = times;
  const isTail = kind === 'longTailed';
  if (times.length !== 2 || (kind !== 'normal' && second < first) || (isTail && !(first > 0 && second > first)))
    values.fail(`is ${values.told}; it must be two times${kind === 'normal' ? '' : ', the smaller one first'}`);
  if (isTail) return { longTailed: [first, second] };
  return kind === 'normal' ? { normal: [first, second] } : { uniform: [first, second] };
}

/** The maximum number of measured delays. Longer lists are reduced to this many quantiles. */
const MEASURED_MAX = 2000;

/** Reads a file of measured delays, with one number of milliseconds on each line. */
function measuredIn(field: YamlField, subject: LabCapabilities): number[] {
  const path = locatedFile(field, subject);
  if (path === undefined || subject.read === undefined) return [1];
  const lines = subject.read(path).split(/\r?\n/);
  const values = lines.flatMap((line, i) => {
    const value = Number(line);
    // The first line may be a heading.
    if (line.trim() === '' || (i === 0 && Number.isNaN(value))) return [];
    if (!(value >= 0 && value <= DELAY_MS_MAX))
      field.fail(`has '${line}' in line ${i + 1}; each line must be a number of ms from 0 to ${DELAY_MS_MAX}`);
    return [value];
  });
  if (values.length === 0) field.fail('is a file without numbers');
  const sorted = values.sort((a, b) => a - b);
  if (sorted.length <= MEASURED_MAX) return sorted;
  return Array.from({ length: MEASURED_MAX }, (_, i) => quantileOfSorted(sorted, (i + 0.5) / MEASURED_MAX));
}
