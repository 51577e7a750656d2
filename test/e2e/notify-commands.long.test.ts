/** The commands of `kontiki notify` on one real node, with a webhook on loopback. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { createLab, eventually, kubectlPath } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

needs(`kubectl and ${READABLE_CHECKOUT}`, kubectlPath !== undefined && canRunUnprivileged())(
  'a receiver is tested and added, gets a crashing Pod without its log, and is silenced and removed',
  async (t) => {
    t.timeout(600_000);
    const requests: { path: string; body: string }[] = [];
    const server = createServer((request, response) => {
      void readText(request).then((body) => {
        requests.push({ path: request.url ?? '', body });
        response.writeHead(request.url === '/revoked' ? 403 : 200).end('invalid_token');
      });
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const lab = await createLab({ runtime: 'process', nodes: 1, user: 'nobody', hostNetwork: true, telemetry: true });
    t.teardown(() => lab.close());
    t.is((await lab.up()).code, 0);
    const notify = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await lab.kontiki('notify', ...args);
      return `${code} ${stdout}${stderr}`;
    };
    const received = (path: string, text: string): Promise<string> =>
      eventually(
        `'${text}' at ${path}`,
        60_000,
        async () => requests.find((one) => one.path === path && one.body.includes(text))?.body,
      );

    // The delay needs no receiver, and the first survey after it already follows the shorter one.
    t.regex(await notify('delay', '10s'), /^0 nobody is told/);
    await lab.kubectl('run', 'broken', '--image=none', '--command', '--', '/bin/sh', '-c', 'echo c4nary; exit 3');
    await eventually('the first receiver', 30_000, async () =>
      (await notify('add', `${base}/t0ken`)).startsWith('0 webhook: '),
    );
    t.regex(await notify('add', `${base}/revoked`), /^1 .*nothing was added: it answered 403 invalid_token/);
    t.regex(await notify('add', `${base}/a`, '-n', 'shpo'), /^1 .*there is no namespace 'shpo'/);
    t.regex(await notify('add', `${base}/a`, '--name', 'webhook'), /^1 .*'webhook' twice/);
    t.regex(await notify('add', `${base}/logs`, '--logs'), /^0 webhook-2: /);
    t.regex(await notify('test', 'webhook'), /^0 webhook: .* took the test/);
    t.notRegex(await notify('list', '--json'), /t0ken/);

    t.notRegex(await received('/t0ken', 'PROBLEM Pod default/broken: Keeps crashing'), /c4nary/);
    await received('/logs', 'its log ends with: c4nary');

    t.regex(await notify('silence', '2h'), /^0 .*the cluster is silenced until/s);
    t.regex(await notify('silence', 'off'), /^0 (?!.*silenced)/s);
    t.regex(await notify('remove', 'hook'), /^1 .*there is no receiver 'hook'/);
    t.regex(await notify('remove', 'webhook'), /^0 NAME.*\nwebhook-2 [^\n]*yes\na problem/);
  },
);
