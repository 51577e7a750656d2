/** Tests that no missing answer lets `kontiki upgrade` restart a server. */
import test from 'ava';
import type { ClusterFileLayout } from '#src/local/layout.ts';
import { prepareServerRestart, type UpgradeGuard, waitForOwnNode } from '#src/cli/upgrade/guard.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { NO_ANSWER, startScriptedMachine, STATUS, statusOfA } from '../scripted-machine.ts';

const guardOf = (layout: ClusterFileLayout, waitMs = 1): UpgradeGuard => ({
  layout,
  waitMs,
  isForced: false,
  printStep: () => undefined,
});

test('upgrade waits for a running node that misses a request', async (t) => {
  let count = 0;
  const { layout } = await startScriptedMachine(t, () => ((count += 1) === 1 ? NO_ANSWER : statusOfA()));
  t.like(await waitForOwnNode(guardOf(layout, 60_000)), { state: 'server' });
});

test('upgrade refuses a running node that never answers, unless it is forced or the node has stopped', async (t) => {
  const { layout, stop } = await startScriptedMachine(t, () => NO_ANSWER);
  await t.throwsAsync(waitForOwnNode(guardOf(layout)), { code: 'CLI_NO_ANSWER', message: /add --force$/ });
  t.like(await waitForOwnNode({ ...guardOf(layout), isForced: true }), { state: 'silent' });
  await stop();
  t.like(await waitForOwnNode(guardOf(layout)), { state: 'stopped' });
});

test('upgrade does not restart a follower while the view of its leader is missing', async (t) => {
  const status = statusOfA({ leader: 'b' });
  const { layout } = await startScriptedMachine(t, (path) => (path === STATUS ? status : NO_ANSWER));
  await t.throwsAsync(prepareServerRestart(guardOf(layout), status as KontikiNodeStatus), {
    code: 'CLI_UNHEALTHY',
    message: 'no answer from b; nothing was changed',
  });
});

test('upgrade hands over leadership even if the node answers nothing after the health check', async (t) => {
  const { layout, requests } = await startScriptedMachine(t, (path) => {
    if (path === STATUS) return requests.includes('GET /cluster/v1/overview') ? NO_ANSWER : statusOfA();
    return path === '/cluster/v1/members' ? { message: 'b leads' } : undefined;
  });
  await prepareServerRestart(guardOf(layout, 60_000), statusOfA() as KontikiNodeStatus);
  t.true(requests.includes('POST /cluster/v1/members'));
});
