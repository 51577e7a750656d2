/**
 * Scrape targets: where metrics are fetched, and which labels their series get. The node builds them
 * (../cluster/reader.ts), and the telemetry process scrapes them.
 */
import type { SeriesLabels } from '../series/series.ts';

/** A rule that changes or drops labels, as Prometheus has them (`relabel_config`). All fields are filled in. */
export interface Relabeling {
  action: string;
  sourceLabels: readonly string[];
  separator: string;
  /** An RE2 expression that must match the whole value. */
  regex: string;
  modulus: number;
  targetLabel: string;
  replacement: string;
}

export interface ScrapeLimits {
  bodyBytesMax: number;
  samplesMax: number;
  labelsMax: number;
  labelNameLengthMax: number;
  labelValueLengthMax: number;
}

/** The limits of every target. A monitor may set lower ones. */
export const SCRAPE_LIMITS: ScrapeLimits = {
  bodyBytesMax: 16 * 1024 * 1024,
  samplesMax: 50_000,
  labelsMax: 64,
  labelNameLengthMax: 256,
  labelValueLengthMax: 4096,
};

export interface ScrapeTlsSettings {
  /** The CA certificate that signs the server's certificate, and the client certificate and key, all as PEM. */
  ca?: string;
  cert?: string;
  key?: string;
  /** True if the server's certificate is verified. */
  isVerified: boolean;
  minVersion?: 'TLSv1' | 'TLSv1.1' | 'TLSv1.2' | 'TLSv1.3';
  maxVersion?: 'TLSv1' | 'TLSv1.1' | 'TLSv1.2' | 'TLSv1.3';
}

/** The proxy through which a server is reached. */
export interface ScrapeProxy {
  /**
   * The proxy URL (`http://`, `https://` or `socks5://`), optionally with a user name and password. If absent, the
   * proxy comes from the process's environment.
   */
  url?: string;
  /** The address of the proxy, if its name is that of a Service. */
  address?: string;
  /** The hosts, domains, addresses and ranges that bypass the proxy. */
  noProxy: string;
  /** The headers of the CONNECT request. */
  connectHeaders: Record<string, string[]>;
  isVerified: boolean;
}

/** The OAuth 2.0 client credentials with which tokens are requested (RFC 6749 §4.4). */
export interface OAuth2ClientCredentials {
  tokenUrl: string;
  /** The address of the server, if its name is that of a Service. */
  address?: string;
  clientId: string;
  clientSecret: string;
  scopes: readonly string[];
  /** Additional parameters of the token request. */
  params: Readonly<Record<string, string>>;
  serverName?: string;
  tls: ScrapeTlsSettings;
  proxy?: ScrapeProxy;
}

/** The secrets and certificates of a request. They are never logged, stored or shown. */
export interface ScrapeCredentials extends ScrapeTlsSettings {
  /** The value of the `authorization` header. */
  authorization?: string;
  oauth2?: OAuth2ClientCredentials;
  proxy?: ScrapeProxy;
}

export interface ScrapeTarget {
  /** The scrape job that the target would have in Prometheus, such as `serviceMonitor/default/web/0`. */
  pool: string;
  url: string;
  /**
   * Present if the target is not a Pod of this node. Its address was chosen by a user who may only be allowed to create
   * monitors, so it must not lead to the node itself. `address` is that of the Service that the URL names.
   */
  outside?: { address?: string };
  /** The TLS server name to request. */
  serverName?: string;
  access?: ScrapeCredentials;
  /** The labels of all its series: job, instance and others. */
  labels: SeriesLabels;
  intervalMs: number;
  timeoutMs: number;
  /** True when a sample's own label wins over that of the target. Otherwise the sample's label is renamed exported_NAME. */
  honorLabels: boolean;
  /** True if a sample's own timestamp is used. */
  honorTimestamps: boolean;
  relabelings: readonly Relabeling[];
  limits: ScrapeLimits;
}
