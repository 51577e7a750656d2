/** Sends lines to Elasticsearch and OpenSearch by `_bulk`. Each line has an id of its own, so a line that arrives twice is stored once. */
import { errorMessageOf } from '#src/base/errors.ts';
import {
  runLogPostAndClassify,
  isRetriableLogStatus,
  type LogDestination,
  type LogHttpTarget,
  type LogPostResponse,
  type LogSendOutcome,
  postLogBatch,
} from './outcome.ts';
import { outgoingLineId, type OutgoingLogLine, toFluentRecord } from './sent-line.ts';

/** The default index. Elasticsearch's built-in templates create a data stream for this name. */
const INDEX_DEFAULT = 'logs-kontiki-default';
const THERE_ALREADY = 409;

interface Item {
  status?: number;
  error?: { type?: string; reason?: string };
}

export function createElasticsearchDestination(target: LogHttpTarget, index = INDEX_DEFAULT): LogDestination {
  return {
    send: (lines) =>
      runLogPostAndClassify(
        lines,
        () =>
          postLogBatch(target, `/${encodeURIComponent(index)}/_bulk`, {
            type: 'application/x-ndjson',
            body: bulkOf(lines),
          }),
        (answer) => judge(lines, answer),
      ),
    close: () => undefined,
  };
}

function bulkOf(lines: readonly OutgoingLogLine[]): string {
  const rows = lines.flatMap((line) => [
    // Data streams accept only `create`.
    { create: { _id: outgoingLineId(line) } },
    { '@timestamp': new Date(line.atUs / 1000).toISOString(), ...toFluentRecord(line) },
  ]);
  return rows.map((row) => `${JSON.stringify(row)}\n`).join('');
}

/** Checks each line's result: the request may succeed while some of its lines fail. */
function judge(lines: readonly OutgoingLogLine[], { body }: LogPostResponse): LogSendOutcome {
  let items: Item[];
  try {
    const answer = JSON.parse(body) as { items?: Record<string, Item>[] };
    items = (answer.items ?? []).flatMap((item) => Object.values(item));
  } catch (error) {
    return { state: 'again', lines, why: `the answer is none of Elasticsearch: ${errorMessageOf(error)}` };
  }
  if (items.length !== lines.length)
    return { state: 'again', lines, why: `${items.length} answers came for ${lines.length} lines` };
  const again: OutgoingLogLine[] = [];
  const refused: string[] = [];
  let why = '';
  for (const [at, { status = 0, error }] of items.entries()) {
    const line = lines[at];
    if (line === undefined || (status >= 200 && status < 300) || status === THERE_ALREADY) continue;
    const reason = `${error?.type ?? `status ${status}`}: ${error?.reason ?? ''}`;
    // A missing or read-only index (403, 404) needs an administrator; until then its lines wait.
    if (isRetriableLogStatus(status) || status >= 500) {
      again.push(line);
      why = reason;
    } else refused.push(reason);
  }
  const lost = refused[0] === undefined ? {} : { refused: { count: refused.length, why: refused[0] } };
  return again.length > 0 ? { state: 'again', lines: again, why, ...lost } : { state: 'done', ...lost };
}
