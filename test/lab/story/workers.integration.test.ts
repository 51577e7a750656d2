/** The processes that search the further stories of a file. */
import { availableParallelism } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import ava from 'ava';
import { searchStoriesInParallel } from '#src/cli/lab/story-workers.ts';
import { verdictOfError } from '#src/lab/verdict/mistakes.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { SMALL_STORIES } from '#test/search/model-checker/support.ts';
import { needs } from '#test/support/needs.ts';
import { fileWith, folder, removeFolder } from './play.ts';

const test = needs('two cores and 4 GB', availableParallelism() > 1 && process.availableMemory() > 4e9, {
  serial: true,
});

ava.after.always(removeFolder);

for (const [outcome, invariant, reason] of [
  ['passed', 'true', /in all \d+ states/],
  ['failed', 'false', /^own: /],
  ['not-judged', "process.kill(process.pid, 'SIGKILL')", /its search ended with SIGKILL/],
] as const)
  test(`a story that another process searches meanwhile can end as ${outcome}, in the file's order`, async (t) => {
    t.timeout(300_000);
    const sign = join(folder, outcome);
    const module = `import fs from 'node:fs'; fs.writeFileSync(${JSON.stringify(sign)}, ''); export default { own: () => ${invariant} };`;
    const story = SMALL_STORIES.find(({ name }) => name === 'a Service')!;
    // This process stays at its story until the other has begun.
    const play = async ({ name }: ActorStory) => {
      for (const endMs = Date.now() + 120_000; !existsSync(sign) && Date.now() < endMs;) await sleep(50);
      return verdictOfError(name, new Error('played here'));
    };
    const flags = { values: { findings: join(folder, 'findings') }, positionals: [] };
    const stories = [story, { ...story, invariants: fileWith(module, 'mjs') }];
    const { signal } = new AbortController();
    const [first, second] = await Array.fromAsync(searchStoriesInParallel(stories, { play, flags, signal }));
    t.is(first!.reasons[0], 'played here');
    t.is(second!.outcome, outcome);
    t.regex(second!.reasons[0]!, reason);
  });

test('with --workers 1, this process searches every story', async (t) => {
  const story = SMALL_STORIES.find(({ name }) => name === 'a Service')!;
  const children: boolean[] = [];
  const play = ({ name }: ActorStory) => {
    children.push(process.getActiveResourcesInfo().includes('ProcessWrap'));
    return Promise.resolve(verdictOfError(name, new Error('played here')));
  };
  // The processes of the tests above were killed, and may not have exited yet.
  while (process.getActiveResourcesInfo().includes('ProcessWrap')) await sleep(50);
  const flags = { values: { workers: '1' }, positionals: [] };
  await Array.fromAsync(searchStoriesInParallel([story, story], { play, flags, signal: new AbortController().signal }));
  t.deepEqual(children, [false, false]);
});
