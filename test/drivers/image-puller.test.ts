/** Tests which present images run under the pull policy Always, while no registry has them. */
import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { createInstalledImageRecords } from '#src/drivers/engines/image-receipts.ts';
import { createPulledImages } from '#src/drivers/engines/pulled-images.ts';
import { createImageAccessControl } from '#src/drivers/image-access.ts';
import { originOfDockerImage } from '#src/drivers/docker/images.ts';
import { createImagePuller, type ImageOrigin } from '#src/drivers/image-puller.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const cases: [title: string, origin: ImageOrigin | undefined, want: { runs: boolean; pulls: number }][] = [
  ['an image that was built here runs, and no registry is asked', 'built', { runs: true, pulls: 0 }],
  ['an image of unknown origin runs after its pull has failed', 'unknown', { runs: true, pulls: 1 }],
  ["a registry's image does not run", 'registry', { runs: false, pulls: 1 }],
  ['on a real machine, no image runs', undefined, { runs: false, pulls: 1 }],
];
for (const [title, origin, want] of cases)
  test(`with the policy Always and no registry, ${title}`, async (t) => {
    let pulls = 0;
    const { ensure } = createImagePuller(
      {
        findLocal: () => Promise.resolve({ imageId: 'sha256:1', pulled: false, bytes: 1, user: '' }),
        originOf: origin && (() => origin),
        pull() {
          pulls += 1;
          return Promise.reject(new KontikiError('RUNTIME_IMAGE_PULL', 'pull access denied', 'later'));
        },
        list: () => Promise.resolve([]),
        load: () => Promise.resolve([]),
      },
      {
        access: createImageAccessControl(undefined, undefined),
        pulled: createPulledImages(undefined),
        receipts: createInstalledImageRecords(undefined),
        log: memoryLog(),
      },
    );
    const [{ status }] = await Promise.allSettled([ensure('app', 'Always')]);
    t.deepEqual({ runs: status === 'fulfilled', pulls }, want);
  });

test('a built image that was pushed under another name is still built under its own', (t) => {
  const pushed = { RepoDigests: [`localhost:5001/app@sha256:${'0'.repeat(64)}`] };
  t.is(originOfDockerImage('app', pushed), 'built');
  t.is(originOfDockerImage('localhost:5001/app:latest', pushed), 'registry');
  t.is(originOfDockerImage('docker.io/library/nginx', { RepoDigests: [`nginx@sha256:${'0'.repeat(64)}`] }), 'registry');
});
