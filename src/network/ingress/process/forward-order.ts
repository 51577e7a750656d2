/** What the handler asks of a forwarded exchange, and what it hears back. */
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';
import type { DownstreamClient, ProxyRequest } from './downstream.ts';
import type { UpstreamPodRequest } from './pod-link.ts';

export interface ProxyForwardOutcome {
  status: number;
  pool: string;
  endpoint: string;
  bytesIn: number;
  bytesOut: number;
  /** Why the proxy answered itself or asked another Pod; or, after `cut: `, why the response is incomplete. */
  why?: string;
  /** Set if the Pod has redirected the client to the URL that it asked for. */
  isRedirectLoop?: true;
  /** Where the Pod has redirected a GET. */
  location?: string | undefined;
  /** Set if the Pod has begun a page, and has then fallen silent or broken it off. */
  unfinished?: 'stalled' | 'cut';
}

export interface ForwardRequestOptions {
  request: ProxyRequest;
  downstream: DownstreamClient;
  route: IngressRoute;
  /** The request to send to the Pod, before any backend-specific header changes. */
  sent: UpstreamPodRequest;
  beganMs: number;
  /** The values of the client's cookies that name a Pod. */
  sticky: readonly string[];
  /** The request's value of `upstream-hash-by`. */
  hashKey: string | undefined;
  /** Applies the route's snippets to the fields of a response. */
  edit: ((status: number, fields: readonly HttpHeaderField[]) => readonly HttpHeaderField[]) | undefined;
  /** The fields that are added to the response. */
  fields: readonly HttpHeaderField[];
  done: (outcome: ProxyForwardOutcome) => void;
}
