/**
 * The EndpointSlice mirroring controller. It creates EndpointSlices, which proxies read, for user-managed Endpoints of
 * a Service without a selector.
 */
import { defineController } from '#actors/controllers/define-controller.ts';
import { BY_SERVICE_INDEX } from '#actors/controllers/informers.ts';
import { wakeActorWithSameKey } from '#actors/controllers/wakes.ts';
import type { Endpoints, EndpointSlice } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, ENDPOINTS, SERVICES } from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { Write } from '#src/client/client.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import {
  ENDPOINTS_MIRROR_STATES,
  type EndpointsMirrorInput,
  type EndpointsMirrorPlan,
  MIRRORED_ADDRESSES_MAX,
  planEndpointsMirror,
  type WriteMirroredSlicesIntent,
} from './plan.ts';

export const endpointsMirrorController = defineController<
  Endpoints,
  EndpointsMirrorInput,
  EndpointsMirrorPlan,
  WriteMirroredSlicesIntent
>({
  kind: 'Endpoints',
  apiVersion: 'v1',
  resource: ENDPOINTS,
  component: 'endpoint-slice-mirroring-controller',
  wakes: [
    wakeActorWithSameKey(SERVICES),
    wakeActorWithSameKey(ENDPOINT_SLICES, ({ metadata }) => {
      const service = metadata?.labels?.[SERVICE_NAME_LABEL];
      return service === undefined ? undefined : `${metadata?.namespace ?? ''}/${service}`;
    }),
  ],
  observe: (endpoints, informers) => ({
    endpoints,
    service: informers.services.get(endpoints.metadata.namespace, endpoints.metadata.name ?? ''),
    slices: informers.endpointSlices.byIndex(BY_SERVICE_INDEX, objectCacheKey(endpoints)),
  }),
  plan: planEndpointsMirror,
  life: ENDPOINTS_MIRROR_STATES,
  perform: {
    async writeMirror({ create, update, remove, invalid, skipped }, { note, write }) {
      const place = ({ metadata }: EndpointSlice) => ({
        resource: ENDPOINT_SLICES,
        namespace: metadata.namespace ?? '',
        name: metadata.name ?? '',
      });
      await write([
        ...create.map((object): Write => ({ verb: 'create', ...place(object), object })),
        ...update.map((object): Write => ({ verb: 'update', resource: ENDPOINT_SLICES, object })),
        ...remove.map((object): Write => ({ verb: 'delete', ...place(object) })),
      ]);
      if (invalid > 0) {
        const message = `Skipped ${invalid} invalid IP addresses when mirroring to EndpointSlices`;
        note({ type: 'Warning', reason: 'InvalidIPAddress', message });
      }
      if (skipped > invalid) {
        const most = `A max of ${MIRRORED_ADDRESSES_MAX} addresses can be mirrored to EndpointSlices per Endpoints subset.`;
        const message = `${most} ${skipped} addresses were skipped`;
        note({ type: 'Warning', reason: 'TooManyAddressesToMirror', message });
      }
    },
  },
});
