/** Checks that a foreground `kontiki up` exits when its cluster is stopped from elsewhere, and on Ctrl-C. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { noteDown, untilEnded } from '#src/cli/local/down-notice.ts';
import { layoutOf, type Layout } from '#src/cli/local/layout.ts';

function clusterIn(t: ExecutionContext): Layout {
  const layout = layoutOf(mkdtempSync(join(tmpdir(), 'kt-ended-')));
  t.teardown(() => rmSync(layout.directory, { recursive: true, force: true }));
  writeFileSync(layout.shapeFile, '{}');
  return layout;
}

const never = new AbortController().signal;

test('untilEnded resolves each time `kontiki down` is run from another terminal', async (t) => {
  const layout = clusterIn(t);
  for (let times = 0; times < 2; times += 1) {
    const ended = untilEnded(layout, never);
    await noteDown(layout);
    t.true(await ended);
  }
});

test('untilEnded resolves when the cluster is re-created or its directory is removed', async (t) => {
  const layout = clusterIn(t);
  const replaced = untilEnded(layout, never);
  rmSync(layout.shapeFile);
  t.true(await replaced);
  writeFileSync(layout.shapeFile, '{}');
  const gone = untilEnded(layout, never);
  rmSync(layout.directory, { recursive: true });
  t.true(await gone);
});

test('untilEnded returns false after Ctrl-C', async (t) => {
  const interrupt = new AbortController();
  const ended = untilEnded(clusterIn(t), interrupt.signal);
  interrupt.abort();
  t.false(await ended);
});
