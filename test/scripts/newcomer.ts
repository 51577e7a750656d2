/**
 * Performs a newcomer's typical dashboard tasks by clicking, and measures the clicks and seconds that each takes. `node
 * test/scripts/newcomer.ts [FOLDER]` prints the figures and saves a screenshot of each task's end in the folder. Needs
 * Chromium.
 *
 * These figures are from two cores that were loaded with ten times as much other work. The last columns show what k9s
 * and Headlamp offer, according to their documentation and sources.
 *
 *   Task                                Clicks   Seconds   k9s                                    Headlamp
 *   find why a Pod does not start            1       2.9   `d` describes it, `l` shows its log    its page lists conditions and Events
 *   scale a Deployment                       3      10.9   `s`                                    Scale
 *   restart several                          4       5.9   mark with Space, `r`                   choose them, Restart
 *   read a password                          3       3.0   `x`                                    on its page
 *   correct a variable                       5       2.2   `e` opens the YAML in an editor        edit the YAML
 *   compare the cluster with earlier         2       1.5   -                                      -
 *   open a port of a Pod                     3       4.4   Shift+F, then its address              Forward port, in the desktop program only
 *   roll a Helm release back                 5      11.5   its history, `r`                       not without a plug-in
 *   give a colleague rights                  5       3.6   write a RoleBinding with kubectl       write a RoleBinding as YAML
 *   drain a node                             3       4.2   `r`                                    Drain
 */
import type { Locator, Page } from 'playwright-core';
import { RELEASE } from '#test/dashboard/pages/work.ts';
import { dashboardLab, goTo, openDashboard } from '#test/support/dashboard.ts';

const OBJECTS = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: search }
spec:
  selector: { matchLabels: { app: search } }
  template:
    metadata: { labels: { app: search } }
    spec: { containers: [{ name: search, image: any, resources: { requests: { cpu: '9000' } } }] }
---
apiVersion: v1
kind: Secret
metadata: { name: api-key }
stringData: { key: swordfish }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: settings }
data: { MODE: slow }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: team }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit }
subjects: [{ kind: User, name: ann, apiGroup: rbac.authorization.k8s.io }]
`;
const EXAMPLE = 'cluster-config/examples/hello.yaml';

/**
 * A simulated mouse that counts clicks. Typing is not counted, nor are key presses in a dialog that opens with the
 * right field focused.
 */
export class Hand {
  clicks = 0;
  waitedMs = 0;
  readonly page: Page;

  constructor(page: Page) {
    this.page = page;
  }

  /** Clicks, and waits until the page shows the element that the user needs next. */
  async click(what: Locator, until: Locator): Promise<void> {
    await what.waitFor();
    this.clicks += 1;
    await this.#act(() => what.click(), until);
  }

  async press(keys: string[], until: Locator): Promise<void> {
    await this.#act(async () => {
      for (const key of keys) await this.page.keyboard.press(key);
    }, until);
  }

  async #act(act: () => Promise<void>, until: Locator): Promise<void> {
    const began = performance.now();
    await act();
    await until.first().waitFor();
    this.waitedMs += performance.now() - began;
  }
}

export interface Wish {
  wish: string;
  fulfil: (hand: Hand) => Promise<void>;
}

/** Returns a link in the main menu. On a phone, opening the menu would cost one more click. */
const menu = (page: Page, name: string): Locator =>
  page.getByRole('navigation', { name: 'Main' }).getByRole('link', { name, exact: true });

export const WISHES: readonly Wish[] = [
  {
    wish: 'find out why a Pod does not start',
    async fulfil(hand) {
      const { page } = hand;
      await hand.click(page.locator('.troubles a', { hasText: 'search' }), page.getByText('Suggested fix:'));
    },
  },
  {
    wish: 'see who may read a Secret',
    async fulfil(hand) {
      const { page } = hand;
      const secret = page.getByRole('link', { name: 'api-key' });
      await hand.click(menu(page, 'Secrets'), secret);
      const who = page.getByRole('link', { name: 'Who can read it?' });
      await hand.click(secret, who);
      await hand.click(who, page.locator('.people a', { hasText: 'ann' }));
    },
  },
  {
    wish: 'see what happened at three o’clock',
    async fulfil(hand) {
      const { page } = hand;
      const at = page.locator('input[type=datetime-local]');
      await hand.click(menu(page, 'Time'), at);
      // Pick a moment in this cluster's short history at which its first Pods existed.
      const moment = await page.evaluate(() => {
        const ms = Date.now() - new Date().getTimezoneOffset() * 60_000;
        return new Date(ms - 4_000).toISOString().slice(0, 19);
      });
      await at.fill(moment);
      await hand.press(['Enter'], page.getByText('exactly, at revision'));
    },
  },
  {
    wish: 'scale a Deployment',
    async fulfil(hand) {
      const { page } = hand;
      const hello = page.getByRole('link', { name: 'hello', exact: true });
      await hand.click(menu(page, 'Deployments'), hello);
      const scale = page.getByRole('button', { name: 'Scale' });
      await hand.click(hello, scale);
      await hand.click(scale, page.getByRole('dialog'));
      await hand.press(['4', 'Enter'], page.getByText('Scaled from 3 to 4'));
    },
  },
  {
    wish: '… and undo it',
    async fulfil(hand) {
      const { page } = hand;
      await hand.click(page.getByRole('button', { name: 'Undo' }), page.getByText('Scaled from 4 to 3'));
    },
  },
  {
    wish: 'restart three workloads at once',
    async fulfil(hand) {
      const { page } = hand;
      const all = page.getByLabel('Select all');
      await hand.click(menu(page, 'Deployments'), all);
      const restart = page.getByRole('button', { name: 'Restart', exact: true });
      await hand.click(all, restart);
      const now = page.getByRole('dialog').getByRole('button', { name: 'Restart' });
      await hand.click(restart, page.getByText('will be updated').first());
      await hand.click(now, page.getByText(/^Restarted \d/).first());
    },
  },
  {
    wish: 'read a password',
    async fulfil(hand) {
      const { page } = hand;
      const secret = page.getByRole('link', { name: 'api-key' });
      await hand.click(menu(page, 'Secrets'), secret);
      const show = page.getByRole('button', { name: /^Show/ }).first();
      await hand.click(secret, show);
      await hand.click(show, page.getByText('swordfish'));
    },
  },
  {
    wish: 'correct a variable',
    async fulfil(hand) {
      const { page } = hand;
      const settings = page.getByRole('link', { name: 'settings', exact: true });
      await hand.click(menu(page, 'ConfigMaps'), settings);
      const edit = page.getByRole('button', { name: 'Edit MODE' });
      await hand.click(settings, edit);
      const field = page.getByRole('textbox', { name: 'MODE' });
      await hand.click(edit, field);
      await field.fill('fast');
      const write = page.getByRole('dialog').getByRole('button', { name: 'Save', exact: true });
      await hand.click(page.getByRole('button', { name: 'Preview changes' }), write);
      await hand.click(write, page.getByText(/^Saved/).first());
    },
  },
  {
    wish: 'see what has changed since then, in the whole cluster',
    async fulfil(hand) {
      const { page } = hand;
      const before = page.getByRole('button', { name: 'a minute ago' });
      await hand.click(menu(page, 'Time'), before);
      await hand.click(before, page.locator('.differs').getByText('data.MODE').first());
    },
  },
  {
    wish: 'open a port of a Pod',
    async fulfil(hand) {
      const { page } = hand;
      const pod = page.getByRole('link', { name: /^hello-/ }).first();
      await hand.click(menu(page, 'Pods'), pod);
      const open = page.getByRole('button', { name: /^Open port/ }).first();
      await hand.click(pod, open);
      const opened = page.context().waitForEvent('page');
      await hand.click(open, page.locator('main'));
      const began = performance.now();
      const site = await opened;
      await site.locator('body', { hasText: /\S/ }).waitFor();
      hand.waitedMs += performance.now() - began;
      await site.close();
    },
  },
  {
    wish: 'roll a Helm release back',
    async fulfil(hand) {
      const { page } = hand;
      const boat = page.getByRole('link', { name: 'boat', exact: true });
      await hand.click(menu(page, 'Helm releases'), boat);
      const history = page.getByRole('link', { name: 'History' });
      await hand.click(boat, history);
      const back = page.getByRole('button', { name: 'Roll back to revision 1' });
      await hand.click(history, back);
      const now = page.getByRole('dialog').getByRole('button', { name: 'Roll back' });
      await hand.click(back, now);
      await hand.click(now, page.getByText(/^Rolled boat back/).first());
    },
  },
  {
    wish: 'give a colleague rights',
    async fulfil(hand) {
      const { page } = hand;
      const of = page.getByRole('link', { name: 'What can … do?' });
      await hand.click(menu(page, 'Access'), of);
      const ann = page.getByRole('link', { name: 'ann', exact: true });
      await hand.click(of, ann);
      const give = page.getByRole('button', { name: 'Grant role' });
      await hand.click(ann, give);
      const now = page.getByRole('dialog').getByRole('button', { name: 'Grant', exact: true });
      await hand.click(give, now);
      await hand.click(now, page.getByText(/^Granted ann a role/).first());
    },
  },
  {
    wish: 'drain a node',
    async fulfil(hand) {
      const { page } = hand;
      const drain = page.getByRole('button', { name: 'Drain' });
      await goTo(page, '#/overview');
      await hand.click(page.locator('.room a').last(), drain);
      const now = page.getByRole('dialog').getByRole('button', { name: 'Drain' });
      await hand.click(drain, now);
      await hand.click(now, page.getByText('All Pods were evicted'));
    },
  },
];

export async function fulfilAll(page: Page, folder: string | undefined): Promise<void> {
  console.log('| I want to … | Clicks | Seconds |\n| --- | --: | --: |');
  for (const [at, { wish, fulfil }] of WISHES.entries()) {
    const hand = new Hand(page);
    await fulfil(hand);
    console.log(`| ${wish} | ${hand.clicks} | ${(hand.waitedMs / 1000).toFixed(1)} |`);
    if (folder !== undefined) await page.screenshot({ path: `${folder}/wish-${at + 1}.png` });
  }
}

if (import.meta.main) {
  const it = await dashboardLab(3);
  try {
    const { lab } = it;
    await lab.up();
    await lab.kubectl('apply', '-f', EXAMPLE);
    await lab.apply(OBJECTS);
    await lab.apply(JSON.stringify(RELEASE));
    await lab.kubectl('rollout', 'status', 'deployment/hello', '--timeout=120s');
    await fulfilAll(await openDashboard(it), process.argv[2]);
  } finally {
    await it.close();
  }
}
