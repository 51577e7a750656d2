/** BackendTLSPolicies: how the certificates of Pods are checked, and which of several policies applies. Pure. */
import type { Service } from '#src/api/objects/service.ts';
import type { BackendTlsTrust } from '../route.ts';
import type { GatewayInputs, GatewayRejection } from './facts.ts';
import { isPemCertificate } from './listeners.ts';
import { type BackendTlsPolicy, compareByAgeThenName, gatewayObjectKey } from './objects.ts';

export interface BackendTlsPolicyState {
  policy: BackendTlsPolicy;
  /**
   * How to verify the Pods' certificates; undefined if the policy is invalid, in which case the Pods get no requests.
   */
  trust?: BackendTlsTrust;
  refused?: GatewayRejection;
  unresolved?: GatewayRejection;
  /** The Gateways that use the policy, as `NAMESPACE/NAME`. */
  gateways: Set<string>;
}

export interface BackendTlsPolicyIndex {
  all: readonly BackendTlsPolicyState[];
  /** Returns the policy for a port of a Service, and marks younger policies for the same target as conflicted. */
  find: (service: Service, portName: string, gateway: string) => BackendTlsPolicyState | undefined;
}

export function indexBackendTlsPolicies({
  policies,
  configMap,
}: Pick<GatewayInputs, 'policies' | 'configMap'>): BackendTlsPolicyIndex {
  const all = policies.toSorted(compareByAgeThenName).map((policy) => stateOf(policy, configMap));
  const byTarget = new Map<string, BackendTlsPolicyState[]>();
  for (const state of all)
    for (const { group, kind, name, sectionName = '' } of state.policy.spec.targetRefs) {
      if (group !== '' || kind !== 'Service') continue;
      const target = `${state.policy.metadata.namespace}/${name} ${sectionName}`;
      byTarget.set(target, [...(byTarget.get(target) ?? []), state]);
    }
  return {
    all,
    find(service, portName, gateway) {
      const forPort = portName === '' ? [] : (byTarget.get(`${gatewayObjectKey(service)} ${portName}`) ?? []);
      const forAll = byTarget.get(`${gatewayObjectKey(service)} `) ?? [];
      for (const [first, ...others] of [forPort, forAll]) {
        first?.gateways.add(gateway);
        for (const other of others) {
          other.gateways.add(gateway);
          const message = `the older policy ${first?.policy.metadata.name} is for the same target`;
          other.refused = { reason: 'Conflicted', message };
        }
      }
      return forPort[0] ?? forAll[0];
    },
  };
}

function stateOf(policy: BackendTlsPolicy, configMap: GatewayInputs['configMap']): BackendTlsPolicyState {
  const { validation } = policy.spec;
  const { caCertificateRefs = [], wellKnownCACertificates, hostname, subjectAltNames = [] } = validation;
  const state: BackendTlsPolicyState = { policy, gateways: new Set() };
  const altNames = subjectAltNames.flatMap(({ type, hostname: dns, uri }) => {
    const name = type === 'URI' ? uri : dns;
    return name === undefined ? [] : [`${type === 'URI' ? 'URI' : 'DNS'}:${name}`];
  });
  const trust: BackendTlsTrust = { serverName: hostname, ...(altNames.length === 0 ? {} : { altNames }) };
  if (caCertificateRefs.length === 0) {
    if (wellKnownCACertificates === 'System') return { ...state, trust };
    const message = `wellKnownCACertificates: ${wellKnownCACertificates} is not known; System is`;
    return { ...state, refused: { reason: 'Invalid', message } };
  }
  const found: string[] = [];
  for (const { group, kind, name } of caCertificateRefs) {
    const pem = group === '' && kind === 'ConfigMap' ? configMap(policy.metadata.namespace ?? '', name) : undefined;
    const text = pem?.data?.['ca.crt'] ?? '';
    if (group !== '' || kind !== 'ConfigMap')
      state.unresolved = { reason: 'InvalidKind', message: `${kind} ${name} is no ConfigMap` };
    else if (isPemCertificate(text)) found.push(text);
    else {
      const what = pem === undefined ? 'does not exist' : "has no certificate in PEM in 'ca.crt'";
      state.unresolved = { reason: 'InvalidCACertificateRef', message: `ConfigMap ${name} ${what}` };
    }
  }
  if (found.length > 0) return { ...state, trust: { ...trust, authoritiesPem: found.join('\n') } };
  const message = `no certificate of an authority can be used: ${state.unresolved?.message}`;
  return { ...state, refused: { reason: 'NoValidCACertificate', message } };
}
