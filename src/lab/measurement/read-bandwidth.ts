/** Reads the bandwidths of a measurement's network cards, links and disks. */
import type { YamlField } from '#src/lab/fields.ts';
import { agentNameOf } from './chance.ts';

const UNLIMITED = 'none';
const BYTES_PER_SECOND_MIN = 1000;
const BYTES_PER_SECOND_MAX = 1e12;
/** Among the cards of single machines, this name stands for all that are not named. */
const OTHERS = 'others';

/** Returns the bytes a second of `100Mbit` or `50MB/s`. */
export function parseBandwidth(text: string): number | undefined {
  const [, number, prefix = '', binary, unit] = /^(\d*\.?\d+) ?([kKmMgG])(i?)(bit|B)(?:\/s)?$/.exec(text) ?? [];
  const bytes = Number(number) * (binary ? 1024 : 1000) ** ('kmg'.indexOf(prefix.toLowerCase()) + 1);
  const rate = unit === 'bit' ? bytes / 8 : bytes;
  return rate >= BYTES_PER_SECOND_MIN && rate <= BYTES_PER_SECOND_MAX ? rate : undefined;
}

/** Returns undefined for `none`. */
export function readBandwidth(field: YamlField): number | undefined {
  const text = field.text(UNLIMITED);
  const rate = parseBandwidth(text);
  if (rate !== undefined || text === UNLIMITED) return rate;
  // Papers mean bits by it, and tc and Kontiki's faults mean bytes.
  const hint = /bps$/i.test(text) ? ', since bps can mean both' : '';
  field.fail(
    `is ${field.told}; it must be '${UNLIMITED}', or from 8kbit to 1000GB a second, as 100Mbit or 50MB${hint}`,
  );
  return undefined;
}

/** Reads one bandwidth for all machines, or `{ n3: 1Mbit, edge: 10Mbit, others: 1Gbit }`. Returns it by machine. */
export function readCardBandwidths(
  field: YamlField,
  { names, places }: { names: readonly string[]; places: ReadonlyMap<string, readonly string[]> },
): Record<string, number> {
  const given = field.isMap ? [...field.entries()] : [[OTHERS, field] as const];
  const rates = new Map<string, number | undefined>();
  // A machine's own entry holds over that of its place, and that over the rest.
  const rankOf = (name: string): number => (name === OTHERS ? 0 : places.has(name) ? 1 : 2);
  for (const [name, one] of given.toSorted(([a], [b]) => rankOf(a) - rankOf(b))) {
    const machines = name === OTHERS ? names : (places.get(name) ?? [agentNameOf(name)]);
    if (rankOf(name) === 2 && !names.includes(machines[0]!))
      one.refuse(`is no machine or place; there are ${[...names, ...places.keys(), OTHERS].join(', ')}`);
    for (const machine of machines) if (names.includes(machine)) rates.set(machine, readBandwidth(one));
  }
  return Object.fromEntries([...rates].flatMap(([name, rate]) => (rate === undefined ? [] : [[name, rate]])));
}
