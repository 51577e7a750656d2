/**
 * The number of seats that a request needs (KEP-1040, "width of the request"). A LIST, or a watch that starts with the
 * existing objects, needs one seat for every hundred objects that it reads. Unlike in Kubernetes, a request also needs
 * one seat per megabyte.
 */
import { LIST_PAGE_BYTES_MAX } from '#src/server/registry/reads/read.ts';
import type { RequestInfo } from '../request-info.ts';

/** The maximum number of seats that one request can need, as in Kubernetes. */
export const REQUEST_SEATS_MAX = 10;
/** The number of listed objects that cost one seat, as in Kubernetes' work estimator. */
export const OBJECTS_PER_SEAT = 100;
/** The number of bytes that cost one seat: a hundred objects of 10 KB. */
export const BYTES_PER_SEAT = 1024 * 1024;
/**
 * The largest fraction of its level's nominal seats that one request may use, so that it can find seats while others
 * are running.
 */
export const REQUEST_SEATS_FRACTION_MAX = 0.15;

/**
 * Returns a request's width, from 1 to `REQUEST_SEATS_MAX`. `count` returns the number of objects in the collection, or
 * undefined if that is unknown or another server has the collection. Objects are read from memory, so a page costs its
 * length, and a selector costs the whole collection.
 */
export function estimateRequestSeats(
  info: RequestInfo,
  query: URLSearchParams,
  count: () => number | undefined,
): number {
  if (!info.isResource || info.subresource !== '') return 1;
  const isWatch = info.verb === 'watch';
  if (isWatch ? !sendsInitialEvents(query) : info.verb !== 'list') return 1;
  const fields = query.get('fieldSelector') ?? '';
  if (isByName(query)) return 1;
  const stored = count() ?? 0;
  const limit = isWatch ? 0 : Number(query.get('limit') ?? 0);
  const isSelected = fields !== '' || (query.get('labelSelector') ?? '') !== '';
  const looked = limit > 0 && !isSelected ? Math.min(limit, stored) : stored;
  return Math.min(REQUEST_SEATS_MAX, Math.max(1, Math.ceil(looked / OBJECTS_PER_SEAT)));
}

/** The width of a request that writes or reads this many bytes. */
export const requestSeatsForBytes = (bytes: number): number =>
  Math.min(REQUEST_SEATS_MAX, Math.ceil(bytes / BYTES_PER_SEAT));

/**
 * Estimates the bytes that a request writes or reads. `stored` returns the size of its object, or of its collection if
 * it has no name. A selector's result is not known in advance, so a full page or list is assumed.
 */
export function bytesOfRequest(
  info: RequestInfo,
  { query, bodyBytes }: { query: URLSearchParams; bodyBytes: number },
  stored: () => number,
): number {
  if (!info.isResource || info.subresource === 'proxy') return 0;
  if (info.name !== '') return Math.max(bodyBytes, stored());
  const isWatch = info.verb === 'watch';
  if (isWatch ? !sendsInitialEvents(query) : info.verb !== 'list') return bodyBytes;
  if (isByName(query)) return 0;
  const limit = isWatch ? 0 : Number(query.get('limit') ?? 0);
  return limit > 0 ? Math.min(stored(), LIST_PAGE_BYTES_MAX, limit * BYTES_PER_SEAT) : stored();
}

const isByName = (query: URLSearchParams): boolean =>
  /(?:^|,)metadata\.name==?[^,=]/.test(query.get('fieldSelector') ?? '');

/** Whether a watch starts with the existing objects, either on request or because it has no resourceVersion. */
function sendsInitialEvents(query: URLSearchParams): boolean {
  const asked = query.get('sendInitialEvents');
  if (asked !== null && asked !== '') return asked !== 'false' && asked !== '0';
  const revision = query.get('resourceVersion') ?? '';
  return revision === '' || revision === '0';
}
