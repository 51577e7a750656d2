/** Accessibility checks with axe-core, in light mode at desktop size and in dark mode at phone size. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { isLong } from '#test/sim/seeds.ts';

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
/**
 * The phone view has the same elements with other colours and positions. Running all rules on it again would take as
 * long as all other steps together.
 */
const PHONE = {
  size: { width: 390, height: 844 },
  colorScheme: 'dark',
  rules: ['color-contrast', 'target-size'],
} as const;
const DESK = { size: { width: 1280, height: 800 }, colorScheme: 'light', rules: undefined } as const;

interface Box {
  scrollWidth: number;
  clientWidth: number;
}

/** The browser globals that the checks use inside the page. */
interface Window {
  axe: {
    /** The axe rules, each with the impact level of its violations. */
    _audit: { rules: { id: string; impact: string; enabled: boolean }[] };
    run: (context: object, options: object) => Promise<{ violations: { id: string; nodes: { html: string }[] }[] }>;
  };
  requestAnimationFrame: (callback: () => void) => void;
  getComputedStyle: (element: Box) => { position: string };
  document: {
    documentElement: Box;
    querySelectorAll: (selector: string) => Iterable<Box & { textContent: string; style: { inset: string } }>;
  };
}

/**
 * Matches the errors caused by a change of the machine's network interfaces. Browsers then drop all connections and
 * show an error page.
 */
const IS_CUT = /ERR_NETWORK_CHANGED|interrupted by another navigation to "chrome-error/;
const VISITS_MAX = 5;

/** Opens a page, and retries if a network interface of the machine changes at that moment. */
export async function visit(page: Page, address: string, options?: Parameters<Page['goto']>[1]): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      await page.goto(address, options);
      return;
    } catch (error) {
      if (tries === VISITS_MAX || !IS_CUT.test(String(error))) throw error;
    }
  }
}

/**
 * All views take their colours from one style sheet, and the contrast check takes longer than all other rules. So a
 * normal test run checks every third view in dark mode and the others in light mode. A long run checks all views in
 * both modes.
 */
const DARK_EACH = 3;
const COLOURS = 'color-contrast';
let looks = 0;

/**
 * The main menu is the same in all views and is half of what axe has to check, so a normal test run checks it once in
 * light mode and once in dark mode.
 */
const MENU = 'nav[aria-label="Main"]';
const judgedMenus = new Set<string>();

export async function requireFair(t: ExecutionContext, page: Page, view: string): Promise<void> {
  // Navigation between views stays within one document, so axe may already be loaded.
  if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(AXE);
  looks += 1;
  const isSeenInTheDark = isLong || looks % DARK_EACH === 0;
  for (const { size, colorScheme, rules } of [PHONE, DESK]) {
    const isJudged = rules === undefined || isSeenInTheDark;
    await page.setViewportSize(size);
    if (isJudged) await page.emulateMedia({ colorScheme });
    const isWide = await page.evaluate(() => {
      const { scrollWidth, clientWidth } = (globalThis as unknown as Window).document.documentElement;
      return scrollWidth > clientWidth;
    });
    t.false(isWide, `${view} is wider than a window of ${size.width}`);
    if (size === DESK.size) t.deepEqual(await tablesCutOff(page), [], `${view}: tables that are cut off`);
    if (!isJudged) continue;
    const exclude = !isLong && judgedMenus.has(colorScheme) ? [MENU] : [];
    judgedMenus.add(colorScheme);
    const faults = await page.evaluate(
      async ({ values, omitted, without }) => {
        const { axe, document, getComputedStyle } = globalThis as unknown as Window;
        // A sticky bar half covers whichever button is scrolled under it, and axe calls that button too small. So the
        // bars are judged at their places in the page.
        const bars = [...document.querySelectorAll('body *')].filter(
          (one) => getComputedStyle(one).position === 'sticky',
        );
        for (const { style } of bars) style.inset = 'auto';
        const grave = axe._audit.rules.filter(
          ({ id, impact, enabled }) => enabled && id !== omitted && (impact === 'serious' || impact === 'critical'),
        );
        const runOnly = { type: 'rule', values: values ?? grave.map(({ id }) => id) };
        // Only the rules about audio and screen orientation need the style sheets to be preloaded.
        const options = { resultTypes: ['violations'], preload: false, runOnly };
        const { violations } = await axe.run({ exclude: without }, options);
        for (const { style } of bars) style.inset = '';
        return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html.slice(0, 200)).join(' | ')}`);
      },
      { values: rules, omitted: isSeenInTheDark && !isLong ? COLOURS : undefined, without: exclude },
    );
    t.deepEqual(faults, [], `${view}, ${colorScheme}`);
  }
}

/** Returns the beginnings of the tables that scroll sideways. A list needs a frame to fit itself to a new width. */
export function tablesCutOff(page: Page): Promise<string[]> {
  return page.evaluate(async () => {
    const { document, requestAnimationFrame } = globalThis as unknown as Window;
    for (let frames = 0; frames < 3; frames += 1) await new Promise<void>((resolve) => requestAnimationFrame(resolve));
    return [...document.querySelectorAll('main :is(.scroll, .scroll-x):has(> table)')]
      .filter(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth + 1)
      .map(({ textContent }) => textContent.slice(0, 80));
  });
}
