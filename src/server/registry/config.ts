/** The settings of the registry, and of external authentication and authorization servers. */
import type { PodSecuritySettings } from '#src/api/pod-security.ts';
import type { JwtSigningAlgorithm } from '#src/base/ports/web-keys.ts';

export interface AuthorizationWebhookSettings {
  server: ReviewWebhookServer;
  allowedCacheSeconds: number;
  refusedCacheSeconds: number;
}

export interface ReviewWebhookServer {
  /** The webhook's URL: https://HOST:PORT/PATH. */
  url: string;
  /** The CA certificates to trust; by default the system's. */
  authorityPem?: string | undefined;
  certificatePem?: string | undefined;
  privateKeyPem?: string | undefined;
  token?: string | undefined;
}

export interface OidcSettings {
  issuerUrl: string;
  /** The client id, which must be one of the token's audiences. */
  clientId: string;
  usernameClaim: string;
  /** The prefix of user names; '-' for none. By default it is the issuer and `#`, unless the claim is `email`. */
  usernamePrefix?: string | undefined;
  groupsClaim?: string | undefined;
  groupsPrefix: string;
  /** Claims that must have exactly these values. */
  requiredClaims: Record<string, string>;
  signingAlgorithms: readonly JwtSigningAlgorithm[];
  /** The CA certificates to trust; by default the system's. */
  authorityPem?: string | undefined;
  /** For the dashboard's login: this client's secret, if the issuer requires one, and the scopes to request. */
  clientSecret?: string | undefined;
  scopes?: readonly string[] | undefined;
}

/**
 * The settings for external authentication and authorization. Each part is absent if the node's settings do not
 * configure it.
 */
export interface ExternalAuthSettings {
  oidc?: OidcSettings | undefined;
  tokenWebhook?: TokenWebhookSettings | undefined;
  accessWebhook?: AuthorizationWebhookSettings | undefined;
}

export interface TokenWebhookSettings {
  server: ReviewWebhookServer;
  cacheSeconds: number;
}

export interface RegistryConfig {
  /** IPv4 range of ClusterIPs, e.g. 10.96.0.0/12. */
  serviceCidr: string;
  /** Whether Pods get their token volume; by default, if this registry issues tokens. */
  mountsTokens?: boolean;
  /** Whether a Node that is created as Ready gets the taint not-ready too, as in Kubernetes. */
  taintsReadyNodes?: boolean;
  /** The IPv6 range of ClusterIPs. If it is '' or absent, Services are IPv4 only. */
  secondServiceCidr?: string;
  /** The inclusive range of node ports; Kubernetes' default is 30000-32767. */
  nodePortRange?: { from: number; to: number };
  /** Seconds Pods stay on a node that is not ready or unreachable; Kubernetes' default is 300. */
  evictionTolerationSeconds?: number;
  /** The maximum number of ResourceQuotas that the leader's quota keeper handles in one pass. */
  roundQuotasMax?: number;
  /** Defaults and exemptions of Pod Security admission. */
  podSecurity?: PodSecuritySettings;
  /** External authentication and authorization servers. */
  externalAuth?: ExternalAuthSettings;
}

type Check<T> = (value: T) => unknown;

/**
 * The validators of settings ConfigMaps, keyed by name: one for the whole data, or one per key. A validator throws an
 * error that names the field, its value and what is expected.
 */
export type SettingsValidators = Readonly<
  Record<string, Check<Readonly<Record<string, string>>> | Readonly<Record<string, Check<string>>>>
>;
