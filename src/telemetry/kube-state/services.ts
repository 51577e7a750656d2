/** Emits the series of Services, Ingresses and NetworkPolicies. */
import type { Ingress, NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';
import { timestampToSeconds, emitResourceVersionMetric, type EmitKubeStateSample } from './samples.ts';

export function emitServiceMetrics({ metadata, spec = {}, status }: Service, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.namespace ?? '', service: metadata.name ?? '', uid: metadata.uid ?? '' };
  const { clusterIP = '', externalName = '', loadBalancerIP = '', externalTrafficPolicy = '' } = spec;
  emit(
    'kube_service_info',
    {
      ...labels,
      cluster_ip: clusterIP,
      external_name: externalName,
      load_balancer_ip: loadBalancerIP,
      external_traffic_policy: externalTrafficPolicy,
    },
    1,
  );
  emit('kube_service_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emit('kube_service_deletion_timestamp', labels, timestampToSeconds(metadata.deletionTimestamp));
  emit('kube_service_spec_type', { ...labels, type: spec.type ?? 'ClusterIP' }, 1);
  for (const ip of spec.externalIPs ?? []) emit('kube_service_spec_external_ip', { ...labels, external_ip: ip }, 1);
  for (const { ip = '', hostname = '' } of status?.loadBalancer?.ingress ?? [])
    emit('kube_service_status_load_balancer_ingress', { ...labels, ip, hostname }, 1);
}

/** The legacy annotation for the Ingress class, which takes precedence over `ingressClassName`. */
export const LEGACY_INGRESS_CLASS_ANNOTATION = 'kubernetes.io/ingress.class';

export function emitIngressMetrics({ metadata, spec }: Ingress, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.namespace ?? '', ingress: metadata.name ?? '' };
  const ingressclass = metadata.annotations?.[LEGACY_INGRESS_CLASS_ANNOTATION] ?? spec?.ingressClassName ?? '_default';
  emit('kube_ingress_info', { ...labels, ingressclass }, 1);
  emit('kube_ingress_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emitResourceVersionMetric(emit, 'kube_ingress', labels, metadata);
  for (const { host = '', http } of spec?.rules ?? [])
    for (const { path = '', pathType, backend } of http?.paths ?? []) {
      const { service, resource } = backend;
      const behind: Record<string, string> = service
        ? { service_name: service.name, service_port: String(service.port?.number ?? service.port?.name ?? 0) }
        : {
            resource_api_group: resource?.apiGroup ?? '',
            resource_kind: resource?.kind ?? '',
            resource_name: resource?.name ?? '',
          };
      emit('kube_ingress_path', { ...labels, host, path, path_type: pathType, ...behind }, 1);
    }
  for (const { hosts = [], secretName = '' } of spec?.tls ?? [])
    for (const host of hosts) emit('kube_ingress_tls', { ...labels, tls_host: host, secret: secretName }, 1);
}

export function emitNetworkPolicyMetrics({ metadata, spec }: NetworkPolicy, emit: EmitKubeStateSample): void {
  const labels = { namespace: metadata.namespace ?? '', networkpolicy: metadata.name ?? '' };
  emit('kube_networkpolicy_created', labels, timestampToSeconds(metadata.creationTimestamp));
  emit('kube_networkpolicy_spec_ingress_rules', labels, spec?.ingress?.length ?? 0);
  emit('kube_networkpolicy_spec_egress_rules', labels, spec?.egress?.length ?? 0);
}
