/** Tests of the registry credentials sent to Docker, and of the pull failures that Docker reports. */
import test from 'ava';
import { buildRegistryAuth, imagePullProgressError } from '#src/drivers/docker/pull.ts';

test("the credentials sent to Docker name the image's registry, never a wildcard pattern", (t) => {
  const login = { registry: '*.example.com/team', username: 'u', password: 'p' };
  const serverOf = (image: string): string => buildRegistryAuth(image, login).serveraddress;
  t.is(serverOf('r.example.com:5000/team/app:1'), 'r.example.com:5000');
  for (const image of ['nginx', 'docker.io/team/app', 'index.docker.io/library/nginx'])
    t.is(serverOf(image), 'https://index.docker.io/v1/');
});

for (const [line, want] of [
  [{ status: 'Pulling' }, undefined],
  [{ errorDetail: { message: 'denied' } }, 'denied'],
  [{ error: 'denied' }, 'denied'],
  [{ error: 'short', errorDetail: { code: 1, message: 'long' } }, 'long'],
  [{ errorDetail: {} }, 'the engine failed without saying why'],
  [{ error: '', errorDetail: null }, undefined],
  [null, undefined],
] as const)
  test(`docker: imagePullProgressError classifies ${JSON.stringify(line)} in a pull's progress stream`, (t) =>
    t.is(imagePullProgressError(line), want));
