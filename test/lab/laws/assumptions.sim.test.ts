/** What the instruments take from the file and the core, where they could have assumed it. */
import test from 'ava';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import { legendOf } from '#src/lab/measurement/measures.ts';
import { meanIntervalOfMeasure } from '#src/lab/measurement/results.ts';
import { experimentWarnings } from '#src/lab/measurement/text.ts';
import { playTrial, readTrial } from '../play.ts';
import { generateTimedFaults } from '#src/lab/measurement/chance.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';

const CORES = '../../test/lab/laws/cores.ts';

const playSafetyRun = (text: string) => new ExperimentRunner().play(new ExperimentCampaign(readTrial(text)).next()!);

async function warningsOf(text: string): Promise<string> {
  const outcomes = await playTrial(text);
  return experimentWarnings({ experiment: readTrial(text), outcomes, version: '', tookMs: 0, cases: {} }).join('\n');
}

test.serial("safety runs have the file's members, unless it lets the seed draw them", async (t) => {
  const file = `members: 9\ncore: ${CORES}#wrongFromEight`;
  t.like(await playSafetyRun(file), { ending: 'unsafe' });
  t.like(await playSafetyRun(`${file}\nsafety: { members: drawn }`), { ending: 'measured' });
  t.is(readTrial('seeds: 0\nsafety: { seeds: 1 }').safety.hasOwnMembers, undefined);
});

test.serial('a core must make progress with the quorums that it names, and is told to name them', async (t) => {
  t.like(await playSafetyRun('safety: { members: drawn, first: 4 }\ncore: ./cores/flexible-paxos.ts'), {
    ending: 'measured',
  });
  t.regex(
    (await playSafetyRun(`safety: { members: drawn, first: 4 }\ncore: ${CORES}#unnamed`)).why.join(),
    /name its 'quorums'/,
  );
  t.regex((await playSafetyRun(`members: 5\ncore: ${CORES}#withStranger`)).why.join(), /n8.* as quorums/);
});

test.serial('a leader that decides without the quorum that it is judged by has no failovers', async (t) => {
  const file =
    'members: 5\nleader: n1\nload: { writesPerSecond: 20, via: n1 }\nduration: 1s\nfaults: [{ at: 100ms, split: [n1 n2, n3 n4 n5] }]';
  const expecting = `${file}\ncore: ${CORES}#unnamed\nexpect: [{ measure: failovers, below: 1 }]`;
  const results = {
    experiment: readTrial(expecting),
    outcomes: await playTrial(expecting),
    version: '',
    tookMs: 0,
    cases: {},
  };
  t.regex(
    formatVerdict(judgeMeasurement(results)).join('\n'),
    /^\? .*not judged[^]*^! .*failovers is absent.*name its 'quorums'/m,
  );
  t.regex(await warningsOf(`${file}\ncore: ${CORES}#unnamed`), /went on deciding/);
  for (const core of [`${CORES}#asSets`, './cores/paxos.ts'])
    t.notRegex(await warningsOf(`${file}\ncore: ${core}`), /went on deciding/);
});

test.serial('a crashed leader does not wait for a successor that the others cannot elect', async (t) => {
  const [outcome] = await playTrial(`
members: 5
leader: n1
core: ./cores/flexible-paxos.ts
duration: 4s
faults: [{ kill: n5, for: 4s }, { at: 100ms, kill: leader }]`);
  t.true(outcome!.values['leaderlessMs']! < 2000);
});

test.serial('lines say when agents and actors have left their member, and why a start has no time', async (t) => {
  const warnings = await warningsOf(`
tier: nodes
leader: n1
agents: 1
agentsVia: { a1: n2 }
settings: { actorsOn: n2, actorLeaseMs: 1000 }
pods: { replicas: 1, starts: 1, cpu: 5000 }
faults: [{ at: 1s, kill: n2, for: 9s }]
measures: [podStartMs]
duration: 3s`);
  t.regex(warnings, /an agent was with another server.* after 1\d{3} ms/);
  t.regex(warnings, /not where 'actorsOn' says.* after [12]\d{3} ms/);
  t.regex(warnings, /podStartMs is absent: in 1 of 1 runs the Deployment had not all its Pods/);
});

test('a link that only adds loss keeps the distance', (t) => {
  const file = `
tier: nodes
pods: { starts: 1 }
places: { here: n1, there: n2 n3 }
network: { betweenPlaces: 20ms, links: [{ between: [here, there], loss: 0.1 }] }`;
  t.like(readTrial(file).world.network.links![0], { from: 'n1', to: 'n2', delayMs: 20, loss: 0.1 });
});

test.serial('the interval of a time does not go below 0, and a legend is in words', async (t) => {
  const [outcome] = await playTrial('duration: 1ms');
  const runs = [370, 550].map((ms) => ({ ...outcome!, samples: { writeMs: [ms] } }));
  t.like(meanIntervalOfMeasure(runs, 'writeMs'), { low: 0, mean: 460 });
  const { variants } = readTrial('vary: { network.delay: [2ms], electionMs: [100], members: { small: 3 } }');
  t.is(legendOf(variants[0]!), 'delay 2 ms, election 100 ms, small');
});

test('a bridge divides the members by their places, whatever their names and the number of agents', (t) => {
  for (const [near, far] of [
    ['n1 n2 a1', 'n4 n5 a2 a3'],
    ['n1 n5 a3', 'n2 n4 a1 a2'],
  ] as const) {
    const { world } =
      readTrial(`tier: nodes\nmembers: 5\nagents: 3\nleader: n1\nplaces: { near: n3 ${near}, far: ${far} }
network: { betweenPlaces: 9ms }\nfaults: [{ at: 1s, bridge: n3 }]`);
    t.deepEqual(
      generateTimedFaults(world, 1)
        .map(({ victims }) => victims.toSorted().join())
        .sort(),
      near
        .split(' ')
        .flatMap((a) => far.split(' ').map((b) => [a, b].sort().join()))
        .sort(),
    );
  }
});

for (const kind of ['kill', 'pause', 'isolate'])
  test.serial(`nobody leads a quorum while '${kind}' hits both followers`, async (t) => {
    const faults = ['n2', 'n3'].map((name) => `{ at: 100ms, ${kind}: ${name}, for: 300ms }`);
    const [outcome] = await playTrial(`leader: n1\nduration: 1s\nfaults: [${faults.join()}]`);
    t.true(outcome!.values['leaderlessMs']! >= 299);
  });

const LIMITED: [what: string, file: string, value: string, control: string, warning: RegExp][] = [
  [
    'an unanswered read',
    'duration: 12s\nload: { readers: 1, think: 1s }\nfaults: [{ at: 100ms, split: [n1, n2, n3], for: $ }]',
    '12s',
    '1s',
    /reads that were refused or had no answer/,
  ],
  [
    'loss on the link of clients',
    'duration: 1ms\nplaces: { a: n1 n2 n3, b: clients }\nnetwork: { links: [{ between: [a, b], delay: 1ms, loss: $ }] }',
    '0.3',
    '0',
    /lose nothing/,
  ],
  [
    'a failover that never ends',
    'duration: 1s\nmeasures: [failoverMs]\nfaults: [{ at: 100ms, split: [n1, n2, n3], for: $ }]',
    '1h',
    '2s',
    /failoverMs is absent: in 1 of 1 runs nobody led/,
  ],
];
for (const [what, file, value, control, warning] of LIMITED)
  test.serial(`${what} gets a warning`, async (t) => {
    t.regex(await warningsOf(file.replace('$', value)), warning);
    t.notRegex(await warningsOf(file.replace('$', control)), warning);
  });
