/**
 * The fixture for conformance tests that wait for a controller: the controllers over an in-memory registry, with Pods
 * that become ready.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { type ResourceRef, PODS } from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';

export interface Plane extends ControlPlane {
  /** Applies a merge patch, and then lets time pass. */
  change<T extends KubeObject>(resource: ResourceRef, name: string, body: object, subresource?: string): Promise<T>;
  read<T extends KubeObject>(resource: ResourceRef, name: string): Promise<T>;
  pods(): Promise<Pod[]>;
}

export async function running(): Promise<Plane> {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(1_000);
  const { admin } = plane;
  const run = async <T>(asked: Promise<T>): Promise<T> => await plane.run(asked);
  const read = async <T extends KubeObject>(resource: ResourceRef, name: string): Promise<T> =>
    await run(admin.get<T>(resource, name, { namespace }));
  return {
    ...plane,
    read,
    async change(resource, name, body, subresource) {
      const place = { namespace, ...(subresource === undefined ? {} : { subresource }) };
      await run(admin.patch(resource, name, { type: 'merge', body }, place));
      await plane.pass(5_000);
      return await read(resource, name);
    },
    pods: async () => (await run(admin.list<Pod>(PODS, { namespace }))).items,
  };
}

/** Creates an object and lets the leader's controllers process it. */
export async function made(plane: Plane, resource: ResourceRef, object: object): Promise<void> {
  await plane.run(plane.admin.create(resource, object as KubeObject));
  await plane.pass(5_000);
}
