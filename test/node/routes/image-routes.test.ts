/** Tests of the permissions for /cluster/v1/images and for the list of loaded images behind it. */
import test from 'ava';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import { readManifests } from '#src/host/manifests.ts';
import { architectureWarnings, imageRoutes } from '#src/node/routes/image-routes.ts';
import { findRoute, type RoutePermissionsFor } from '#src/server/apiserver/route.ts';
import { matchingNodeAuthorizerRule } from '#src/server/registry/auth/node-authorizer.ts';
import { CLUSTER_ROLES, CONFIG_MAPS } from '#src/api/resources.ts';
import type { KubeObject } from '#src/api/object.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const RBAC = 'rbac.authorization.k8s.io';

test("the image-loader role in a namespace may list, load and remove only that namespace's images", async (t) => {
  const { admin, registry, clock, run } = await apiFixture();
  const role = (await readManifests()).find(({ metadata }) => metadata?.name === 'kontiki:image-loader');
  await run(admin.create(CLUSTER_ROLES, role ?? {}));
  const binding = {
    metadata: { name: 'ci', namespace: 'default' },
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'kontiki:image-loader' },
    subjects: [{ apiGroup: RBAC, kind: 'User', name: 'ci' }],
  };
  await run(admin.create({ group: RBAC, version: 'v1', resource: 'rolebindings' }, binding as KubeObject));
  const routes = imageRoutes({ images: undefined as never, client: admin, clock });
  const ask = (method: string, path: string, query: string) => (): void => {
    const [, permissions] = findRoute(routes, { method, url: path })!.needs as readonly [
      'signed-in',
      RoutePermissionsFor,
    ];
    const [permission] = permissions({ method, path, query: new URLSearchParams(query) });
    if ('resource' in permission) registry.requireAllowed({ ...permission, identity: { user: 'ci', groups: [] } });
  };
  for (const method of ['GET', 'POST', 'DELETE']) {
    t.notThrows(ask(method, '/cluster/v1/images', 'namespace=default'));
    for (const query of ['', 'namespace=', 'namespace=kube-system']) t.throws(ask(method, '/cluster/v1/images', query));
  }
  t.throws(ask('POST', '/cluster/v1/images/push', 'namespace=default'));
});

test('a node may read the list of loaded images, and may not change it', (t) => {
  const may = (verb: string, name: string): boolean =>
    matchingNodeAuthorizerRule('a1', { verb, resource: CONFIG_MAPS, ...LOADED_IMAGES_CONFIG_MAP, name }) !== undefined;
  t.deepEqual(
    [may('get', LOADED_IMAGES_CONFIG_MAP.name), may('update', LOADED_IMAGES_CONFIG_MAP.name), may('get', 'backups')],
    [true, false, false],
  );
});

test('loading an image warns only if no node has its architecture', (t) => {
  const node = (architecture: string): KubeObject => ({ metadata: { labels: { 'kubernetes.io/arch': architecture } } });
  t.deepEqual(architectureWarnings(['arm64'], [node('amd64'), node('arm64')]), []);
  t.regex(architectureWarnings(['arm64'], [node('amd64')]).join(), /image for arm64, .* --platform linux\/amd64/);
});
