/**
 * The number of seats that a request needs (KEP-1040, "width of the request"). A LIST, and a watch that begins with the present
 * objects, need one for each hundred objects that they read; other requests need one.
 */
import type { RequestInfo } from '../request-info.ts';

/** The largest width, as in Kubernetes. */
export const WIDTH_MAX = 10;
/** Objects for each seat, as in the work estimator of Kubernetes. */
export const OBJECTS_PER_SEAT = 100;
/** The part of its level's nominal seats that one request may use, so that it finds seats while others run. */
export const WIDTH_PART_MAX = 0.15;

/**
 * The width, 1 to WIDTH_MAX. `count` returns the number of objects in the collection; undefined: unknown, or another server has
 * it. Objects are read from memory, so that a page costs its length, and a selector the whole collection.
 */
export function widthOf(info: RequestInfo, query: URLSearchParams, count: () => number | undefined): number {
  if (!info.isResource || info.subresource !== '') return 1;
  const isWatch = info.verb === 'watch';
  if (isWatch ? !sendsInitialEvents(query) : info.verb !== 'list') return 1;
  const fields = query.get('fieldSelector') ?? '';
  if (/(?:^|,)metadata\.name==?[^,=]/.test(fields)) return 1;
  const stored = count() ?? 0;
  const limit = isWatch ? 0 : Number(query.get('limit') ?? 0);
  const isSelected = fields !== '' || (query.get('labelSelector') ?? '') !== '';
  const looked = limit > 0 && !isSelected ? Math.min(limit, stored) : stored;
  return Math.min(WIDTH_MAX, Math.max(1, Math.ceil(looked / OBJECTS_PER_SEAT)));
}

/** Returns true if a watch begins with the present objects: on request, or because it has no revision. */
function sendsInitialEvents(query: URLSearchParams): boolean {
  const asked = query.get('sendInitialEvents');
  if (asked !== null && asked !== '') return asked !== 'false' && asked !== '0';
  const revision = query.get('resourceVersion') ?? '';
  return revision === '' || revision === '0';
}
