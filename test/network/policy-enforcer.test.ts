/**
 * Tests that a Pod is connected to the network only after its NetworkPolicies, including its new address, are applied.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { createSimDataplane, createSimDataplaneHost } from '#src/sim/dataplane.ts';
import { createNetworkPolicyEnforcer } from '#src/network/policy-enforcer.ts';
import type { Dataplane, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import { createServerCache } from '#src/client/cache.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { objectsFixture } from '#test/support/objects-fixture.ts';

const PODS = { group: '', version: 'v1', resource: 'pods' };
const POLICIES = { group: 'networking.k8s.io', version: 'v1', resource: 'networkpolicies' };
const place = { namespace: 'default' };

test("NetworkPolicy rules are applied before a Pod is connected, even before the API has the Pod's address", async (t) => {
  const f = objectsFixture();
  const seen: string[] = [];
  const dataplane: Dataplane = {
    ...createSimDataplane(createSimDataplaneHost()),
    applyPolicies(policies: readonly PodNetworkPolicy[]) {
      seen.push(`rules for ${policies.map(({ ip }) => ip).join()}`);
      return Promise.resolve();
    },
    attachPod({ ip }) {
      seen.push(`connected ${ip}`);
      return Promise.resolve();
    },
  };
  const cache = createServerCache({
    client: f.admin,
    clock: f.clock,
    log: f.log,
    random: createSimRandom(createPrng(1)),
  });
  const network = createNetworkPolicyEnforcer({ cache, clock: f.clock, log: f.log, dataplane, nodeName: 'n1' });
  const guarded = network.guarded(dataplane);
  network.start();
  const attach = async (name: string, ip: string, fileUid?: string): Promise<void> => {
    const annotations = fileUid ? { 'kubernetes.io/config.mirror': fileUid.replaceAll('-', '') } : {};
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name, ...place, annotations },
      spec: { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }] },
    };
    const made: KubeObject = await f.run(f.admin.create(PODS, pod as KubeObject, place));
    const podUid = fileUid ?? made.metadata?.uid ?? '';
    await f.run(guarded.attachPod({ podUid, ip, netnsPath: '/proc/1/ns/net' }));
  };
  await attach('open', '10.1.0.2');
  t.is(seen.at(-1), 'connected 10.1.0.2');
  const policy = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata: { name: 'p', ...place } };
  await f.run(f.admin.create(POLICIES, { ...policy, spec: { podSelector: {} } } as KubeObject, place));
  seen.length = 0;
  await attach('closed', '10.1.0.3');
  t.deepEqual(seen.slice(-2), ['rules for 10.1.0.2,10.1.0.3', 'connected 10.1.0.3']);
  // Attach a static Pod, which the API has only as a mirror Pod.
  await attach('static', '10.1.0.4', '01234567-89ab-cdef-0123-456789abcdef');
  t.deepEqual(seen.slice(-2), ['rules for 10.1.0.2,10.1.0.3,10.1.0.4', 'connected 10.1.0.4']);
  network.stop();
});

test('the rule that admits the Ingress proxies gains the address of a server that joins', async (t) => {
  const f = objectsFixture();
  let admitted: readonly string[] | undefined;
  const dataplane: Dataplane = {
    ...createSimDataplane(createSimDataplaneHost()),
    async applyPolicies(policies) {
      admitted = policies[0]?.ingress?.[0]?.peers?.ips;
    },
    attachPod: async () => undefined,
  };
  const { clock, log } = f;
  const cache = createServerCache({ client: f.admin, clock, log, random: createSimRandom(createPrng(1)) });
  const network = createNetworkPolicyEnforcer({ cache, clock, log, dataplane, nodeName: 'n1' });
  network.start();
  const create = (resource: typeof PODS, object: object) => f.run(f.admin.create(resource, object as KubeObject));
  const from = [{ namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'ingress-nginx' } } }];
  await create(POLICIES, { metadata: { name: 'p', ...place }, spec: { podSelector: {}, ingress: [{ from }] } });
  const spec = { nodeName: 'n1', containers: [{ name: 'c', image: 'i' }] };
  const { metadata } = await create(PODS, { metadata: { name: 'web', ...place }, spec });
  await f.run(network.guarded(dataplane).attachPod({ podUid: metadata?.uid ?? '', ip: '10.1.0.2', netnsPath: '' }));
  t.deepEqual(admitted, []);
  const labels = { 'node-role.kubernetes.io/control-plane': '' };
  await create({ ...PODS, resource: 'nodes' }, { metadata: { name: 'n2', labels }, spec: { podCIDR: '10.1.2.0/24' } });
  await f.run(new Promise<void>((resolve) => clock.after(2000, resolve)));
  t.deepEqual(admitted, ['10.1.2.1']);
  network.stop();
});
