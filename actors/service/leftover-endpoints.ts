/**
 * Deletes the ownerless Endpoints of a Service that an API server of an earlier release deleted during an upgrade.
 * Newer servers delete both together (src/server/registry/services/service-endpoints.ts).
 */
import { ENDPOINTS } from '#src/api/resources.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { createKeyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';

export function deleteLeftoverEndpoints(context: ControllerContext): ControlLoop {
  const { services, endpoints } = context.informers;
  const loop = createKeyedLoop(context, {
    name: 'left-endpoints',
    // Start with no keys: Endpoints without a Service may be waiting for it to be created, so cleanup happens only
    // after an observed Service deletion.
    keys: () => [],
    async handle(key, term) {
      const [namespace = '', name = '', uid = ''] = key.split('/');
      if (services.get(namespace, name) !== undefined) return;
      await context.write(term, {
        verb: 'delete',
        resource: ENDPOINTS,
        namespace,
        name,
        options: { preconditions: { uid } },
      });
    },
  });
  services.onChange((type, { metadata: { namespace = '', name = '', resourceVersion } }) => {
    const left = type === 'DELETED' ? endpoints.get(namespace, name)?.metadata : undefined;
    if (left === undefined || (left.ownerReferences ?? []).length > 0) return;
    // Endpoints that were written after the deletion are meant for the next Service of this name.
    if (Number(left.resourceVersion) < Number(resourceVersion)) loop.enqueue(`${namespace}/${name}/${left.uid}`);
  });
  return loop;
}
