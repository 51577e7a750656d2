/**
 * The ServiceAccount tokens of one Pod. They are requested with this node's identity, bound to the Pod, and renewed
 * before they expire.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { ServiceAccountTokenProjection } from '#src/api/objects/volume.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { CLOCK_SKEW_MS, isInFuture } from '#src/base/stored-time.ts';

/**
 * The fraction of a token's lifetime after which Kubernetes' kubelet renews it. Renewal happens after a day at the
 * latest.
 */
const RENEW_AFTER = 0.8;
const RENEW_AFTER_MS_MAX = 24 * 3_600_000;
const EXPIRATION_SECONDS_DEFAULT = 3600;
/**
 * The largest tolerated jump of the wall clock. After a larger jump, a token's timestamps may be wrong and the API
 * server may reject it.
 */
const CLOCK_STEP_MS_MAX = 30_000;

interface Kept {
  token: string;
  /**
   * The renewal time in monotonic ms, measured from when the token was obtained, because the wall clocks of two nodes
   * may differ.
   */
  renewAtMs: number;
  endsAtMs: number;
  /** Wall-clock time minus monotonic time when the token was obtained. The offset changes when the clock is set. */
  offsetMs: number;
}

export interface PodTokens {
  /**
   * Returns a ServiceAccount token for the Pod. @throws ApiError if no valid token is cached and none can be obtained.
   */
  tokenFor(pod: Pod, source: ServiceAccountTokenProjection): Promise<string>;
}

/** Creates the token cache of one Pod, with one token for each token source in its volumes. */
export function createPodTokens(host: {
  client: Pick<Client, 'requestToken'>;
  clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  /** Called with the reason when renewal fails and the old token stays in use. */
  onFailure: (why: string) => void;
}): PodTokens {
  const { client, clock } = host;
  const kept = new Map<string, Kept>();

  async function requestToken(
    pod: Pod,
    { audience = '', expirationSeconds }: ServiceAccountTokenProjection,
  ): Promise<Kept> {
    const { name = '', namespace = '', uid = '' } = pod.metadata;
    const seconds = expirationSeconds ?? EXPIRATION_SECONDS_DEFAULT;
    const askedAtMs = clock.monotonicMs();
    const offsetMs = clock.wallMs() - askedAtMs;
    const { status } = await client.requestToken(
      { namespace, name: pod.spec?.serviceAccountName ?? 'default' },
      {
        apiVersion: 'authentication.k8s.io/v1',
        kind: 'TokenRequest',
        spec: {
          audiences: audience === '' ? [] : [audience],
          expirationSeconds: seconds,
          boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name, uid },
        },
      },
    );
    // A server whose clock is ahead issues a token that will be "not yet valid" once that clock is corrected.
    const isAhead = isInFuture(Date.parse(status?.expirationTimestamp ?? '') - seconds * 1000, clock.wallMs());
    return {
      token: status?.token ?? '',
      renewAtMs: askedAtMs + (isAhead ? CLOCK_SKEW_MS : Math.min(seconds * 1000 * RENEW_AFTER, RENEW_AFTER_MS_MAX)),
      endsAtMs: askedAtMs + seconds * 1000,
      offsetMs,
    };
  }

  return {
    async tokenFor(pod, source) {
      const key = `${source.expirationSeconds ?? ''} ${source.audience ?? ''}`;
      const known = kept.get(key);
      const nowMs = clock.monotonicMs();
      const isClockSteady = Math.abs(clock.wallMs() - nowMs - (known?.offsetMs ?? 0)) <= CLOCK_STEP_MS_MAX;
      if (known !== undefined && nowMs < known.renewAtMs && isClockSteady) return known.token;
      try {
        const fresh = await requestToken(pod, source);
        kept.set(key, fresh);
        return fresh.token;
      } catch (error) {
        if (known === undefined || nowMs >= known.endsAtMs) throw error;
        host.onFailure(errorMessageOf(error));
        return known.token;
      }
    },
  };
}
