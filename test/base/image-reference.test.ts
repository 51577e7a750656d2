import test from 'ava';
import { fullImageName, imageRepositoryOf, parseImageReference } from '#src/base/image-reference.ts';

for (const [image, registry, path, version] of [
  ['nginx', 'docker.io', 'library/nginx', ''],
  ['nginx:1.27', 'docker.io', 'library/nginx', ':1.27'],
  ['team/app', 'docker.io', 'team/app', ''],
  ['index.docker.io/nginx', 'docker.io', 'library/nginx', ''],
  ['localhost/app', 'localhost', 'app', ''],
  ['127.0.0.1:5000/team/app:1@sha256:abc', '127.0.0.1:5000', 'team/app', ':1@sha256:abc'],
  ['[::1]:5000/app@sha256:abc', '[::1]:5000', 'app', '@sha256:abc'],
  ['', 'docker.io', 'library/', ''],
] as const)
  test(`parseImageReference splits '${image}' into registry, path and version`, (t) => {
    t.deepEqual(parseImageReference(image), { registry, path, version });
    t.is(imageRepositoryOf(image), `${registry}/${path}`);
    t.is(fullImageName(image), `${registry}/${path}${version || ':latest'}`);
  });
