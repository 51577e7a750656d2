/**
 * Tests that, while a federation has no majority, propagated objects report how old their information about other
 * clusters is.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import { EVENTS_RESOURCE } from '#src/client/event-recorder.ts';
import type { Federation } from '#src/federation/federation.ts';
import { reportFederationStaleness } from '#src/node/federation/federation-age.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { explainWhyWaiting } from '#src/health/why/why.ts';
import { clusters, createPolicy, createWeb, NAMESPACE } from '#test/federation/workloads/clusters.ts';

const BINDINGS = { group: 'work.karmada.io', version: 'v1alpha2', resource: 'resourcebindings' };
type Binding = KubeObject & { status?: { conditions?: { type: string; message?: string }[] } };

test('without a federation majority, a ResourceBinding gets a condition with the time of the loss, which is cleared when the majority returns', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  await createWeb(a, 2);
  await createPolicy(a, {});
  await c.pass(6_000);
  const { admin, clock, log, run } = a;
  let confirmedAtMs: number | undefined;
  const ageMs = (): number => clock.monotonicMs() - (confirmedAtMs ?? clock.monotonicMs());
  const work = reportFederationStaleness({
    client: admin,
    clock,
    log,
    random: createSimRandom(createPrng(4)),
    term: () => 1,
  });
  const end = work({ reader: { ageMs } } as unknown as Federation);
  t.teardown(end);
  const told = async (): Promise<string | undefined> => {
    const binding = await run(admin.get<Binding>(BINDINGS, 'web-deployment', { namespace: NAMESPACE }));
    t.true((binding.status?.conditions?.length ?? 0) >= 2, 'the other conditions stay');
    return binding.status?.conditions?.find(({ type }) => type === 'Current')?.message;
  };
  const reasons = async (): Promise<string[]> => {
    const { items } = await run(admin.list<Event>(EVENTS_RESOURCE, { namespace: NAMESPACE }));
    return items.flatMap(({ reason = '' }) => (reason.startsWith('Status') ? [reason] : []));
  };
  await c.pass(10_000);
  t.is(await told(), undefined);

  confirmedAtMs = clock.monotonicMs();
  const since = new Date(clock.wallMs()).toISOString().slice(0, 19);
  await c.pass(25_000);
  t.is(await told(), undefined, 'elections take a while');
  await c.pass(15_000);
  t.true((await told())?.includes(`since ${since}Z`), await told());
  t.deepEqual(await reasons(), ['StatusNotCurrent']);
  const nobody = async (): Promise<undefined> => await Promise.resolve(undefined);
  const sources = { client: admin, nowMs: 0, controller: nobody, kubelet: nobody, placement: nobody };
  const { chain } = await run(explainWhyWaiting(sources, { type: 'deployment', namespace: NAMESPACE, name: 'web' }));
  t.regex(chain[0]?.warning ?? '', /no new placements are made/);

  confirmedAtMs = undefined;
  await c.pass(10_000);
  t.is(await told(), undefined);
  t.deepEqual(await reasons(), ['StatusNotCurrent', 'StatusCurrent']);
});
