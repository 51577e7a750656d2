/** The port with which the kubelet probes a server in a Pod. Real: drivers/probes; simulated: sim/runtime.ts. */

export type ProbeTarget =
  /** With `bytes`, the probe sends that many zeros and waits for the server's reaction, as which a hang-up counts too. */
  | { type: 'tcp'; host: string; port: number; bytes?: number }
  | {
      type: 'http';
      host: string;
      port: number;
      path: string;
      scheme: 'http' | 'https';
      /**
       * Request headers, which replace default headers of the same name. An empty `Accept` or `User-Agent` is not sent.
       */
      headers: { name: string; value: string }[];
      /** True for the request of a postStart or preStop hook, whose response body is not awaited. */
      isHook?: boolean;
    }
  /** A gRPC health check, using grpc.health.v1 (KEP-2727). */
  | { type: 'grpc'; host: string; port: number; service: string };

/** The result of a probe. `status` is the HTTP status code after redirects within the host. */
export interface ProbeResponse {
  status?: number;
  body?: string;
}

export interface Prober {
  /** Resolves if the server was reached. Rejects with the message that Kubernetes' Events use. */
  probe(target: ProbeTarget, timeoutMs: number): Promise<ProbeResponse>;
}

/** Whether a TCP probe failed because the host refused the connection, which shows that the host is there. */
export const isProbeRefused = (error: unknown): boolean =>
  error instanceof Error && (error.cause as { code?: unknown } | undefined)?.code === 'ECONNREFUSED';
