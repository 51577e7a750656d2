/** Objects that no built-in controller watches: ConfigMaps, Secrets and custom resources. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { OTHER_LANE } from '#src/search/model-checker/objects.ts';
import { ACTOR_STORY_DEFAULTS } from '#src/search/model-checker/story.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { modelOf } from './support.ts';

const DEFINITION = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'sites.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Cluster',
    names: { kind: 'Site', plural: 'sites' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', properties: { size: { type: 'integer', default: 1 } } } },
      },
    ],
  },
};
const SITE = { apiVersion: 'example.com/v1', kind: 'Site', metadata: { name: 'shop' } };
const mapWith = (data: object) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data });

async function objectsAfter(setup: KubeObject[], steps: StoryStep[]): Promise<KubeObject[]> {
  const model = await modelOf({ ...ACTOR_STORY_DEFAULTS, name: 'other objects', setup, steps });
  let state = model.first;
  for (const _ of steps) state = await model.after(state, model.survey(state).steps.at(-1)!);
  return state.lanes[OTHER_LANE]!.store.versions.map(({ object }) => object);
}

test('a custom resource gets the defaults of its definition, and can be changed and deleted', async (t) => {
  t.like(await objectsAfter([DEFINITION, SITE], []), [{ kind: 'Site', size: 1 }]);
  const grow = { do: 'patch', target: 'Site/shop', patch: '{"size":2}' } as const;
  t.like(await objectsAfter([DEFINITION, SITE], [grow]), [{ size: 2 }]);
  t.deepEqual(await objectsAfter([DEFINITION, SITE], [grow, { do: 'delete', target: 'Site/shop' }]), []);
});

test('a server-side apply removes what only its own last manifest had', async (t) => {
  const steps = [mapWith({ b: '2' }), mapWith({ c: '3' })].map(
    (object) => ({ do: 'apply', objects: [object], isServerSide: true }) as const,
  );
  const [map] = await objectsAfter([mapWith({ a: '1' })], steps);
  t.deepEqual((map as { data?: object }).data, { a: '1', c: '3' });
});
