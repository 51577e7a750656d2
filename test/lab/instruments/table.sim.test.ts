/** The table of instruments (table.ts): that it is complete, every refusal, and the columns whose runs are quick. */
import test from 'ava';
import { requireLocalTargetSupport } from '#src/lab/real/nodes/local.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { STORY_CHECK_FIELDS } from '#src/lab/measurement/tiers.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import { EXPERIMENT_FAULTS } from '#src/lab/measurement/experiment.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { describeTargetLimits } from '#src/lab/measurement/target-limits.ts';
import { reportPageOf } from '../reports.ts';
import { assertActs, assertMeasures, type Column, COLUMNS, experimentOf, refusalOf, ROWS } from './table.ts';

/** Returns the names that the reader knows in this place, from its message about one that it does not know. */
function knownIn(file: Record<string, unknown>): string[] {
  try {
    experimentOf(file);
  } catch (error) {
    return /known are (.*)/.exec((error as Error).message)![1]!.split(', ');
  }
  throw new Error(`${JSON.stringify(file)} was accepted`);
}

const TWO = [{ name: 'a' }, { name: 'b', members: 2 }];
const expecting = (fields: object) => ({
  variants: TWO,
  seeds: 2,
  expect: { measure: 'messages', below: 1e9, variant: 'a', ...fields },
});
/** The fields that say what is run and reported, the same on every tier: a control, and a trial that must differ from it. */
const FRAMES: Record<string, [control: Record<string, unknown>, trial: Record<string, unknown>]> = {
  name: [{}, { name: 'other' }],
  question: [{}, { question: 'Why?' }],
  vary: [{}, { vary: { members: [1, 2] } }],
  measures: [{}, { measures: ['messages'] }],
  accept: [expecting({ below: 0 }), { accept: ['expected *'] }],
  'seeds.first': [{}, { seeds: { first: 2 } }],
  'seeds.count': [{}, { seeds: { count: 2 } }],
  ...Object.fromEntries([
    ...Object.entries({ tier: 'nodes', profile: 'calm', seeds: 2, first: 2, members: 'drawn' }).map(([name, value]) => [
      `safety.${name}`,
      [{ safety: { seeds: 1 } }, { safety: { [name]: value } }],
    ]),
    ...Object.entries({
      measure: 'elections',
      of: 'max',
      variant: 'b',
      below: 0,
      above: 1e9,
      lessThan: 'b',
      moreThan: 'b',
    }).map(([name, value]) => [`expect.${name}`, [expecting({}), expecting({ [name]: value })]]),
  ]),
};

/** Returns the page of a file, and the runs under random faults that it asks for, which take too long to be played here. */
async function reportOf(...files: Record<string, unknown>[]): Promise<string> {
  const experiment = experimentOf({ duration: '200ms', seeds: { count: 1 } }, ...files);
  const campaign = new ExperimentCampaign(experiment);
  const hunts = [];
  const outcomes = [];
  for (let run = campaign.next(); run !== undefined; run = campaign.next())
    if (run.hunt === undefined) outcomes.push(await new ExperimentRunner().play(run));
    else hunts.push(run);
  return JSON.stringify(hunts) + reportPageOf({ experiment, outcomes, version: '', tookMs: 0, cases: {} });
}

for (const [name, [control, trial]] of Object.entries(FRAMES))
  test.serial(`${name} changes the runs or the report`, async (t) => {
    t.true((await reportOf(control)) !== (await reportOf(control, trial)));
  });

for (const [option, value] of Object.entries({ for: '300ms', by: '30ms', loss: 0.1, whom: 'n2' }))
  for (const row of ROWS.filter(({ name }) => (EXPERIMENT_FAULTS as readonly string[]).includes(name)))
    test.serial(`'${option}' of ${row.name} acts or is named`, async (t) => {
      const [entry] = row.set['faults'] as [object];
      const trial = { name: option, acts: row.acts, given: row.set, set: { faults: [{ ...entry, [option]: value }] } };
      const refusal = refusalOf('consensus', trial);
      if (refusal !== '') t.regex(refusal, new RegExp(`faults\\[0\\].${option} is (not|only) for`));
      else if (row.name === 'clock-jump') await assertActs(t, 'consensus', { ...row, given: trial.set });
      else await assertActs(t, 'consensus', trial);
    });

test('the table has a row for every field, fault and setting', (t) => {
  const parted = ['network', 'disk', 'work', 'load', 'pods', 'workload'];
  // These hold other rows, or have theirs in FRAMES. Data files and images have tests of their own.
  const frames = ['tier', 'faults', 'settings', 'safety', 'seeds', 'expect', 'variants'];
  // test/lab/measured-story.sim.test.ts plays the checks of a story.
  frames.push(...STORY_CHECK_FIELDS);
  const top = knownIn({ unknown: 1 });
  const partsOf = (
    name: string,
    file: Record<string, unknown> = { [name]: { unknown: 1 } },
    others: readonly string[] = [],
  ): string[] => knownIn(file).flatMap((part) => (others.includes(part) ? [] : `${name}.${part}`));
  const names = [
    ...top.filter((name) => !frames.includes(name) && !parted.includes(name)),
    ...parted.flatMap((name) =>
      knownIn({ tier: name === 'workload' ? 'scheduler' : 'nodes', [name]: { unknown: 1 } }).map(
        (part) => `${name}.${part}`,
      ),
    ),
    ...knownIn({ settings: { unknown: 1 } }),
    ...EXPERIMENT_FAULTS,
    ...partsOf('faults', undefined, EXPERIMENT_FAULTS),
    ...partsOf('variants', undefined, [...top, 'mutations']),
    ...['safety', 'seeds', 'expect'].flatMap((name) => partsOf(name)),
    ...['links', 'delay'].flatMap((name) => partsOf(`network.${name}`, { network: { [name]: { unknown: 1 } } })),
  ];
  t.deepEqual(
    names.filter((name) => !ROWS.some((row) => row.name === name) && !(name in FRAMES)),
    ['workload.pods', 'workload.nodes', 'imageMegabytes', 'network.delay.file'],
  );
});

for (const column of Object.keys(COLUMNS) as Column[])
  test(`${column}: whatever does not act is refused or named`, (t) => {
    const silent = ROWS.filter((row) => {
      const [field = ''] = Object.keys(row.set);
      const names = [
        row.name.split('.')[0]!,
        ...(field === 'faults' && column === 'scheduler' ? [field] : []),
        ...(row.name.includes('Places') ? [field] : []),
      ];
      return !row.acts.includes(column) && !names.some((name) => refusalOf(column, row).includes(name));
    });
    t.deepEqual(
      silent.map(({ name }) => name),
      [],
    );
  });

test('real nodes refuse what only the simulator has, and name it', (t) => {
  const refused = ROWS.filter(({ acts }) => acts.includes('nodes') || acts.includes('consensus')).flatMap(
    ({ name, set, given, acts }) => {
      const experiment = experimentOf(COLUMNS[acts.includes('nodes') ? 'nodes' : 'consensus'], given, set);
      try {
        requireLocalTargetSupport(experiment);
        return [];
      } catch (error) {
        t.regex(
          (error as Error).message,
          new RegExp(
            name === 'mutations' ? 'plants no mistakes' : name === 'actorLeaseMs' ? 'actorsOn' : name.split('.')[0]!,
          ),
        );
        return name;
      }
    },
  );
  t.deepEqual(refused, [
    ...['agents', 'agentsVia', 'network.bandwidth', 'disk.bandwidth', 'work.order', 'work.queue'],
    ...['nodes', 'core', 'policy', 'lifecycle', 'without', 'mutations'],
    ...['clock-jump', 'transfer', 'remove', 'last-heartbeat'],
    ...['network.links.bandwidth', 'reads', 'actorsOn', 'actorLeaseMs', 'cacheLagMs', 'controllerQps'],
  ]);
});

test('real nodes name the fields that they have no use for', (t) => {
  const experiment = experimentOf({ work: { message: '1ms' }, safety: { seeds: 1 } });
  requireLocalTargetSupport(experiment);
  const origin = { target: 'local' } as NonNullable<ExperimentResults['origin']>;
  const notes = describeTargetLimits({ experiment, outcomes: [], origin, version: '', tookMs: 0, cases: {} });
  t.regex(notes.join('\n'), /^'work' has no effect.*\n'safety' has no effect/);
});

for (const column of ['consensus', 'core', 'scheduler'] as const)
  for (const row of ROWS.filter(({ acts }) => acts.includes(column)))
    test.serial(`${column}: ${row.name} acts`, (t) => assertActs(t, column, row));

for (const column of ['consensus', 'core', 'nodes', 'nodesWithCore', 'scheduler'] as const)
  test.serial(`${column}: each measure has a value, or the report says what it needs`, (t) =>
    assertMeasures(t, column),
  );
