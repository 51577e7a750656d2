/** The playground's file in a Chromium that is offline. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { SCENARIOS } from '#src/lab/playground/scenarios.ts';
import { requireFair } from '#test/dashboard/pages/fair.ts';
import { CHROMIUM } from '#test/support/dashboard.ts';
import { needs } from '#test/support/needs.ts';
import { buttonNamed, playgroundLab, pressWithKeyboard, seeInTimeline } from '#test/support/playground.ts';

type Lab = Awaited<ReturnType<typeof playgroundLab>>;

async function followScenario(page: Page, name: string): Promise<void> {
  for (const { button, explanation } of SCENARIOS[name]!.steps) {
    await pressWithKeyboard(buttonNamed(page, button));
    await page.getByText(explanation).waitFor();
  }
}

async function saveAndReplay(lab: Lab, page: Page) {
  await buttonNamed(page, 'Share').click();
  const [download] = await Promise.all([page.waitForEvent('download'), buttonNamed(page, 'Save the run').click()]);
  await download.saveAs(join(lab.folder, 'run.json'));
  await page.keyboard.press('Escape');
  return lab.kontiki('lab', 'replay', 'run.json');
}

async function playFreely(t: ExecutionContext, page: Page): Promise<void> {
  await buttonNamed(page, '5 nodes').click();
  await page.getByText('5 voters: survives the loss of 2').waitFor();
  await page.getByLabel('Speed').selectOption('5');
  await buttonNamed(page, 'Paste a manifest').click();
  await page.getByRole('textbox').fill(readFileSync(new URL('shop.yaml', import.meta.url), 'utf8'));
  await buttonNamed(page, 'Apply').click();
  await pressWithKeyboard(buttonNamed(page, /^StatefulSet db 2\/2/));
  await page.getByRole('img', { name: /Now: all Pods available/ }).waitFor();
  await page.keyboard.press('Escape');
  // The partition must outlast the next clicks, which can take seconds on a busy machine.
  await page.getByLabel('Speed').selectOption('1');
  await page.getByLabel('Duration').selectOption('120');
  await buttonNamed(page, 'More faults').click();
  await buttonNamed(page, 'Split off two').click();
  await buttonNamed(page, 'More faults').click();
  await page.getByText('conflicts with the majority', { exact: true }).first().waitFor();
  await page.keyboard.press('k');
  await buttonNamed(page, 'Play').waitFor();
  await requireFair(t, page, 'a partition of five nodes');
  const viewport = page.viewportSize()!;
  await page.setViewportSize({ width: 1400, height: 900 });
  await page.waitForFunction(
    "document.querySelector('.is-conflicting').getBoundingClientRect().bottom + scrollY <= document.querySelector('.playground > footer').getBoundingClientRect().top",
  );
  await page.setViewportSize(viewport);
  for (const [key, direction] of [
    ['l', 1],
    ['j', -1],
  ] as const) {
    const moment = Number(await page.getByLabel('Moment').inputValue());
    await page.keyboard.press(key);
    await page.waitForFunction(`${direction} * (document.querySelector('[type=range]').value - ${moment}) > 0`);
    await buttonNamed(page, 'Play').waitFor();
  }
}

async function repeatElsewhere(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  const { status, stdout, stderr } = await saveAndReplay(lab, page);
  t.regex(stdout + stderr, /in the state \w{8}, as saved/);
  t.is(status, 0);
  t.regex(lab.kontiki('lab', 'replay', page.url()).stdout, /in the state \w{8}, as saved/);
  t.regex(lab.kontiki('lab', 'replay', page.url().split('&')[0]!).stderr, /put it in quotes/);
  const linked = await lab.open(new URL(page.url()).hash.slice(1), { viewport: page.viewportSize() });
  await buttonNamed(linked, 'Play').waitFor();
  t.is(await linked.locator('main').innerText(), await page.locator('main').innerText());
  await linked.close();
  const file = join(lab.folder, 'run.json');
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), endMs: 1 }));
  const changed = lab.kontiki('lab', 'replay', 'run.json');
  t.regex(changed.stdout, /not in the saved state/);
  t.is(changed.status, 3, 'not judged');
}

needs('chromium', CHROMIUM !== undefined)(
  'the playground runs from its file, and a link or a replay repeats the run',
  async (t) => {
    t.timeout(600_000);
    const lab = await playgroundLab();
    t.teardown(() => lab.close());
    t.true(gzipSync(readFileSync(lab.file)).length < 3e6);
    const page = await lab.open('nodes=4');
    await page.getByText(/The link is damaged.*3 or 5/).waitFor();
    await playFreely(t, page);
    await repeatElsewhere(t, lab, page);

    await pressWithKeyboard(buttonNamed(page, 'A cut-off leader'));
    await followScenario(page, 'overwrite');
    await seeInTimeline(page, /n1 overwrites its uncommitted/);
    t.regex(await page.locator('del').first().innerText(), /^ConfigMap note-\w+ created$/);
    await requireFair(t, page, 'an overwritten entry');

    await pressWithKeyboard(page.getByRole('switch', { name: 'Plant a bug' }));
    await followScenario(page, 'bug');
    t.regex(await page.getByRole('alert').innerText(), /A check has failed\. Leader Completeness/);
    await requireFair(t, page, 'a failed check');
    const { status, stdout } = await saveAndReplay(lab, page);
    t.regex(stdout, /Leader Completeness[^]*as saved|as saved[^]*Leader Completeness/);
    t.is(status, 1);
    t.deepEqual(lab.errors, []);
  },
);

const isWithinWindow = (page: Page): Promise<boolean> =>
  page.evaluate('document.documentElement.scrollHeight <= innerHeight');

needs('chromium', CHROMIUM !== undefined)(
  'the playground draws messages and timers in a window of 1400 by 900, and a drop and a timeout are replayed',
  async (t) => {
    t.timeout(600_000);
    const lab = await playgroundLab();
    t.teardown(() => lab.close());
    const viewport = { width: 1400, height: 900 };
    const page = await lab.open('nodes=5&at=100', { viewport });
    await page.getByRole('meter', { name: 'Election timer of n5' }).waitFor();
    await pressWithKeyboard(buttonNamed(page, 'Time out n3'));
    await seeInTimeline(page, 'n3 no longer hears n1');
    await page.getByText('n3 cannot win while a majority still hears n1').waitFor();
    await pressWithKeyboard(buttonNamed(page, 'Drop pre-vote? from n3 to n4'));
    await seeInTimeline(page, /You drop “Would you vote for me in term \d+\?” from n3 to n4/);
    await pressWithKeyboard(buttonNamed(page, 'Pre-candidate'));
    t.regex(await page.getByRole('dialog', { name: 'Pre-candidate' }).innerText(), /whose election timer has run out/);
    await page.keyboard.press('Escape');
    await page.locator('.message[title^="n3 to n2"]').last().dispatchEvent('pointerdown', { button: 0 });
    await buttonNamed(page, 'Dropped pre-vote? from n3 to n2').waitFor();
    t.true(await isWithinWindow(page));
    await requireFair(t, page, 'messages in flight');
    const moment = await page.getByRole('timer').innerText();
    await pressWithKeyboard(buttonNamed(page, 'Next message'));
    await page.getByRole('timer').filter({ hasNotText: moment }).waitFor();
    t.regex((await saveAndReplay(lab, page)).stdout, /in the state \w{8}, as saved/);

    await page.setViewportSize(viewport);
    await buttonNamed(page, 'Cut off the leader').click();
    await buttonNamed(page, 'Play').click();
    await page
      .getByText(/held at the cut: .*heartbeat/)
      .first()
      .waitFor();
    await page.getByLabel('Speed').selectOption('5');
    await page.getByText('conflicts with the majority', { exact: true }).first().waitFor();
    t.is(await page.locator('.message, [role=meter]').count(), 0, 'at full speed');
    await seeInTimeline(page, /Pod .* is ready on/);
    await buttonNamed(page, 'Slow motion').click();
    await page.getByRole('meter').first().waitFor();
    t.true(await isWithinWindow(page), 'with entries after the conflict');
    t.deepEqual(lab.errors, []);
  },
);

/** Removes what Firefox ESR 140 lacks, in the page and in its worker, whose source is a Blob. */
const AS_FIREFOX_ESR = `{
  const remove = 'for (const { prototype } of [Map, WeakMap]) { delete prototype.getOrInsert; delete prototype.getOrInsertComputed; }';
  for (const { prototype } of [Map, WeakMap]) { delete prototype.getOrInsert; delete prototype.getOrInsertComputed; }
  globalThis.Blob = class extends Blob { constructor(parts, options) { super(['"use strict";', remove, ...parts], options); } };
}`;

needs('chromium', CHROMIUM !== undefined)(
  'the playground runs without the newest methods of maps, and names a feature that it cannot do without',
  async (t) => {
    t.timeout(300_000);
    const lab = await playgroundLab();
    t.teardown(() => lab.close());
    const page = await lab.open('', {}, (one) => one.addInitScript(AS_FIREFOX_ESR));
    await page
      .getByText(/^n\d is the leader$/)
      .first()
      .waitFor();
    await page.close();
    const older = await lab.browser.newPage({ offline: true });
    await older.addInitScript('delete RegExp.escape');
    await older.goto(pathToFileURL(lab.file).href);
    await older.getByText(/lacks RegExp.escape.*Firefox 140/).waitFor({ timeout: 90_000 });
    t.deepEqual(lab.errors, []);
  },
);
