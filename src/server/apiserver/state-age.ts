/**
 * Reads at resourceVersion=0 are served from the local state, even without a quorum. If that state was last confirmed
 * too long ago, the response says so in a header and in a warning, which kubectl prints. A watch cannot report this and
 * would look as if nothing were happening, so it is closed, and its client can try another node.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import type { RawWatch } from '#src/server/registry/reads/watch.ts';
import { type ApiExchange, warningHeaders } from './exchange.ts';

/**
 * The age above which the local state is reported as stale. A healthy node hears from its leader many times a second,
 * and an election takes less than a second.
 */
export const STALE_READ_WARNING_MS = 5_000;

/**
 * The state age at which watches are closed. It is long enough that elections and brief network failures close no
 * watch.
 */
export const STALE_WATCH_CLOSE_MS = 30_000;

/** Adds the staleness header and warning if needed. Call this before the response head is sent. */
export function markStaleResponse(exchange: ApiExchange, verbs: RegistryVerbs): void {
  if (exchange.query.get('resourceVersion') !== '0') return;
  const ageMs = verbs.stateAgeMs();
  if (ageMs !== undefined && ageMs <= STALE_READ_WARNING_MS) return;
  const when = ageMs === undefined ? 'never since this node started' : `${Math.round(ageMs / 1000)} s ago`;
  const warning = `this node has lost contact with the cluster: the answer is of a state last confirmed ${when}`;
  exchange.add({
    ...warningHeaders([warning]),
    'kontiki-state-age-ms': ageMs === undefined ? 'unknown' : String(Math.round(ageMs)),
  });
}

/**
 * Wraps a watch so that `next` fails once this node has lost contact with the cluster. @throws KontikiError REPLICA_NOT_READY.
 */
export function closeWatchWhenStale(
  watch: RawWatch,
  { clock, verbs, exchange }: { clock: Clock; verbs: RegistryVerbs; exchange: ApiExchange },
): RawWatch {
  let lost: KontikiError | undefined;
  let timer: Timer | undefined;
  const checkAge = (ageMs: number | undefined): void => {
    if (ageMs !== undefined && ageMs <= STALE_WATCH_CLOSE_MS)
      timer = clock.after(STALE_WATCH_CLOSE_MS, () => checkAge(verbs.stateAgeMs()));
    else {
      const why = 'this node has lost contact with the cluster and hears of no changes; watch on another node';
      lost = new KontikiError('REPLICA_NOT_READY', why, 'elsewhere');
      watch.cancel();
    }
  };
  // The first staleness check is lenient: a client that accepts any state gets the local state at once, and a node that
  // has just started will soon reach the leader.
  checkAge(exchange.query.get('resourceVersion') === '0' ? 0 : (verbs.stateAgeMs() ?? 0));
  return {
    requestBookmark: () => watch.requestBookmark(),
    cancel() {
      timer?.cancel();
      watch.cancel();
    },
    async next() {
      const events = await watch.next();
      if (events === undefined && lost !== undefined) throw lost;
      return events;
    },
  };
}
