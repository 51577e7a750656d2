/** The simulated world `visits`: the search finds the faults of earlier releases, and none in today's code. */
import test from 'ava';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { SIM_SEARCH_WORLDS } from '#src/lab/real/simulation/worlds.ts';
import { describeSimCase } from '#src/search/finding.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import { VISIT_RULES } from '#src/search/worlds/visits/checks.ts';
import type { PlantedVisitsBugName } from '#src/search/worlds/visits/planted-bugs.ts';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';

const load = (mutation?: string) => SIM_SEARCH_WORLDS['visits']!.load({ mutation });

async function search(setups: number, mutation?: string, seed = 1) {
  const options = { seed, seconds: Infinity, usedSeconds: usedCpuSeconds, setups };
  return (await searchSimWorldsByCoverage([await load(mutation)], options)).finding;
}

test.serial('a short search violates no guarantee', async (t) => {
  t.timeout(1_800_000);
  const finding = await (isLong ? search(500, undefined, suiteSeed) : search(8));
  t.is(finding && (await describeSimCase(await load(), finding)).lines.join('\n'), undefined);
});

for (const [mutation, rule] of [
  ['sites-judged-by-strangers', VISIT_RULES.told],
  ['visit-overrules-visitors', VISIT_RULES.told],
  ['no-usual-answer', VISIT_RULES.told],
  ['election-restarts-delay', VISIT_RULES.told],
  ['engine-error-is-sent', VISIT_RULES.secret],
] satisfies [PlantedVisitsBugName, string][])
  test.serial(`the search finds the planted bug ${mutation}`, async (t) => {
    t.timeout(600_000);
    t.is((await search(40, mutation))?.broken.rule, rule);
  });

/** The seed with which a slow rollout takes 400 s. */
const SLOWEST_START = 1;
const SITE = { replicas: 1, isRecreated: false, hasVisitors: true, isGuarded: false };

/** Each is what a team met with release 0.6.0. */
for (const [title, mutation, site, steps, rule] of [
  ['a site hangs', 'sites-judged-by-strangers', SITE, 'hang wait wait wait', VISIT_RULES.told],
  [
    'a restart mends nothing',
    'sites-judged-by-strangers',
    SITE,
    'err wait wait come-and-go roll-out wait wait',
    VISIT_RULES.allClear,
  ],
  [
    'a crawler finds one broken page',
    'sites-judged-by-strangers',
    { ...SITE, hasVisitors: false },
    'crawl wait wait',
    VISIT_RULES.quiet,
  ],
  [
    'elections go on',
    'election-restarts-delay',
    { ...SITE, isGuarded: true },
    'keep-electing err wait wait wait',
    VISIT_RULES.told,
  ],
] as const)
  test.serial(`${title}: only the planted bug breaks "${rule}"`, async (t) => {
    const story = {
      world: 'visits',
      setup: { seed: 1, weights: {}, sites: [site] },
      steps: [...steps.split(' '), 'heal'].map((kind) => ({ do: kind, seed: 1 })),
    };
    t.is((await describeSimCase(await load(mutation), story)).broken?.rule, rule);
    const { lines, broken } = await describeSimCase(await load(), story);
    t.is(broken, undefined, lines.join('\n'));
  });

test.serial('a private site whose only Pod takes long to start is told, although no visit sees that', async (t) => {
  const story = {
    world: 'visits',
    setup: { seed: 1, weights: {}, sites: [{ ...SITE, isRecreated: true, isGuarded: true }] },
    steps: ['roll-out-slowly', 'wait', 'wait', 'heal'].map((kind) => ({ do: kind, seed: SLOWEST_START })),
  };
  const { lines, broken } = await describeSimCase(await load(), story);
  t.is(broken, undefined, lines.join('\n'));
  t.regex(lines.join('\n'), /starts in 400 s.*PROBLEM site-1.example is down/s);
});

test.serial('the time without a Pod counts for an outage that only visitors show after the slow start', async (t) => {
  const steps = 'hang roll-out hang hang hang roll-out-slowly hang hang hang roll-out-slowly wait wait heal';
  const { lines, broken } = await describeSimCase(await load(), {
    world: 'visits',
    setup: { seed: 1, weights: {}, sites: [{ ...SITE, isRecreated: true, shape: 'socket server' }] },
    steps: steps.split(' ').map((kind) => ({ do: kind, seed: 4 })),
  });
  t.is(broken, undefined, lines.join('\n'));
  t.regex(lines.join('\n'), /starts in 150 s.*PROBLEM site-1.example is down/s);
});

test.serial(
  'visits end an outage that they have seen, also if visitors were the first to try its new Pod',
  async (t) => {
    // The search found this timing.
    const steps = `hang:318433771 wait:3407970682 roll-out-broken:34264565 wait:3006660497 wait:605576671 elect:3369879467
    wait:2261391634 hang:3030614274 hang:2382487315 wait:2322639684 wait:1678034010
    roll-out-slowly:2630716030 come-and-go:3055194270 wait:62116651 crawl:582420747 wait:1232249979
    roll-out:3810881566 wait:1045616563 come-and-go:1274703972 heal:184576799`;
    const { lines, broken } = await describeSimCase(await load(), {
      world: 'visits',
      setup: { seed: 1, weights: {}, sites: [SITE, { ...SITE, replicas: 3, isRecreated: true }] },
      steps: steps.split(/\s+/).map((step) => ({ do: step.split(':')[0], seed: Number(step.split(':')[1]) })),
    });
    t.is(broken, undefined, lines.join('\n'));
  },
);

/** Each is what a team met with release 0.7.0. */
for (const [title, site, steps, told] of [
  ['an API fails every request', { shape: 'api' }, 'err wait wait wait', /PROBLEM \S+ is down/],
  ['an API hangs', { shape: 'api' }, 'hang wait wait wait', /PROBLEM \S+ is down .*Does not answer/],
  ['the pages behind a sign-on fail', { shape: 'single sign-on' }, 'err wait wait wait', /PROBLEM \S+ is down/],
  ['only the home page works', { shape: 'cached home page' }, 'err wait wait come-and-go wait wait', /partly down/],
  ['errors turn into 404', { hasVisitors: false }, 'err wait wait refuse restart-server wait wait', /is down/],
  [
    'the home page outlives the data',
    { shape: 'cached home page' },
    'wait wait refuse wait wait wait',
    /partly down.*404/,
  ],
  ['a page never ends', { hasVisitors: false }, 'stall wait wait wait', /is down .*Does not answer/],
  ['one Pod of three errs', { replicas: 3 }, 'spoil-pod wait wait wait', /partly down/],
  ['one Pod of three errs at night', { replicas: 3, hasVisitors: false }, 'spoil-pod wait wait wait', /partly down/],
  ['first one Pod errs, and then all', { replicas: 3 }, 'spoil-pod wait wait err wait wait', /partly down.*is down/s],
  ['a server fails only its visits', { shape: 'socket server' }, 'wait wait wait', /^(?!.*PROBLEM)/s],
] as const)
  test.serial(`the team learns the truth when ${title}`, async (t) => {
    const { lines, broken } = await describeSimCase(await load(), {
      world: 'visits',
      setup: { seed: 1, weights: {}, sites: [{ ...SITE, ...site }] },
      steps: [...steps.split(' '), 'heal'].map((kind) => ({ do: kind, seed: 1 })),
    });
    t.is(broken?.rule, undefined, lines.join('\n'));
    t.regex(lines.join('\n'), told);
  });
