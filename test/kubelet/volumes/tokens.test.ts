/**
 * Tests of a Pod's ServiceAccount tokens and their projected volumes: a token is requested once and renewed in time,
 * and a volume is rewritten only when it changed.
 */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodReferenceLookup } from '#src/kubelet/spec/environment.ts';
import { createPodTokens } from '#src/kubelet/volumes/tokens.ts';
import { mountVolumes, type VolumeSources } from '#src/kubelet/volumes/volumes.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { createSimRuntimeHost } from '#src/sim/runtime-host.ts';
import { createSimVolumes } from '#src/sim/volumes.ts';
import type { TokenRequestObject } from '#src/server/registry/tokens/token-request.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { runFor, settle } from '#test/support/virtual.ts';

const POD: Pod = {
  metadata: { name: 'p', namespace: 'default', uid: 'u1' },
  spec: {
    containers: [{ name: 'main', image: 'x' }],
    serviceAccountName: 'builder',
    volumes: [
      {
        name: 'access',
        projected: {
          sources: [
            { serviceAccountToken: { path: 'token', expirationSeconds: 1000 } },
            { configMap: { name: 'roots', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
            { secret: { name: 'key' } },
            { downwardAPI: { items: [{ path: 'namespace', fieldRef: { fieldPath: 'metadata.namespace' } }] } },
          ],
          defaultMode: 0o640,
        },
      },
    ],
  },
};

function bench() {
  const world = createSimWorld();
  const clock = world.clock();
  const asked: { account: object; spec: TokenRequestObject['spec'] }[] = [];
  const failures: string[] = [];
  const api = { fails: false, aheadMs: 0 };
  const tokens = createPodTokens({
    clock,
    client: {
      requestToken: async (account, request) => {
        if (api.fails) throw new Error('no leader');
        asked.push({ account, spec: request.spec });
        const lifeMs = (request.spec?.expirationSeconds ?? 0) * 1000;
        const expirationTimestamp = new Date(clock.wallMs() + api.aheadMs + lifeMs).toISOString();
        return { ...request, status: { token: `token ${asked.length}`, expirationTimestamp } };
      },
    },
    onFailure: (why) => failures.push(why),
  });
  return { world, clock, tokens, asked, failures, api };
}

const SOURCE = { path: 'token', expirationSeconds: 1000 };

test('a ServiceAccount token is bound to its Pod and renewed at 80 % of its lifetime', async (t) => {
  const { world, tokens, asked } = bench();
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  await runFor(world, 799_000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  await runFor(world, 2000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 2');
  t.deepEqual(asked[0], {
    account: { namespace: 'default', name: 'builder' },
    spec: {
      audiences: [],
      expirationSeconds: 1000,
      boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name: 'p', uid: 'u1' },
    },
  });
});

test('a long-lived ServiceAccount token is renewed after one day', async (t) => {
  const { world, tokens } = bench();
  const source = { path: 'token', expirationSeconds: 10 * 86_400 };
  await tokens.tokenFor(POD, source);
  await runFor(world, 86_000_000);
  t.is(await tokens.tokenFor(POD, source), 'token 1');
  await runFor(world, 500_000);
  t.is(await tokens.tokenFor(POD, source), 'token 2');
});

test('ServiceAccount tokens are cached separately for each audience', async (t) => {
  const { tokens, asked } = bench();
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  t.is(await tokens.tokenFor(POD, { ...SOURCE, audience: 'vault' }), 'token 2');
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  t.deepEqual(asked[1]?.spec?.audiences, ['vault']);
});

test('when a token cannot be renewed, the old token is used until it expires', async (t) => {
  const { world, tokens, api, failures } = bench();
  await tokens.tokenFor(POD, SOURCE);
  api.fails = true;
  await runFor(world, 900_000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  t.deepEqual(failures, ['no leader']);
  await runFor(world, 101_000);
  await t.throwsAsync(tokens.tokenFor(POD, SOURCE), { message: 'no leader' });
});

test('a projected volume contains all its sources, and is rewritten only when one of them changes', async (t) => {
  const { world, clock, tokens } = bench();
  const host = createSimRuntimeHost(world);
  const sim = createSimVolumes(host, clock);
  let writes = 0;
  const volumes: Volumes = { ...sim, write: async (volume) => ((writes += 1), await sim.write(volume)) };
  const data = { 'ca.crt': 'one' };
  const references: PodReferenceLookup = {
    configMap: async () => ({ metadata: {}, data: { ...data, more: 'x' } }),
    secret: async () => ({ metadata: {}, data: { pass: btoa('word') } }),
    services: () => [],
    claim: async () => undefined,
    volume: async () => undefined,
    csiDriver: async () => undefined,
    attachment: async () => undefined,
    secretIn: async () => undefined,
  };
  const from: VolumeSources = {
    facts: { podIp: '', hostIp: '', nodeName: '' },
    references,
    tokens,
    client: undefined as never,
  };
  const first = await settle(world, mountVolumes(volumes, POD, from));
  const files = () =>
    Object.fromEntries(
      Object.entries(host.volumes.get('u1/access') ?? {}).map(([name, file]) => [
        name,
        [new TextDecoder().decode(file.content), file.mode],
      ]),
    );
  const want = { token: 'token 1', 'ca.crt': 'one', pass: 'word', namespace: 'default' };
  t.deepEqual(files(), Object.fromEntries(Object.entries(want).map(([name, text]) => [name, [text, 0o640]])));
  const second = await settle(world, mountVolumes(volumes, POD, from, first));
  t.is(writes, 1);
  t.deepEqual(second.paths, first.paths);
  data['ca.crt'] = 'two';
  const third = await settle(world, mountVolumes(volumes, POD, from, second));
  t.is(writes, 2);
  t.deepEqual(files()['ca.crt'], ['two', 0o640]);
  await runFor(world, 801_000);
  await settle(world, mountVolumes(volumes, POD, from, third));
  t.is(writes, 3);
  t.deepEqual(files()['token'], ['token 2', 0o640]);
});

test('a ServiceAccount token is renewed after a large wall clock jump, which invalidates its timestamps', async (t) => {
  const { clock, tokens } = bench();
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  clock.jumpWall(-5000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  clock.jumpWall(-2 * 3_600_000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 2');
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 2');
});

test('a token issued by a server whose clock was ahead is replaced after a minute', async (t) => {
  const { world, api, tokens } = bench();
  api.aheadMs = 20 * 86_400_000;
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 1');
  api.aheadMs = 0;
  await runFor(world, 61_000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 2');
  await runFor(world, 61_000);
  t.is(await tokens.tokenFor(POD, SOURCE), 'token 2');
});
