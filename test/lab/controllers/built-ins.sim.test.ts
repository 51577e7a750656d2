/**
 * Tests of the built-in controllers, the restore and federation placement under the lab's injected faults. `test:all`
 * runs a few injection points. `test:long` runs a sample of each scenario, chosen by the day's seed. KONTIKI_PLACES
 * sets the sample size; `all` takes over an hour.
 */
import test, { type ExecutionContext } from 'ava';
import type { ControllerVerdict } from '#src/lab/controllers/controllers.ts';
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import { formatControllerFinding } from '#src/lab/controllers/text.ts';
import { BUILT_INS } from '#src/lab/controllers/simulated/programs.ts';
import { isLong } from '#test/sim/seeds.ts';
import { ALL_STORIES, type Choice, meetingOf, rarestFirst, tryBuiltIns } from './built-in-trials.ts';
import { SITES, tryFederation } from './federation-trial.ts';
import { tryRestore } from './restore-trial.ts';

const { KONTIKI_PLACES: places = '8', KONTIKI_PROPERTY_SEED: seed = '0' } = process.env;
const long = rarestFirst(places === 'all' ? Infinity : Number(places), { seed: Number(seed), meetsAll: true });
/**
 * Controllers without injection points: they write only Events, which no verdict depends on, or write only during an
 * upgrade.
 */
const WITHOUT_PLACES = ['event-expiry', 'left-endpoints'];
const met = new Set<string>();
const choiceOf = (count: number): Choice => (isLong ? long : rarestFirst(count));

function passes(t: ExecutionContext, { findings, steps, played }: ControllerVerdict): void {
  t.deepEqual(
    findings.flatMap((finding) => formatControllerFinding(finding, steps)),
    [],
  );
  t.true(played.length > 0);
  for (const fault of played) met.add(meetingOf(fault));
}

for (const name of isLong ? ALL_STORIES.keys() : ['job-completions'])
  test.serial(`the scenario ${name} reaches the same state with injected faults as without`, async (t) =>
    passes(t, await tryBuiltIns(name, choiceOf(6))),
  );

if (isLong)
  test.serial('every built-in controller was tested with each kind of fault at one of its own writes', (t) => {
    const atWrites = CONTROLLER_FAULT_KINDS.filter((kind) => kind !== 'missed-state');
    t.deepEqual(
      BUILT_INS.filter((name) => !atWrites.every((kind) => met.has(`${kind} ${name}`))),
      WITHOUT_PLACES,
    );
  });

test.serial('a restore and its undo reach the same state with injected faults as without', async (t) =>
  passes(t, await tryRestore(choiceOf(1))),
);

for (const site of isLong ? SITES : SITES.slice(0, 1))
  test.serial(
    `a federated placement reaches the same state when faults are injected into the leader of ${site}`,
    async (t) => passes(t, await tryFederation(site, choiceOf(2))),
  );

/**
 * Injection points that once exposed a bug. Each row has a title, the scenario, and a pattern for the points as `KIND
 * WHAT`.
 */
const FOUND: [string, string, RegExp][] = [
  [
    'foreground deletion also deletes dependents without blockOwnerDeletion',
    'garbage-foreground-not-blocking',
    /^second-instance .* by garbage-collector$/,
  ],
  [
    'deleting a CRD deletes the dependents of its objects',
    'garbage-definition-is-deleted',
    /^missed-state DELETED gadgets/,
  ],
  [
    'a claim keeps the node that was chosen for it',
    'volume-provisioner-gives-up-on-node',
    /^missed-state MODIFIED persistentvolumeclaims/,
  ],
  [
    "a claim loses its snapshot's finalizer when the snapshot is ready before the claim's informer has seen that finalizer",
    'csi-driver',
    /^missed-state MODIFIED persistentvolumeclaims/,
  ],
  ['a Job continues at once after its informer lists again', 'job-backoff-limit', /^missed-state MODIFIED jobs/],
  [
    'all Pods of an unresponsive node are marked at once',
    'node-falls-silent',
    /^kill update pods\/status \S+web-\S+ by node$/,
  ],
  ['Endpoints get the trigger time of their slices', 'node-reports-not-ready', /^kill update endpointslices/],
];

for (const [title, story, place] of FOUND)
  test.serial(`${title}, even with injected faults`, async (t) =>
    passes(t, await tryBuiltIns(story, (planned) => planned.filter(({ kind, what }) => place.test(`${kind} ${what}`)))),
  );

test.serial(
  "after a crash during a cluster's first federation setup, the `default` namespace still gets both of its RoleBindings",
  async (t) =>
    passes(
      t,
      await tryFederation('berlin', (planned) =>
        planned.filter(
          ({ kind, what }) => kind === 'kill' && /^patch rolebindings\S+ kontiki:federation:world$/.test(what),
        ),
      ),
    ),
);
