/** Reads watch events from an API response, which has one JSON object per line. */
import type { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import type { ObjectWatch, WatchEvent } from '../client.ts';

const LINE_END = 0x0a;
/** The maximum line length. An object is at most 3 MB, and its event is slightly larger. */
const LINE_BYTES_MAX = 8 * 1024 * 1024;
const INITIAL_END = 'k8s.io/initial-events-end';

interface Line {
  type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR';
  object: KubeObject & { code?: number };
}

export function readWatchResponse<T extends KubeObject>(
  answer: HttpStreamingResponse,
  {
    refusalIn,
    isLean,
  }: {
    refusalIn: (status: number, value: unknown) => ApiError;
    isLean: boolean | undefined;
  },
): ObjectWatch<T> {
  const lines = linesOf(answer);
  let isCancelled = false;
  return {
    async next() {
      let line: Uint8Array | undefined;
      try {
        line = await lines();
      } catch (error) {
        if (isCancelled) return undefined;
        throw error;
      }
      if (line === undefined || isCancelled) return undefined;
      const { type, object } = parseExactJson(line) as Line;
      if (type === 'ERROR') {
        answer.cancel();
        throw refusalIn(object.code ?? 500, object);
      }
      return eventOf<T>(type, isLean ? stripManagedFields(object) : object);
    },
    // A remote watch cannot request a bookmark. Servers send a bookmark about once a minute, and only work that runs on
    // the leader needs them more often.
    requestBookmark: () => undefined,
    cancel() {
      isCancelled = true;
      answer.cancel();
    },
  };
}

/** Returns the object without managedFields, which make up half of its size. */
export function stripManagedFields<T extends KubeObject>(object: T): T {
  if (object.metadata?.managedFields === undefined) return object;
  const { managedFields: _theirs, ...metadata } = object.metadata;
  return { ...object, metadata };
}

function eventOf<T extends KubeObject>(type: Exclude<Line['type'], 'ERROR'>, object: KubeObject): WatchEvent<T> {
  if (type !== 'BOOKMARK') return { type, object: object as T };
  const { resourceVersion = '', annotations } = object.metadata ?? {};
  return { type, resourceVersion, initialEventsEnd: annotations?.[INITIAL_END] === 'true' };
}

/** Returns a function that reads the next line without its line ending, or undefined once the response has ended. */
function linesOf(answer: HttpStreamingResponse): () => Promise<Uint8Array | undefined> {
  let rest: Uint8Array = new Uint8Array();
  return async () => {
    let from = 0;
    for (;;) {
      const end = rest.indexOf(LINE_END, from);
      if (end >= 0) {
        const line = rest.subarray(0, end);
        rest = rest.subarray(end + 1);
        return line;
      }
      if (rest.length > LINE_BYTES_MAX)
        throw new KontikiError('AGENT_WATCH', `an event of more than ${LINE_BYTES_MAX} bytes`, 'never');
      from = rest.length;
      const part = await answer.read();
      if (part === undefined) return undefined;
      rest = rest.length === 0 ? part : Buffer.concat([rest, part]);
    }
  };
}
