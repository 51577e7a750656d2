/** Checks that a foreground `kontiki up` exits when its cluster is stopped from elsewhere, and on Ctrl-C. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { waitForClusterDown, writeClusterStoppedMarker } from '#src/cli/local/down-notice.ts';
import { clusterFileLayoutOf, type ClusterFileLayout } from '#src/local/layout.ts';

function clusterIn(t: ExecutionContext): ClusterFileLayout {
  const layout = clusterFileLayoutOf(mkdtempSync(join(tmpdir(), 'kt-ended-')));
  t.teardown(() => rmSync(layout.directory, { recursive: true, force: true }));
  writeFileSync(layout.shapeFile, '{}');
  return layout;
}

const never = { signal: new AbortController().signal, isRunning: () => Promise.resolve(true), pollMs: 5 };

test('waitForClusterDown resolves each time `kontiki down` is run from another terminal', async (t) => {
  const layout = clusterIn(t);
  for (let times = 0; times < 2; times += 1) {
    const ended = waitForClusterDown(layout, never);
    await writeClusterStoppedMarker(layout);
    t.is(await ended, 'down');
  }
});

test('waitForClusterDown resolves when the cluster is re-created or its directory is removed', async (t) => {
  const layout = clusterIn(t);
  const replaced = waitForClusterDown(layout, never);
  rmSync(layout.shapeFile);
  t.is(await replaced, 'down');
  writeFileSync(layout.shapeFile, '{}');
  const gone = waitForClusterDown(layout, never);
  rmSync(layout.directory, { recursive: true });
  t.is(await gone, 'down');
});

test('waitForClusterDown ends after Ctrl-C', async (t) => {
  const interrupt = new AbortController();
  const ended = waitForClusterDown(clusterIn(t), { ...never, signal: interrupt.signal });
  interrupt.abort();
  t.is(await ended, 'interrupted');
});

test('waitForClusterDown notices that the nodes are gone, but not while one restarts or the engine is silent', async (t) => {
  let checks = 0;
  const isRunning = (): Promise<boolean> => {
    checks += 1;
    return checks > 6 && checks <= 50 ? Promise.reject(new Error('no answer')) : Promise.resolve(checks === 6);
  };
  t.is(await waitForClusterDown(clusterIn(t), { ...never, isRunning }), 'gone');
  t.is(checks, 60);
});
