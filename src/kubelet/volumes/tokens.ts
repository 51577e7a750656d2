/** The ServiceAccount tokens of one Pod: asked for with this node's identity, bound to the Pod, renewed before they end. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { ServiceAccountTokenProjection } from '#src/api/objects/volume.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { CLOCK_SKEW_MS, isInFuture } from '#src/base/stored-time.ts';

/** Kubernetes' kubelet renews after this part of a token's life, or after a day. */
const RENEW_AFTER = 0.8;
const RENEW_AFTER_MS_MAX = 24 * 3_600_000;
const EXPIRATION_SECONDS_DEFAULT = 3600;
/** After a larger step of the clock the dates in a token may be wrong, and the API may refuse it. */
const CLOCK_STEP_MS_MAX = 30_000;

interface Kept {
  token: string;
  /** Monotonic ms, counted from when it came: the clocks of two nodes may differ. */
  renewAtMs: number;
  endsAtMs: number;
  /** The time of day minus the monotonic time when it came. It changes when the clock is set. */
  offsetMs: number;
}

export interface PodTokens {
  /** @throws ApiError when there is none that is still good. */
  tokenFor(pod: Pod, source: ServiceAccountTokenProjection): Promise<string>;
}

/** Keeps the tokens of one Pod, as many as its volumes have token sources. */
export function createPodTokens(host: {
  client: Pick<Client, 'requestToken'>;
  clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  /** Called with the reason when a new token cannot be had and the old one is used on. */
  onFailure: (why: string) => void;
}): PodTokens {
  const { client, clock } = host;
  const kept = new Map<string, Kept>();

  async function ask(pod: Pod, { audience = '', expirationSeconds }: ServiceAccountTokenProjection): Promise<Kept> {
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
    // A server whose clock is ahead makes a token that is not valid yet once that clock is corrected.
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
        const fresh = await ask(pod, source);
        kept.set(key, fresh);
        return fresh.token;
      } catch (error) {
        if (known === undefined || nowMs >= known.endsAtMs) throw error;
        host.onFailure(messageOf(error));
        return known.token;
      }
    },
  };
}
