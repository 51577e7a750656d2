/**
 * Our own controllers, the restore and the federation's placement under the laboratory's faults. `npm test` plays a few places.
 * `test:long` plays all stories at all places, or at KONTIKI_PLACES of each.
 */
import test, { type ExecutionContext } from 'ava';
import type { Verdict } from '#src/lab/controllers/controllers.ts';
import { findingLines } from '#src/lab/controllers/text.ts';
import { isLong } from '#test/lab/sim/seeds.ts';
import { ALL_STORIES, type Choice, rarestFirst, tryBuiltIns } from './built-in-trials.ts';
import { SITES, tryFederation } from './federation-trial.ts';
import { tryRestore } from './restore-trial.ts';

const places = Number(process.env['KONTIKI_PLACES'] ?? Infinity);
const long = rarestFirst(places);
const choiceOf = (count: number): Choice => (isLong ? long : rarestFirst(count));

function passes(t: ExecutionContext, { findings, steps, played }: Verdict): void {
  t.deepEqual(
    findings.flatMap((finding) => findingLines(finding, steps)),
    [],
  );
  t.true(played.length > 0);
}

for (const name of isLong ? ALL_STORIES.keys() : ['job-completions'])
  test.serial(`${name} ends the same under faults`, async (t) => passes(t, await tryBuiltIns(name, choiceOf(6))));

test.serial('a restore and its undo end the same under faults', async (t) => passes(t, await tryRestore(choiceOf(1))));

for (const site of isLong ? SITES : SITES.slice(0, 1))
  test.serial(`a placement ends the same under faults of the leader of ${site}`, async (t) =>
    passes(t, await tryFederation(site, choiceOf(2))),
  );

test.serial('a deletion in the foreground reaches dependents that do not block it, also under faults', async (t) => {
  const choose: Choice = (planned) =>
    planned.filter(({ kind, what }) => kind === 'second-instance' && what.endsWith('by garbage-collector'));
  passes(t, await tryBuiltIns('garbage-foreground-not-blocking', choose));
});
