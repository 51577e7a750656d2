/** Opens the dashboard of a lab's cluster in Chromium, signed in through `kontiki ui`. */
import { existsSync } from 'node:fs';
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core';
import { createDashboardAssets } from '#src/host/dashboard-files.ts';
import { createLab, type Lab } from './lab.ts';

/**
 * The path of Chromium. The headless shell is preferred: it draws no windows, tabs or menus, which saves page tests a
 * quarter of their CPU time.
 */
export const CHROMIUM = [
  '/usr/lib/chromium/chromium-headless-shell',
  '/usr/bin/chromium',
  '/usr/bin/chromium-browser',
  '/usr/bin/google-chrome',
].find((path) => existsSync(path));
/** Launches Chromium without a GPU, because no test checks graphics. */
export const launchBrowser = (...args: string[]): Promise<Browser> =>
  chromium.launch({ executablePath: CHROMIUM ?? '', args: ['--no-sandbox', '--disable-gpu', ...args] });

/** The timeout for page actions. On an idle machine everything takes a tenth of this. */
const PATIENCE_MS = 30_000;
const SIZE = { width: 1280, height: 800 };

/**
 * Starts a cluster and a browser. The browser must reach the nodes, so they run in this host's network, as an
 * unprivileged user who cannot change that network.
 */
export async function dashboardLab(nodes: number): Promise<{ lab: Lab; browser: Browser; close(): Promise<void> }> {
  // Build the page now. The unprivileged user cannot write into the checkout and would otherwise build it again.
  await createDashboardAssets().read('index.html', { brotli: false });
  const lab = await createLab({ runtime: 'process', nodes, user: 'nobody', hostNetwork: true, telemetry: true });
  const browser = await launchBrowser();
  const close = async (): Promise<void> => {
    await browser.close();
    await lab.close();
  };
  return { lab, browser, close };
}

export async function openDashboard(
  { lab, browser }: { lab: Lab; browser: Browser },
  options: { watch?: (page: Page) => void; context?: BrowserContextOptions } = {},
): Promise<Page> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: SIZE, ...options.context });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  options.watch?.(page);
  const [address = ''] = (await lab.kontiki('ui', '--print')).stdout.split('\n');
  await page.goto(address);
  await page.getByRole('heading', { level: 1 }).waitFor();
  return page;
}

/** Navigates to a view by its URL hash, as a link does. */
export const goTo = async (page: Page, hash: string): Promise<void> => {
  const { origin, pathname } = new URL(page.url());
  await page.goto(origin + pathname + hash);
};
