/**
 * Extracts the TLS credentials for Node's https from a kubeconfig. Benchmarks use it to keep connections open, because
 * stock clients make a handshake for each request.
 */
import { KubeConfig } from '@kubernetes/client-node';
import type { Tls } from './http1.ts';

export function credentialsOf(kubeconfig: string): Tls {
  const config = new KubeConfig();
  config.loadFromFile(kubeconfig);
  const decode = (text: string | undefined): Buffer => Buffer.from(text ?? '', 'base64');
  const { certData, keyData } = config.getCurrentUser() ?? {};
  return { ca: decode(config.getCurrentCluster()?.caData), cert: decode(certData), key: decode(keyData) };
}
