/** Tests the data plane's lock against other processes that have its name. Each name is this test's own. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { ExecutionContext } from 'ava';
import { createDataplaneLock, type DataplaneLock } from '#src/drivers/dataplane/ownership.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const asRoot = needs('root who may mount', isPrivilegedRoot);
const onLinux = needs('Linux', process.platform === 'linux');

function locks(t: ExecutionContext): { path: string; create: () => DataplaneLock } {
  const name = `test-${randomUUID()}`;
  // A lock does not keep its process alive.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(() => clearInterval(alive));
  return {
    path: `\0kontiki-dataplane-${name}`,
    create() {
      const lock = createDataplaneLock(name);
      t.teardown(() => lock.release());
      return lock;
    },
  };
}

/** Runs a script as nobody, and resolves when it has called `ready`. The result ends it. */
async function asStranger(t: ExecutionContext, path: string, script: string): Promise<() => Promise<unknown>> {
  const head = `process.setuid(65534); const path = ${JSON.stringify(path)}, ready = () => console.log('ready');`;
  const child = spawn(process.execPath, ['-e', `${head} process.stdin.resume(); ${script}`]);
  t.teardown(() => void child.kill());
  await once(child.stdout, 'data');
  return () => (child.kill(), once(child, 'exit'));
}

asRoot("another user who has the lock's name keeps no node out, and there is still one owner", async (t) => {
  const { path, create } = locks(t);
  const endStranger = await asStranger(t, path, 'net.createServer().listen(path, ready)');
  const both = [create(), create()];
  const acquired = both.map((lock) => lock.acquire());
  await Promise.any(acquired);
  t.false(await create().isAlone());
  t.is(both.filter((lock) => lock.owns()).length, 1);
  await both.find((lock) => lock.owns())!.release();
  await Promise.all(acquired);

  await endStranger();
  t.false(await create().isAlone(), 'the owner is found when the name is free again');
});

asRoot("the owner closes another user's connection, which would count as a waiting node", async (t) => {
  const { path, create } = locks(t);
  await create().acquire();
  await t.notThrowsAsync(asStranger(t, path, "net.connect(path).on('close', ready)"));
});

onLinux('a node waits for one of release 0.5.0, and keeps it out afterwards', async (t) => {
  const { path, create } = locks(t);
  const earlier = createServer().listen(path);
  await once(earlier, 'listening');
  const lock = create();
  const acquired = lock.acquire();
  const [waiter] = (await once(earlier, 'connection')) as [Socket];
  t.false(await create().isAlone());
  t.false(lock.owns());
  earlier.close();
  waiter.destroy();
  await acquired;
  await t.throwsAsync(once(createServer().listen(path), 'listening'), { code: 'EADDRINUSE' });
});
