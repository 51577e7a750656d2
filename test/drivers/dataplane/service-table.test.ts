/** Checks that incremental updates of the Service table give the same result as building it from scratch. */
import test, { type ExecutionContext } from 'ava';
import { ServiceNftTable, type ServiceNftTableChange } from '#src/drivers/dataplane/service-table.ts';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';

const SEEDS = 30;
/** One of the four endpoint addresses belongs to another machine rather than to a Pod. */
const isPod = (ip: string): boolean => ip !== '10.1.0.3';
const STEPS = 25;

/** Generates a Service from a small set of addresses, so that Services conflict. */
function randomService(random: Prng, id: string): DataplaneServicePort {
  /** Returns distinct endpoints in random order. */
  const some = (count: number): { ip: string; port: number }[] => {
    const first = random.below(5);
    const step = 1 + random.below(4);
    return Array.from({ length: random.below(count) }, (_, i) => ({
      ip: `10.1.0.${(first + i * step) % 5}`,
      port: 8080,
    }));
  };
  const isLocal = random.chance(0.3);
  return {
    id,
    protocol: random.chance(0.8) ? 'TCP' : 'UDP',
    clusterIps: [`10.2.0.${random.below(6)}`],
    port: 80,
    ...(random.chance(0.4) ? { nodePort: 30_000 + random.below(3) } : {}),
    ...(random.chance(0.4) ? { externalIps: [`10.2.0.${random.below(6)}`, '192.0.2.1'] } : {}),
    ...(random.chance(0.2) ? { restricted: { ips: ['192.0.2.1'], ranges: ['10.0.0.0/8'] } } : {}),
    sessionAffinity: random.chance(0.3),
    endpoints: some(4),
    ...(isLocal ? { internal: { host: some(3), pods: [{ podCidr: '10.1.0.0/24', endpoints: some(3) }] } } : {}),
    ...(isLocal ? { outside: some(3) } : {}),
  };
}

class Kernel {
  readonly elements = new Set<string>();
  readonly chains = new Set<string>();

  /** Applies a change as strictly as nft does: nothing may be added twice, and only existing items may be deleted. */
  apply(change: ServiceNftTableChange): string[] {
    const wrong: string[] = [];
    const each = (all: Map<string, string[]>): string[] =>
      [...all].flatMap(([name, elements]) => elements.map((element) => `${name} ${element}`));
    for (const element of each(change.removed)) if (!this.elements.delete(element)) wrong.push(`not there: ${element}`);
    for (const chain of change.newChains) this.chains.add(chain);
    for (const element of each(change.added)) {
      if (this.elements.has(element)) wrong.push(`twice: ${element}`);
      this.elements.add(element);
    }
    for (const chain of change.unusedChains) if (!this.chains.delete(chain)) wrong.push(`no chain ${chain}`);
    return wrong;
  }
}

function elementsOf(table: ServiceNftTable): string[] {
  const texts = [...table.elements()].flatMap(([name, all]) =>
    all.flatMap((some) => some.split(',').map((element) => `${name} ${element}`)),
  );
  return texts.toSorted();
}

/** Strips the index numbers from endpoint elements, so that only the endpoints are compared. */
const unnumbered = (elements: Iterable<string>): string[] =>
  [...elements].map((element) => element.replace(/^(n?(?:ep|pick) .*)\. \d+: /, '$1: ')).toSorted();

/** Builds the table with `ServiceNftTable.steps`, which yields so that other work can run in between. */
function sliced(t: ExecutionContext, services: DataplaneServicePort[]): ServiceNftTable {
  const work = ServiceNftTable.steps(services, isPod);
  for (let steps = 0; ; steps += 1) {
    const { done, value } = work.next();
    if (!done) continue;
    t.true(steps >= services.length, 'others have a turn after each Service');
    return value;
  }
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  test(`incremental updates of the Service table equal a full rebuild, seed ${seed}`, (t) => {
    const random = createPrng(seed);
    const table = new ServiceNftTable([], isPod);
    const kernel = new Kernel();
    const services = new Map<string, DataplaneServicePort>();
    for (let step = 0; step < STEPS; step += 1) {
      const id = `s${random.below(8)}`;
      if (random.chance(0.25)) services.delete(id);
      else services.set(id, randomService(random, id));
      t.deepEqual(kernel.apply(table.update([...services.values()])), []);
    }
    t.deepEqual([...kernel.elements].toSorted(), elementsOf(table));
    const all = [...services.values()];
    for (const whole of [new ServiceNftTable(all, isPod), sliced(t, all)]) {
      const texts = elementsOf(whole);
      t.deepEqual(unnumbered(kernel.elements), unnumbered(texts));
      t.deepEqual([...kernel.chains].toSorted(), whole.chains());
      t.deepEqual(elementsOf(whole), texts, 'who asks again hears the same');
      t.deepEqual(whole.update(all), { removed: new Map(), added: new Map(), newChains: [], unusedChains: [] });
    }
  });
}

for (const sessionAffinity of [false, true])
  test(`adding or removing one of many endpoints changes few table elements, ${sessionAffinity ? 'with' : 'without'} affinity`, (t) => {
    const service = (...without: number[]): DataplaneServicePort => ({
      id: 's',
      protocol: 'TCP',
      clusterIps: ['10.2.0.1'],
      port: 80,
      sessionAffinity,
      endpoints: Array.from({ length: 200 }, (_, i) => ({ ip: `10.1.0.${i}`, port: 1 })).filter(
        (_, i) => !without.includes(i),
      ),
    });
    const table = new ServiceNftTable([service(7)]);
    for (const next of [service(), service(9), service(3, 9), service(9)]) {
      const { added, removed } = table.update([next]);
      const changed = [...added.values(), ...removed.values()].flat().length;
      t.true(changed <= 10, `${changed} elements for one Pod`);
    }
  });

test("another Service's external IP never overrides a ClusterIP", (t) => {
  const service = (id: string, clusterIp: string, externalIps: string[]): DataplaneServicePort => ({
    id,
    protocol: 'TCP',
    clusterIps: [clusterIp],
    port: 80,
    externalIps,
    sessionAffinity: false,
    endpoints: [{ ip: `10.1.0.${id}`, port: 1 }],
  });
  const table = new ServiceNftTable([service('1', '10.2.0.1', ['10.2.0.2']), service('2', '10.2.0.2', [])]);
  const [led] = (table.elements().get('ep') ?? [])
    .flatMap((some) => some.split(','))
    .filter((element) => element.startsWith('10.2.0.2. '));
  t.is(led, '10.2.0.2. 6. 80. 0: 10.1.0.2. 1');
});
