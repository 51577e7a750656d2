/** Query errors, classified as in Prometheus' HTTP API. */

/**
 * bad_data: the query or a parameter is wrong. execution: the query cannot be evaluated on these series. timeout and canceled: the query
 * was stopped. internal: the store failed.
 */
export type QueryErrorType = 'bad_data' | 'execution' | 'timeout' | 'canceled' | 'internal';

export class PromqlQueryError extends Error {
  override readonly name = 'PromqlQueryError';
  readonly errorType: QueryErrorType;

  constructor(errorType: QueryErrorType, message: string) {
    super(message);
    this.errorType = errorType;
  }
}

/** Thrown when the text is not a valid expression. The message starts with the line and column, counted from 1. */
export class PromqlExpressionError extends PromqlQueryError {
  readonly line: number;
  readonly column: number;

  constructor(text: string, at: number, message: string) {
    const before = text.slice(0, at).split('\n');
    const line = before.length;
    const column = (before.at(-1)?.length ?? 0) + 1;
    super('bad_data', `${line}:${column}: parse error: ${message}`);
    this.line = line;
    this.column = column;
  }
}
