/** Test steps that change objects by clicking through the dashboard as a user would. */
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { goTo } from '#test/support/dashboard.ts';
import { eventually, type Lab } from '#test/support/lab.ts';
import { requireFair } from './fair.ts';

const BOAT = `apiVersion: kontiki.example/v1
kind: Boat
metadata:
  name: raft
spec:
  crew: 6
`;
const SOON_MS = 10_000;

/** Creates a custom resource from YAML text. */
export async function makeBoat(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/overview');
  await page.keyboard.press('n');
  const open = async (text: string): Promise<void> => {
    const file = { name: 'boat.yaml', mimeType: 'application/yaml', buffer: Buffer.from(text) };
    await page.getByLabel('Open a file').setInputFiles(file);
    await page.getByRole('textbox', { name: 'The object as YAML' }).getByText('Boat').waitFor();
    await page.getByRole('button', { name: 'Preview changes' }).click();
  };
  await open('kind: Boat');
  await page.getByText('apiVersion or kind is missing').first().waitFor();
  await open(BOAT);
  await page.getByText('will be created').waitFor();
  t.is((await lab.kubectl('get', 'boats', '-o', 'name')).stdout, '', 'tried without an effect');
  await page.getByRole('button', { name: 'Apply' }).click();
  await page.getByRole('dialog').getByRole('link', { name: 'raft' }).click();
  await page.getByText('crew').waitFor();
  await requireFair(t, page, 'a custom resource');
}

const replicasOf = async (lab: Lab): Promise<string> =>
  (await lab.kubectl('get', 'deployment', 'web', '-o', 'jsonpath={.spec.replicas}')).stdout;

export async function scaleAndUndo(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await page.getByRole('link', { name: 'Deployments' }).click();
  await page.getByRole('link', { name: 'web' }).click();
  await page.getByRole('button', { name: 'Scale' }).click();
  // Wait until the field has focus. Otherwise typing '3' would open the third tab.
  await page.locator('input:focus').waitFor();
  await page.keyboard.type('3');
  await page.keyboard.press('Enter');
  await page.getByText('Scaled from 1 to 3').waitFor();
  t.is(await replicasOf(lab), '3');
  await page.getByRole('button', { name: 'Undo' }).click();
  await page.getByText('Scaled from 3 to 1').waitFor();
  t.is(await replicasOf(lab), '1');
  // The dashboard shows a diff before each write.
  await page.getByRole('button', { name: 'Restart', exact: true }).click();
  await page.getByLabel('What would change').getByText('restartedAt').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Restart' }).click();
  await page.getByText('Restarted').waitFor();
  await page.getByRole('button', { name: 'Roll back' }).click();
  await page.getByRole('button', { name: 'Revision 1' }).click();
  await page.getByRole('button', { name: 'Deploy revision 1' }).click();
  await page.getByText('Rolled back to revision 1').waitFor();
  await lab.kubectl('rollout', 'status', 'deployment/web', '--timeout=60s');
}

export async function drainNode(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  const { stdout: node } = await lab.kubectl(
    'get',
    'pods',
    '-l',
    'app=web',
    '-o',
    'jsonpath={.items[0].spec.nodeName}',
  );
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.getByRole('link', { name: node, exact: true }).first().click();
  await page.getByRole('button', { name: 'Drain' }).click();
  await page.getByRole('dialog').getByText('web-').waitFor();
  await requireFair(t, page, 'drain');
  await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
  await page.getByText('All Pods were evicted').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).last().click();
  const { stdout } = await lab.kubectl('get', 'pods', '-l', 'app=web', '-o', 'jsonpath={.items[*].spec.nodeName}');
  t.false(stdout.split(' ').includes(node), 'its Pods are elsewhere');
  await page.getByRole('button', { name: 'Uncordon', exact: true }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Uncordon' }).click();
  await page.getByText(`Uncordoned (Node ${node})`).waitFor();
}

const FAILOVER = fileURLToPath(new URL('../../compat/clients/client-node-failover.ts', import.meta.url));

/**
 * Checks that the page recovers by itself when the leader dies: all nodes serve the dashboard's address, and another
 * node becomes leader. A script with the official JavaScript client kills the leader during a watch, and must recover
 * too.
 */
export async function loseLeader(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/members');
  await page.getByText('is the leader').first().waitFor();
  await page.getByText('Another voter would lead').waitFor();
  const client = await lab.exec(process.execPath, FAILOVER, lab.data);
  t.regex(client.stdout, /^ok .*\n$/, client.stdout + client.stderr);
  await page.locator('main').getByText('Unreachable').first().waitFor();
  await page.locator('main').getByText('is the leader').first().waitFor();
  await page.getByText('The cluster would lose its quorum').first().waitFor();
  t.is(await page.getByText('Another voter would lead').count(), 0);
  await eventually('a write under the new leader', SOON_MS, async () => {
    const { code } = await lab.kubectl('annotate', 'configmap', 'notes', 'seen=yes', '--overwrite');
    return code === 0;
  });
}
