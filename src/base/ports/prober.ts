/** The questions by which the kubelet learns whether a server in a Pod answers. Real: drivers/probes; simulated: sim/runtime.ts. */

export type ProbeTarget =
  | { type: 'tcp'; host: string; port: number }
  | {
      type: 'http';
      host: string;
      port: number;
      path: string;
      scheme: 'http' | 'https';
      /** They replace the default headers of the same name. An empty `Accept` or `User-Agent` is not sent. */
      headers: { name: string; value: string }[];
      /** The request of a postStart or preStop hook: the body of its answer is not awaited. */
      isHook?: boolean;
    }
  /** grpc.health.v1 (KEP-2727). */
  | { type: 'grpc'; host: string; port: number; service: string };

/** `status` is the HTTP status code after redirects within the host. */
export interface ProbeAnswer {
  status?: number;
  body?: string;
}

export interface Prober {
  /** Resolves when the server was reached. Rejects with the sentence that Kubernetes' events carry. */
  probe(target: ProbeTarget, timeoutMs: number): Promise<ProbeAnswer>;
}
