/** Tests `kontiki up --port 0 --json` as a script would use it. */
import test from 'ava';
import { createLab } from '#test/support/lab.ts';

test('up --port 0 --json prints only JSON, and a second start keeps the chosen port', async (t) => {
  const lab = await createLab({ runtime: 'process', nodes: 1 });
  t.teardown(() => lab.close());
  const up = async (): Promise<{ server: string; kubeconfig: string }> => {
    const { code, stdout, stderr } = await lab.kontiki(
      ...'up --detach --nodes 1 --runtime process --port 0 --json'.split(' '),
    );
    t.is(code, 0, stderr);
    t.regex(stderr, /✔ api/);
    return JSON.parse(stdout) as { server: string; kubeconfig: string };
  };
  const first = await up();
  t.regex(first.server, /^https:\/\/127\.0\.0\.1:[12]\d{4}$/);
  t.is(first.kubeconfig, `${lab.data}/kubeconfig`);
  t.deepEqual(await up(), first);
  const joinable = await lab.kontiki('up', '--host', '127.0.0.1', '--port', '0');
  t.like(joinable, { code: 2 });
  t.regex(joinable.stderr, /--port 0 is for a local cluster/);
});
