/**
 * Stores certificate orders as Secrets, so that a new leader can continue the previous leader's orders and every node's
 * proxy can answer their challenges. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { AcmeChallenge } from '#src/base/ports/acme.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import { ACME_CHALLENGE_PATH, type IngressRoute } from '#src/network/ingress/route.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import type { DesiredCertificate } from './wanted.ts';

export const ACME_ORDERS_NAMESPACE = CLUSTER_SETTINGS_NAMESPACE;
const FOR = 'kontiki/acme-for';
const HASH_BYTES = 8;
/**
 * The delay after the first failure. Authorities limit failures per hour, and with this value four attempts fit into
 * the first hour.
 */
const RETRY_MS = 60_000;
const RETRY_FACTOR = 4;
const RETRY_MS_MAX = 12 * 3_600_000;

export type AcmeOrderState =
  /** The challenge responses are being distributed to the proxies. */
  | { is: 'spreading'; url: string; sinceMs: number; challenges: AcmeChallenge[] }
  /** The authority has been asked to validate the challenges. */
  | { is: 'checked'; url: string; sinceMs: number; challenges: AcmeChallenge[] }
  /** The order has failed, and a new one is placed at `untilMs`. Earlier releases did not record `failedMs`. */
  | { is: 'waiting'; untilMs: number; failedMs?: number };

/** A certificate order. All its times are wall-clock times, so that another leader's node can use them. */
export interface StoredAcmeOrder {
  /** The `NAMESPACE/NAME` of the Secret that receives the certificate. */
  target: string;
  names: string[];
  directory: string;
  from: IngressRoute['from'];
  failures: number;
  state: AcmeOrderState;
}

export const acmeNameHash = (text: string): string =>
  toHex(sha256(new TextEncoder().encode(text)).subarray(0, HASH_BYTES));

const PREFIX = 'kontiki-acme-order-';

export const acmeOrderSecretName = ({
  namespace,
  secretName,
}: Pick<DesiredCertificate, 'namespace' | 'secretName'>): string => PREFIX + acmeNameHash(`${namespace}/${secretName}`);

/**
 * Returns true for an order's Secret. Orders are recognized by name, because nodes do not cache the labels of Secrets.
 */
export const isAcmeOrderSecret = ({ metadata }: Pick<KubeObject, 'metadata'>): boolean =>
  metadata?.namespace === ACME_ORDERS_NAMESPACE && metadata.name?.startsWith(PREFIX) === true;

/** Builds the Secret that stores an order. `keyPem` is the private key of the ordered certificate. */
export function buildAcmeOrderSecret(order: StoredAcmeOrder, keyPem: string): Secret {
  const [namespace = '', secretName = ''] = order.target.split('/');
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: {
      namespace: ACME_ORDERS_NAMESPACE,
      name: acmeOrderSecretName({ namespace, secretName }),
      annotations: { [FOR]: order.target },
    },
    data: { 'order.json': encodeSecretValue(JSON.stringify(order)), 'tls.key': encodeSecretValue(keyPem) },
  };
}

/** Returns undefined if the stored order is malformed; a new one is then created. */
export function parseAcmeOrderSecret({ data }: Secret): { order: StoredAcmeOrder; keyPem: string } | undefined {
  try {
    const order = JSON.parse(decodeSecretValue(data?.['order.json'])) as StoredAcmeOrder;
    const isWhole = typeof order.target === 'string' && Array.isArray(order.names) && typeof order.state === 'object';
    return isWhole ? { order, keyPem: decodeSecretValue(data?.['tls.key']) } : undefined;
  } catch {
    return undefined;
  }
}

/** The routes that answer the challenges. They take precedence over the Ingresses and Gateways of the same hosts. */
export function acmeChallengeRoutes(secrets: readonly (Secret | undefined)[]): IngressRoute[] {
  return secrets.flatMap((secret) => {
    const { order } = (secret && parseAcmeOrderSecret(secret)) ?? {};
    if (order === undefined || order.state.is === 'waiting') return [];
    return order.state.challenges.map(({ host, token, text }): IngressRoute => ({
      from: order.from,
      host,
      path: { type: 'exact', value: ACME_CHALLENGE_PATH + token },
      backends: [],
      handling: { answer: { status: 200, text } },
    }));
  });
}

/**
 * Returns the time until a failed order is retried. An order whose failure time is in the future, because a clock was
 * ahead, is retried immediately.
 */
export const msUntilAcmeOrderRetry = (
  { untilMs, failedMs = 0 }: Extract<AcmeOrderState, { is: 'waiting' }>,
  nowMs: number,
): number => (isInFuture(failedMs, nowMs) ? 0 : Math.max(untilMs - nowMs, 0));

export const acmeRetryDelayMs = (failures: number): number =>
  Math.min(RETRY_MS * RETRY_FACTOR ** Math.max(failures - 1, 0), RETRY_MS_MAX);

export const encodeSecretValue = (text: string): string => Buffer.from(text).toString('base64');
export const decodeSecretValue = (text = ''): string => Buffer.from(text, 'base64').toString();
