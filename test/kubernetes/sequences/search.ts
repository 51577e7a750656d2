/**
 * Runs generated sequences of writes against a real Kubernetes and Kontiki, and prints the shortest form of each
 * sequence that differs.
 * Read next: ../README.md, sequence.ts, subjects.ts.
 */
import { parseArgs } from 'node:util';
import { createPrng } from '#src/sim/random.ts';
import { bothServers, finder } from '../findings.ts';
import { get, post } from '../requests/case.ts';
import { DEFINITIONS } from '../requests/objects.ts';
import { playUntil } from '../requests/play.ts';
import { send } from '../requests/server.ts';
import { generate, shrink, stepOf, type Write } from './sequence.ts';
import { pick, type Dice } from './shapes.ts';
import { BUILT_IN, customKind, type Subject } from './subjects.ts';

/** The number of seeds that share one generated CRD, which is slow to set up. */
const SEEDS_PER_DEFINITION = 50;
/** The number of sequences that run concurrently. */
const LANES = 5;
const SAMPLE_SEEDS = 40;

const { values: options } = parseArgs({
  options: {
    sample: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    seed: { type: 'string', default: '0' },
    seeds: { type: 'string' },
    minutes: { type: 'string', default: '2' },
  },
});

const servers = bothServers();
const namespace = `seq-${Date.now().toString(36)}`;
const find = finder(new URL('accepted.json', import.meta.url), namespace);
const onBoth = (step: Parameters<typeof playUntil>[1]) =>
  Promise.all(servers.map((to) => playUntil(to, step, { namespace, answers: [] })));
let objects = 0;
let requests = 0;

function diceOf(seed: number): Dice {
  const prng = createPrng(seed);
  return (limit) => prng.below(limit);
}

/** Runs the sequence on a new object and returns the first step whose responses differ. */
async function firstDifference(
  subject: Subject,
  writes: Write[],
): Promise<{ at: number; found: string[] } | undefined> {
  const name = `thing-${++objects}`;
  try {
    for (const [at, write] of writes.entries()) {
      requests += 1;
      const answers = await onBoth(stepOf(subject, name, write));
      let isApart = new Set(answers.map(({ status }) => status < 400)).size > 1;
      const found = find(
        `${subject.definition ? 'custom' : subject.kind} ${write.verb}`,
        answers,
        () => (isApart = true),
      );
      if (found.length > 0) return { at, found };
      // After an accepted difference the two objects have diverged, so all later responses would differ too.
      if (isApart) return undefined;
    }
    return undefined;
  } finally {
    await onBoth(stepOf(subject, name, { verb: 'delete', manager: '', body: {} }));
  }
}

let custom: Subject | undefined;

async function dropDefinition(): Promise<void> {
  const path = `${DEFINITIONS}/boats.${custom?.apiVersion.replace('/v1', '')}`;
  if (custom !== undefined) await Promise.all(servers.map((to) => send(to, { method: 'DELETE', path })));
}

async function customFor(seed: number): Promise<Subject> {
  const number = Math.floor(seed / SEEDS_PER_DEFINITION);
  const subject = customKind(diceOf(number), `d${number}.${namespace}.example`);
  if (subject.apiVersion === custom?.apiVersion) return custom;
  await dropDefinition();
  const answers = await onBoth(post(DEFINITIONS, subject.definition));
  const refusal = answers.find(({ status }) => status !== 201);
  if (refusal !== undefined) throw new Error(`the definition of seed ${seed} was refused: ${refusal.body.message}`);
  await onBoth(get(`/apis/${subject.apiVersion}/namespaces/$ns/boats`, { until: '^200' }));
  return (custom = subject);
}

/** Differences with the same signature are shrunk and printed once. */
const signatureOf = ({ kind }: Subject, [first = '']: string[]) =>
  `${kind} ${first.startsWith('status') ? first.slice(0, 90) : first.split('\n')[0]?.replace(/fieldsV1.*/, '')}`;
const printed = new Set<string>();

async function playSeed(seed: number): Promise<boolean> {
  const dice = diceOf(seed);
  const isCustom = dice(3) === 0;
  if (isCustom && !'Boat'.includes(options.only)) return true;
  const subject = isCustom ? await customFor(seed) : pick(dice, BUILT_IN);
  if (!subject.kind.includes(options.only)) return true;
  const writes = generate(dice, subject);
  let first = await firstDifference(subject, writes);
  // A request can time out on a busy machine, so a missing response is reported as a difference only if it happens
  // twice.
  if (first?.found.some((text) => text.includes(' no answer: ')) === true) {
    console.log(`seed ${seed}: a request got no answer; the sequence is played again`);
    first = await firstDifference(subject, writes);
  }
  if (first === undefined) return true;
  const signature = signatureOf(subject, first.found);
  if (printed.has(signature)) return false;
  printed.add(signature);
  let { found } = first;
  const smallest = await shrink(writes.slice(0, first.at + 1), async (fewer) => {
    const again = await firstDifference(subject, fewer);
    if (again === undefined || signatureOf(subject, again.found) !== signature) return false;
    ({ found } = again);
    return true;
  });
  console.log(`seed ${seed}: ${subject.kind}`);
  for (const { verb, manager, body } of smallest) console.log(`  ${verb} by ${manager} ${JSON.stringify(body)}`);
  for (const text of found.slice(0, 4)) console.log(`  ${text}`);
  if (subject.definition !== undefined) console.log(`  definition ${JSON.stringify(subject.definition['spec'])}`);
  return false;
}

await onBoth(post('/api/v1/namespaces', { metadata: { name: namespace } }));
const firstSeed = Number(options.seed);
const seeds = Number(options.seeds ?? (options.sample ? SAMPLE_SEEDS : Infinity));
const endMs = seeds === Infinity ? Date.now() + Number(options.minutes) * 60_000 : Infinity;
let seed = firstSeed;
let different = 0;
while (seed < firstSeed + seeds && Date.now() < endMs) {
  const end = Math.min(firstSeed + seeds, seed - (seed % SEEDS_PER_DEFINITION) + SEEDS_PER_DEFINITION);
  await customFor(seed);
  const lane = async () => {
    while (seed < end) if (!(await playSeed(seed++))) different += 1;
  };
  await Promise.all(Array.from({ length: LANES }, lane));
}
await dropDefinition();
for (const { agent } of servers) agent.destroy();
const minutes = (performance.now() / 60_000).toFixed(1);
console.log(
  `seeds ${firstSeed} to ${seed - 1}: ${objects} sequences with ${requests} writes in ${minutes} minutes, ${different} differ`,
);
process.exitCode = Number(different > 0);
