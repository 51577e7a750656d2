/** The ports at which a Service reaches a Pod, as Kubernetes documents them, for the guarantees. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service, ServicePort } from '#src/api/objects/service.ts';

/** Returns the Service's ports with the Pod's numbers. One whose named target the Pod lacks is left out. */
export function targetPortsOf(service: Service, { spec }: Pod): ServicePort[] {
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  const offered = [...(spec?.containers ?? []), ...sidecars].flatMap(({ ports = [] }) => ports);
  return (service.spec?.ports ?? []).flatMap((one) => {
    const { targetPort = one.port, protocol } = one;
    const port =
      typeof targetPort === 'string'
        ? offered.find((other) => other.name === targetPort && other.protocol === protocol)?.containerPort
        : targetPort;
    return port === undefined ? [] : { ...one, port };
  });
}

/** Unlike an EndpointSlice, an Endpoints object lists a Pod only under a port, unless the Service has none. */
export const fitsEndpoints = (service: Service, pod: Pod): boolean =>
  (service.spec?.ports ?? []).length === 0 || targetPortsOf(service, pod).length > 0;
