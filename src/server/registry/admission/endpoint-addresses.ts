/** EndpointAddresses: refuses loopback and link-local addresses in the endpoints that users write. */
import type { Endpoints, EndpointSlice } from '#src/api/objects/service.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { localAddressRangeOf } from '#src/base/local-addresses.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { SUPERUSER_NAMES } from '../auth/authorize.ts';
import type { AdmissionPlugin } from './attributes.ts';

type Found = [field: string, ip: string][];

const ADDRESSES_OF: Record<string, (object: unknown) => Found> = {
  endpointslices: (object) =>
    ((object as EndpointSlice).endpoints ?? []).flatMap(({ addresses }, i) =>
      addresses.map((ip, at): Found[number] => [`endpoints[${i}].addresses[${at}]`, ip]),
    ),
  endpoints: (object) =>
    ((object as Endpoints).subsets ?? []).flatMap((subset, i) =>
      (['addresses', 'notReadyAddresses'] as const).flatMap((list) =>
        (subset[list] ?? []).map(({ ip }, at): Found[number] => [`subsets[${i}].${list}[${at}].ip`, ip]),
      ),
    ),
};

/**
 * Endpoints that users write must not contain loopback or link-local addresses; otherwise Pods could use a Service to
 * reach programs that listen only for their own machine. The cluster itself may write such addresses for its nodes and
 * Pods.
 */
export const endpointAddressesPlugin: AdmissionPlugin = {
  name: 'EndpointAddresses',
  validate({ kind, name, identity, object, old }) {
    const addressesOf = kind.custom === undefined ? ADDRESSES_OF[kind.resource] : undefined;
    if (addressesOf === undefined || object === undefined) return undefined;
    if (SUPERUSER_NAMES.includes(identity.user)) return undefined;
    const before = new Set(old === undefined ? [] : addressesOf(old).map(([, ip]) => ip));
    const causes = new ValidationCauses();
    for (const [field, ip] of addressesOf(object)) {
      const special = before.has(ip) || !(isIpv4(ip) || isIpv6(ip)) ? undefined : localAddressRangeOf(ip);
      if (special !== undefined) causes.invalid(field, ip, `may not be ${special}`);
    }
    if (causes.list.length > 0) throw invalidObjectError(kind, name, causes.list);
    return undefined;
  },
};
