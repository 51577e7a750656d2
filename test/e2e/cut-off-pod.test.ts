/** A StatefulSet's Pod that does not write to its volume, on a machine that is cut off or has lost its processes. */
import { DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { needs } from '#test/support/needs.ts';
import { ActLog } from './act-log.ts';
import { VolumeUnderTest } from './volume-under-test.ts';

const lacking = whyNoDiskMachines();
const withMachines = needs(lacking ?? 'machines with disks', lacking === undefined, { serial: true });

withMachines('no container of a replaced Pod acts beside its successor, also if it needs no disk', async (t) => {
  t.timeout(900_000);
  await DiskMachines.with(async (machines) => {
    const acts = new ActLog(machines);
    const volume = new VolumeUnderTest(machines, 'mailer');
    await volume.claim('64Mi');
    const labels = { app: 'mailer' };
    const containers = [
      {
        ...acts.container('reader', 'ls "$KONTIKI_VOLUME_DATA"'),
        volumeMounts: [{ name: 'data', mountPath: '/data' }],
      },
      acts.container('sidecar'),
    ];
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: volume.name } }];
    await machines.apply({
      apiVersion: 'apps/v1',
      kind: 'StatefulSet',
      metadata: { name: 'mailer' },
      spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers, volumes } } },
    });
    await acts.untilActsOn(machines.all);

    const { writer: first } = await volume.placement();
    const others = machines.all.filter((one) => one !== first);
    await first.withLinksCut(others, () => acts.untilActsOn(others));
    const { writer: second } = await volume.placement();
    t.deepEqual(acts.doubled, [], 'the machine was cut off, and has returned');

    await second.signalNode('KILL');
    await second.killVolumeProcess();
    await acts.untilActsOn(machines.all.filter((one) => one !== second));
    t.deepEqual(acts.doubled, [], 'the node and its volume process were killed');
  });
});
