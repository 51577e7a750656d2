/**
 * The kubelet's own HTTP server. It listens on the node's address, which its certificate covers, and its port is
 * published in the Node's status.
 */
import { errorMessageOf } from '#src/base/fault.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { KubeletServer } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import type { NodeIdentity } from './membership/bootstrap.ts';
import type { NodeCertificates } from './credentials/certificates.ts';

const NO_SERVER: ExpiringProblemKind = {
  part: 'kubelet-server',
  effect: "Programs that call the kubelet's port directly get no answer.",
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** Starts the kubelet's server in the background. The node starts even if the port is in use. */
export function startKubeletServer(options: {
  ports: Ports;
  own: NodeIdentity;
  /** The node's address, as in its status. */
  host: string;
  port: number;
  server: KubeletServer;
  kubelet: Kubelet;
  certificates: NodeCertificates;
  isStopping: () => boolean;
}): void {
  const { ports, own, host, port, server, kubelet, isStopping } = options;
  const start = async (): Promise<void> => {
    exportCertificateMetrics(options);
    const { serving, trust } = own.keys;
    const got = await server.start({ ...serving, clientAuthorityPem: trust.client, host, port });
    if (isStopping()) await server.stop();
    else if (got !== undefined) kubelet.servedAt(got);
  };
  start().catch((error: unknown) =>
    ports.log.warn("failed to start the kubelet's HTTP server", { error: errorMessageOf(error) }, NO_SERVER),
  );
}

/** Exports metrics for the expiry of the node's peer and serving certificates, and for an overdue renewal. */
function exportCertificateMetrics({
  ports: { crypto, clock },
  own: { keys },
  kubelet: { metrics },
  certificates,
}: Pick<Parameters<typeof startKubeletServer>[0], 'ports' | 'own' | 'kubelet' | 'certificates'>): void {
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
