/**
 * Takes the README's picture, docs/live-view.png: `node .build/generators/live-picture.ts`. It is the playground at a fixed moment of a
 * partition. Needs Chromium.
 */
import { fileURLToPath } from 'node:url';
import { EMPTY_SCRIPT, scriptToFragment } from '#src/lab/playground/script.ts';
import { buttonNamed, playgroundLab } from '#test/support/playground.ts';

const PICTURE = fileURLToPath(new URL('../../docs/live-view.png', import.meta.url));
const CUT_OFF = { type: 'fault', kind: 'isolate', node: 'n1', forMs: 40_000, withWrite: true } as const;
const MARGIN = 12;

const lab = await playgroundLab();
try {
  const link = scriptToFragment({ ...EMPTY_SCRIPT, actions: [{ atMs: 10_000, action: CUT_OFF }], endMs: 35_000 });
  const page = await lab.open(link, { viewport: { width: 1220, height: 1000 }, deviceScaleFactor: 1.5 });
  await buttonNamed(page, 'Play').waitFor();
  for (const text of ['conflicts with the majority', 'evicted, still runs'])
    await page.getByText(text).first().waitFor();
  const { x, y, width, height } = (await page.locator('.live').boundingBox())!;
  const clip = { x: x - MARGIN, y: y - MARGIN, width: width + 2 * MARGIN, height: height + 2 * MARGIN };
  await page.screenshot({ path: PICTURE, clip, style: '.guide { visibility: hidden }' });
} finally {
  await lab.close();
}
