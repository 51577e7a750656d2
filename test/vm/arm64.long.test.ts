/** Boots the arm64 package on a Debian 13 whose kernel has pages of 16 KiB. */
import test from 'ava';
import { needs } from '#test/support/needs.ts';
import { create } from './appetite.ts';
import { claimOf, failureOf, podOf, verify } from './site.ts';
import { canRunGuest, guestOfTestFile, resume } from './states.ts';

const guest = guestOfTestFile(test, 'arm64');

needs('root, qemu-system-arm, mmdebstrap, kmod, gcc-aarch64-linux-gnu, ssh and kubectl', canRunGuest('arm64'))(
  'arm64: Pods, a Service, an Ingress and replicated volumes work',
  async (t) => {
    t.timeout(3_600_000);
    await resume(guest, 'site');
    t.is(await guest.run('echo $(uname -m) $(getconf PAGESIZE)'), 'aarch64 16384\n');
    t.regex(await guest.kubectl('get --raw /version'), /linux\/arm64/);
    await verify(t, guest, 0);

    // Large direct requests are as large as the kernel's pages allow.
    const line = `busybox dd if=/bin/load of=/data/copy bs=4M oflag=direct conv=fsync count=4 &&
      busybox dd if=/data/copy bs=4M iflag=direct | busybox cmp -n 16777216 - /bin/load && echo same; exit 1`;
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'copies' } }];
    await create(guest, claimOf('copies'));
    await create(guest, podOf('copy', line, { volumeMounts: [{ name: 'data', mountPath: '/data' }] }, { volumes }));
    await failureOf(guest, 'copy');
    t.regex(await guest.kubectl('logs copy'), /^same$/m);
  },
);
