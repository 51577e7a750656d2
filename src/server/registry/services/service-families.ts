/**
 * The IP families of a Service, which follow from its policy and the cluster's ranges. An impossible combination is
 * rejected, in Kubernetes' wording where it has one. Stored Services stay valid.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Service, ServiceSpec } from '#src/api/objects/service.ts';

const invalid = (field: string, value: unknown, why: string): StatusCause => ({
  reason: 'FieldValueInvalid',
  field,
  message: `Invalid value: ${JSON.stringify(value)}: ${why}`,
});

const other = (family: string | undefined): string => (family === 'IPv6' ? 'IPv4' : 'IPv6');

/**
 * Sets `ipFamilyPolicy` and `ipFamilies`, and removes a second ClusterIP that the update releases. A Service does not
 * change just because the cluster has gained another family. Source: kubernetes/pkg/registry/core/service/storage,
 * 1.36.
 */
export function resolveServiceIpFamilies(
  service: Service,
  old: Service | undefined,
  { hasSecond }: { hasSecond: boolean },
): StatusCause | undefined {
  const spec = (service.spec ??= {});
  const before = old?.spec?.type === 'ExternalName' ? undefined : old?.spec;
  const isFree = isFreeOfFamilies(spec);
  spec.ipFamilyPolicy ??= before?.ipFamilyPolicy ?? (isFree ? 'RequireDualStack' : 'SingleStack');
  const isSame = {
    ips: same(spec.clusterIPs, before?.clusterIPs),
    families: same(spec.ipFamilies, before?.ipFamilies),
  };
  const getsSelector = !isFree && before !== undefined && isFreeOfFamilies(before);
  if (
    before !== undefined &&
    !getsSelector &&
    isSame.ips &&
    isSame.families &&
    spec.ipFamilyPolicy === before.ipFamilyPolicy
  )
    return undefined;
  const given = (spec.clusterIPs ?? []).filter((ip) => ip !== '' && ip !== 'None');
  if (spec.ipFamilyPolicy === 'SingleStack') {
    // A request for a single IP family releases the second ClusterIP.
    if (isSame.ips && given.length > 1) spec.clusterIPs = given.slice(0, 1);
    if (isSame.families) spec.ipFamilies = spec.ipFamilies?.slice(0, 1);
  }
  const refused = contradiction(spec, before) ?? inferred(spec);
  if (refused) return refused;
  if (!isFree) {
    const isNew = getsSelector || spec.ipFamilyPolicy !== before?.ipFamilyPolicy;
    if (spec.ipFamilyPolicy === 'RequireDualStack' && !hasSecond && isNew)
      return invalid(
        'spec.ipFamilyPolicy',
        spec.ipFamilyPolicy,
        'this cluster is not configured for dual-stack services',
      );
    for (const [i, family] of (spec.ipFamilies ?? []).entries())
      if (family !== 'IPv4' && !hasSecond && (getsSelector || before?.ipFamilies?.[i] !== family))
        return invalid(`spec.ipFamilies[${i}]`, family, 'not configured on this cluster');
  }
  if ((spec.ipFamilies ?? []).length === 0) spec.ipFamilies = ['IPv4'];
  const wantsBoth = spec.ipFamilyPolicy !== 'SingleStack' && (hasSecond || isFree);
  if (wantsBoth && spec.ipFamilies?.length === 1) spec.ipFamilies = [...spec.ipFamilies, other(spec.ipFamilies[0])];
  return undefined;
}

/**
 * Whether a Service is headless and has no selector. Such a Service may have endpoints of any family, and gets no
 * address.
 */
const isFreeOfFamilies = ({ clusterIP, selector = {} }: ServiceSpec): boolean =>
  clusterIP === 'None' && Object.keys(selector).length === 0;

const same = (a: readonly string[] | undefined, b: readonly string[] | undefined): boolean =>
  b !== undefined && deepEqual(a ?? [], b);

function contradiction(spec: ServiceSpec, before: ServiceSpec | undefined): StatusCause | undefined {
  const { ipFamilyPolicy, clusterIPs = [], ipFamilies = [] } = spec;
  const policy = (why: string): StatusCause => invalid('spec.ipFamilyPolicy', ipFamilyPolicy, why);
  if (ipFamilyPolicy === 'SingleStack') {
    const both = "must be 'RequireDualStack' or 'PreferDualStack' when multiple";
    if (clusterIPs.length > 1) return policy(`${both} cluster IPs are specified`);
    if (ipFamilies.length > 1) return policy(`${both} IP families are specified`);
  } else {
    const isLess = (now: readonly string[], was: readonly string[] = []): boolean =>
      now.length === 1 && was.length > 1 && now[0] === was[0];
    if (isLess(clusterIPs, before?.clusterIPs))
      return policy("must be 'SingleStack' to release the secondary cluster IP");
    if (isLess(ipFamilies, before?.ipFamilies))
      return policy("must be 'SingleStack' to release the secondary IP family");
  }
  return undefined;
}

/** Infers the families from the addresses. Two addresses of the same family are rejected. */
function inferred(spec: ServiceSpec): StatusCause | undefined {
  const families = [...(spec.ipFamilies ?? [])];
  for (const [i, ip] of (spec.clusterIPs ?? []).entries()) {
    if (ip === '' || ip === 'None') continue;
    const family = ip.includes(':') ? 'IPv6' : 'IPv4';
    families[i] ??= family;
    if (families[i] !== family)
      return invalid(
        `spec.clusterIPs[${i}]`,
        ip,
        `expected an ${families[i]} value as indicated by \`ipFamilies[${i}]\``,
      );
  }
  if (families.length > 2) return invalid('spec.ipFamilies', families, 'may only hold up to 2 values');
  if (families.length === 2 && families[0] === families[1]) {
    const [field, value] =
      spec.ipFamilies?.length === 2 ? ['spec.ipFamilies[1]', families[1]] : ['spec.clusterIPs', spec.clusterIPs];
    return invalid(field ?? '', value, 'may specify no more than one IP for each IP family');
  }
  if (families.length > 0) spec.ipFamilies = families;
  return undefined;
}
