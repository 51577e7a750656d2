/** Exports metrics for the expiry of the node's peer and serving certificates, and for an overdue renewal. */
import type { Ports } from '#src/base/ports/ports.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeIdentity } from '../membership/bootstrap.ts';
import type { NodeCertificates } from './certificates.ts';

export function exportCertificateMetrics({
  ports: { crypto, clock },
  own: { keys },
  kubelet: { metrics },
  certificates,
}: {
  ports: Ports;
  own: NodeIdentity;
  kubelet: Kubelet;
  certificates: NodeCertificates;
}): void {
  const sides = { client: 'peer', server: 'serving' } as const;
  const gauges = (['client', 'server'] as const).map((side) => ({
    side,
    gauge: metrics.gauge(
      `kubelet_certificate_manager_${side}_ttl_seconds`,
      `Seconds until the ${side} certificate of this node ends`,
    ),
  }));
  const overdue = metrics.gauge(
    'kontiki_certificate_renewal_overdue_seconds',
    'For how long a certificate of this node ought to have been renewed; 0: none is due',
  );
  const errors = [
    metrics.counter('kubelet_certificate_manager_client_expiration_renew_errors', 'Failed renewals of certificates'),
    metrics.counter('kubelet_server_expiration_renew_errors', 'Failed renewals of certificates'),
  ];
  let counted = 0;
  for (const counter of errors) counter.add({}, 0);
  metrics.onCollect(() => {
    for (const counter of errors) counter.add({}, certificates.failures() - counted);
    counted = certificates.failures();
    for (const { side, gauge } of gauges) {
      const { notAfterMs } = crypto.describeCertificate(keys[sides[side]].certificatePem);
      gauge.set({}, Math.round((notAfterMs - clock.wallMs()) / 1000));
    }
    overdue.set({}, Math.round(certificates.overdueMs() / 1000));
  });
}
