/** Tests what a taken-over telemetry process can get from its node by asking. The test plays that process. */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { parse } from 'yaml';
import { KontikiError } from '#src/base/errors.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { ListedContainerLog, LogFileChunk } from '#src/base/ports/machine-files.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { NodeCache } from '#src/client/cache.ts';
import { createMachineFiles } from '#src/telemetry/logs/files/folder.ts';
import { createPodTelemetryHandlers } from '#src/telemetry/pods.ts';
import { createTelemetryRpcChannel, type TelemetryRpcMessage } from '#src/telemetry/rpc-channel.ts';
import { readLogSettingsWithSecrets } from '#src/telemetry/settings.ts';
import { createTelemetry } from '#src/telemetry/telemetry.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { CONFIG_MAPS, SECRETS } from '#test/support/ingress-lab.ts';

const LOG = 'web_shop_main-abc.log';

async function playTelemetry(t: ExecutionContext) {
  const plane = await controlPlane();
  const { admin: client, clock, log, run } = plane;
  const data = mkdtempSync(join(tmpdir(), 'kontiki-requests-'));
  t.teardown(() => rmSync(data, { recursive: true }));
  for (const folder of ['logs/containers', 'logs/pods/shop_web_u1/main'])
    mkdirSync(join(data, folder), { recursive: true });
  const logFile = join(data, 'logs/pods/shop_web_u1/main/0.log');
  writeFileSync(logFile, 'one\n');
  writeFileSync(join(data, 'pki.json'), 'key\n');
  symlinkSync('../pods/shop_web_u1/main/0.log', join(data, 'logs/containers', LOG));

  /** What the node has asked of its engine and of other nodes. */
  const passedOn: string[] = [];
  const passOn = (what: string): Promise<never> => {
    passedOn.push(what);
    return Promise.reject(new KontikiError('AWAY', 'nothing answers', 'later'));
  };
  let toNode = (_message: unknown): void => undefined;
  const own = createTelemetryRpcChannel({ clock, send: (message) => toNode(message), questions: () => ({}) });
  const companions: HelperProcesses = {
    logFile: (name) => name,
    folder: (name) => name,
    start(_command, on) {
      toNode = on.message;
      return { send: (message) => 'id' in message && own.take(message as TelemetryRpcMessage), end: () => undefined };
    },
  };
  const files = createMachineFiles(join(data, 'logs'), clock);
  const idle = { start: () => undefined, stop: () => undefined, onChange: () => undefined };
  const telemetry = createTelemetry({
    companions,
    clock,
    log,
    files,
    peers: {
      onStream: () => undefined,
      openStream: (node: string, _method: string, { question }: { question: string }) =>
        passOn(`${question} to ${node}`),
    } as unknown as Peers,
    nodeName: 'n1',
    nodes: () => ['n1', 'n2', 'n3'],
    leader: () => 'n3',
    version: 'v0.0.0',
    settings: { maxSizeMb: 16, maxAgeHours: 1 },
    pods: createPodTelemetryHandlers({
      cache: { podsOf: () => idle } as unknown as NodeCache,
      client,
      clock,
      files,
      runtime: { logs: passOn } as Pick<Runtime, 'logs'>,
      nodeName: 'n1',
      settings: () => readLogSettingsWithSecrets(client, parse),
    }),
  });
  telemetry.start();
  t.teardown(() => telemetry.stop());
  await plane.pass(5000);
  const ask = (question: string, body: unknown): Promise<unknown> => run(own.ask(question, body, { timeoutMs: 5000 }));
  return { plane, ask, passedOn, logFile };
}

test('telemetry gets the Secrets that the log settings name, whichever it asks for', async (t) => {
  const { plane, ask } = await playTelemetry(t);
  const create = (resource: typeof SECRETS, kind: string, name: string, rest: object): Promise<unknown> =>
    plane.run(
      plane.admin.create(resource, { apiVersion: 'v1', kind, metadata: { name, namespace: 'kube-system' }, ...rest }),
    );
  for (const name of ['loki', 'backups'])
    await create(SECRETS, 'Secret', name, { stringData: { token: `of ${name}` } });
  const text = 'send: [{ loki: "http://loki", headers: { authorization: { secret: loki, key: token } } }]';
  await create(CONFIG_MAPS, 'ConfigMap', 'telemetry', { data: { 'logs.yaml': text } });
  const { secrets } = (await ask('logs.settings', { secrets: ['backups'] })) as { secrets: object };
  t.deepEqual(secrets, { loki: { token: 'of loki' } });
});

test("telemetry reads the logs of its node's containers, and no other file or container", async (t) => {
  const { ask, passedOn } = await playTelemetry(t);
  t.like((await ask('files.logs', null)) as ListedContainerLog[], [{ name: LOG, id: 'abc', file: { size: 4 } }]);
  t.deepEqual(((await ask('files.read', { name: LOG })) as LogFileChunk).bytes, new TextEncoder().encode('one\n'));
  t.is(await ask('files.read', { name: '../../pki.json' }), undefined);
  const from = { inode: 1, offset: -1, tail: '' };
  await t.throwsAsync(ask('files.read', { name: LOG, from }), { code: 'TELEMETRY_REFUSED' });
  await t.throwsAsync(ask('logs.output', { id: 'another' }), { code: 'RUNTIME_NOT_FOUND' });
  await t.throwsAsync(ask('logs.output', { id: 'abc' }), { code: 'AWAY' });
  t.deepEqual(passedOn, ['abc']);
});

test('a request for a log that is repeated, because its answer was lost, gets the same lines', async (t) => {
  const { ask, logFile } = await playTelemetry(t);
  await ask('files.logs', null);
  const { position: from } = (await ask('files.read', { name: LOG })) as LogFileChunk;
  appendFileSync(logFile, 'two\n');
  const lost = (await ask('files.read', { name: LOG, from })) as LogFileChunk;
  t.like(lost, { bytes: new TextEncoder().encode('two\n'), hasLost: false });
  t.deepEqual(await ask('files.read', { name: LOG, from }), lost);
});

test('telemetry may read the metrics of other nodes, but not their logs or objects, and cannot configure them', async (t) => {
  const { ask, passedOn } = await playTelemetry(t);
  const askOthers = (question: string): Promise<unknown> => ask('others', { question, body: null, timeoutMs: 1000 });
  for (const question of ['metrics.use', 'logs.search', 'logs.keep', 'objects.keep', 'traces.search'])
    await t.throwsAsync(askOthers(question), { code: 'TELEMETRY_REFUSED' });
  await askOthers('metrics.select');
  t.deepEqual(passedOn, ['metrics.select to n2', 'metrics.select to n3']);
});

test('only the leader is asked for rules and alerts, so a dead follower does not delay them', async (t) => {
  const { ask, passedOn } = await playTelemetry(t);
  await ask('others', { question: 'metrics.groups', body: null, timeoutMs: 1000 });
  t.deepEqual(passedOn, ['metrics.groups to n3']);
});
