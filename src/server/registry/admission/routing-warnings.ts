/**
 * RoutingWarnings: tells a user who writes an Ingress, an IngressClass or a route what the built-in proxy will close or
 * ignore. It rejects nothing.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { type AdmissionPlugin, isExternalWrite } from './attributes.ts';

const ROUTING_RESOURCES: Readonly<Record<string, readonly string[]>> = {
  'networking.k8s.io': ['ingresses', 'ingressclasses'],
  'gateway.networking.k8s.io': ['httproutes', 'grpcroutes'],
};
/** Clients limit the size of a response's head. */
const WARNINGS_MAX = 20;
const WARNING_CHARS_MAX = 500;

export const routingWarningsPlugin: AdmissionPlugin = {
  name: 'RoutingWarnings',
  validate({ core, view, kind, subresource, object, identity, warnings }) {
    if (ROUTING_RESOURCES[kind.group]?.includes(kind.resource) !== true || core.routingWarnings === undefined)
      return undefined;
    if (
      subresource !== '' ||
      object === undefined ||
      object.metadata.deletionTimestamp !== undefined ||
      !isExternalWrite({ identity })
    )
      return undefined;
    try {
      const all = core.routingWarnings(kind, object, {
        list(resource, namespace) {
          const found = core.kinds.find(resource);
          return found === undefined ? [] : core.objectCache.all(view, found, { namespace });
        },
        get(resource, namespace, name) {
          const found = core.kinds.find(resource);
          return found && core.objectCache.one(view, found, namespace, name);
        },
      });
      const printable = (text: string): string => text.replaceAll(/[^ -~]+/g, ' ').slice(0, WARNING_CHARS_MAX);
      warnings.push(...all.slice(0, WARNINGS_MAX).map(printable));
      if (all.length > WARNINGS_MAX)
        warnings.push(`there are ${all.length - WARNINGS_MAX} more warnings; 'kubectl describe' shows the Events`);
    } catch (error) {
      // A Secret that cannot be decrypted, for example, must not stop the write that may repair the site.
      warnings.push(`failed to check what the proxy will do with it: ${errorMessageOf(error)}`);
    }
    return undefined;
  },
};
