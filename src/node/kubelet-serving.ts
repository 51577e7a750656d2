/**
 * The kubelet's own HTTP server. It listens on the node's address, which its certificate covers, and its port is
 * published in the Node's status.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { KubeletServer } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import type { NodeIdentity } from './membership/bootstrap.ts';
import { exportCertificateMetrics } from './credentials/certificate-metrics.ts';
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
