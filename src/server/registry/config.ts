/** The settings of the registry, and of external authentication and authorization servers. */
import type { PodSecuritySettings } from '#src/api/pod-security.ts';
import type { WebAlgorithm } from '#src/base/ports/web-keys.ts';

export interface AccessWebhookSettings {
  server: ReviewServer;
  allowedCacheSeconds: number;
  refusedCacheSeconds: number;
}

export interface ReviewServer {
  /** https://HOST:PORT/PATH */
  url: string;
  /** Absent: the authorities of the system are trusted. */
  authorityPem?: string | undefined;
  certificatePem?: string | undefined;
  privateKeyPem?: string | undefined;
  token?: string | undefined;
}

export interface OidcSettings {
  issuerUrl: string;
  /** One of the audiences of the token must be this. */
  clientId: string;
  usernameClaim: string;
  /** '-': none. Absent: the issuer and `#`, except for the claim `email`. */
  usernamePrefix?: string | undefined;
  groupsClaim?: string | undefined;
  groupsPrefix: string;
  /** These claims must have exactly these texts. */
  requiredClaims: Record<string, string>;
  signingAlgorithms: readonly WebAlgorithm[];
  /** Absent: the authorities of the system are trusted. */
  authorityPem?: string | undefined;
  /** For the login of the dashboard: the secret of this client at the issuer, if it wants one, and what is asked for. */
  clientSecret?: string | undefined;
  scopes?: readonly string[] | undefined;
}

/** Each part is absent where the settings of the node do not have it. */
export interface OutsideSettings {
  oidc?: OidcSettings | undefined;
  tokenWebhook?: TokenWebhookSettings | undefined;
  accessWebhook?: AccessWebhookSettings | undefined;
}

export interface TokenWebhookSettings {
  server: ReviewServer;
  cacheSeconds: number;
}

export interface RegistryConfig {
  /** IPv4 range of ClusterIPs, e.g. 10.96.0.0/12. */
  serviceCidr: string;
  /** IPv6 range of ClusterIPs; '' or absent: Services have IPv4 only. */
  secondServiceCidr?: string;
  /** Inclusive; Kubernetes' default is 30000-32767. */
  nodePortRange?: { from: number; to: number };
  /** Seconds Pods stay on a node that is not ready or unreachable; Kubernetes' default is 300. */
  evictionTolerationSeconds?: number;
  /** Quotas that the quota keeper handles in one round. */
  roundQuotasMax?: number;
  /** Defaults and exemptions of Pod Security admission. */
  podSecurity?: PodSecuritySettings;
  /** External authentication and authorization servers. */
  outside?: OutsideSettings;
}

type Check<T> = (value: T) => unknown;

/**
 * By the name of the ConfigMap: a check of its whole data, or one for each key. It throws an error that names the field, its value
 * and what is right.
 */
export type SettingsChecks = Readonly<
  Record<string, Check<Readonly<Record<string, string>>> | Readonly<Record<string, Check<string>>>>
>;
