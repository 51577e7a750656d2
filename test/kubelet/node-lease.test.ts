import test from 'ava';
import type { Lease } from '#src/api/objects/namespace.ts';
import type { Client } from '#src/client/client.ts';
import { LEASES } from '#src/api/resources.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { nextLeaseRenewalDelayMs } from '#src/kubelet/node-lease.ts';
import { bench } from './bench.ts';
import { csiLab } from './csi-lab.ts';

const leaseRenewMs = 10_000;

for (const [wallMs, pauseMs, why] of [
  [1_000_000, 10_000, 'a renewal in time is followed by the next moment'],
  [1_000_300, 9700, 'one that was late does not put off the next'],
  [1_004_000, 6000, 'a node that starts joins the others'],
  [999_999, 10_001, 'a timer that fires too early does not renew twice'],
  [1_007_600, 12_400, 'a retry just before the moment counts as its renewal'],
] as const)
  test(`nodes of one machine renew their leases together: ${why}`, (t) => {
    t.is(nextLeaseRenewalDelayMs({ leaseRenewMs, isOneOfMany: true }, wallMs), pauseMs);
    // Nodes on separate machines do not align their renewals, because thousands of renewals at once would delay other
    // writes.
    t.is(nextLeaseRenewalDelayMs({ leaseRenewMs }, wallMs), leaseRenewMs);
  });

for (const [what, resource, hangsMax] of [
  ['every request for the Node', 'nodes', Infinity],
  ['one renewal', 'leases', 1],
] as const)
  test(`the node's Lease is renewed within the grace period while ${what} hangs`, async (t) => {
    const node = await bench(t);
    const client = node.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes'] });
    let hangs = 0;
    const hanging = <T>(of: { resource: string }, call: () => Promise<T>): Promise<T> =>
      of.resource === resource && hangs-- > 0 ? new Promise(() => undefined) : call();
    const slow: Client = {
      ...client,
      get: (of, ...rest) => hanging(of, () => client.get(of, ...rest)),
      update: (of, ...rest) => hanging(of, () => client.update(of, ...rest)),
    };
    node.crash();
    node.boot(slow);
    await node.pass(1000);
    hangs = hangsMax;
    await node.pass(35_000);
    const { spec } = await node.run(node.admin.get<Lease>(LEASES, 'n1', { namespace: 'kube-node-lease' }));
    t.true(node.clock.wallMs() - Date.parse(spec?.renewTime ?? '') <= leaseRenewMs);
  });

test('a node with a replicated volume uses a 20 s Lease and renews it twice as often, until it announces its shutdown', async (t) => {
  const l = await csiLab(t, REPLICATED_VOLUME_DRIVER);
  const lease = async () => (await l.run(l.admin.get<Lease>(LEASES, 'n1', { namespace: 'kube-node-lease' }))).spec;
  await l.addVolume('other', l.slow);
  await l.addPod('other', 'other');
  await l.pass(15_000);
  t.is((await lease())?.leaseDurationSeconds, 40);
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await l.pass(15_000);
  const renewals = new Set<unknown>();
  for (let second = 0; second < 20; second += 1) {
    renewals.add((await lease())?.renewTime);
    await l.pass(1000);
  }
  t.true(renewals.size >= 4);
  t.is((await lease())?.leaseDurationSeconds, 20);
  await l.run(l.bench.kubelet.extendLease());
  t.is((await lease())?.leaseDurationSeconds, 40);
  await l.pass(10_000);
  t.is((await lease())?.leaseDurationSeconds, 40);
});
