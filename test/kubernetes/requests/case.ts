/**
 * The types of a request comparison case, and shorthands for its steps. test/kubernetes/requests/README.md explains the
 * fields.
 */

// oxlint-disable-next-line typescript/no-explicit-any -- Answers of any kind are walked by paths that the cases name.
export type Json = any;
export type Fields = Record<string, unknown>;

export interface Step {
  name?: string;
  /** The request, as `METHOD /path`. */
  request?: string;
  body?: unknown;
  base64?: string;
  type?: string;
  headers?: Record<string, string>;
  kubectl?: string;
  input?: unknown;
  until?: string;
  wait?: number;
  only?: string[];
  ignore?: string[];
}

export interface Case {
  name: string;
  steps: (Step | string)[];
  variations?: boolean;
  ignore?: string[];
}

export interface Answer {
  /** The HTTP status or the exit code of kubectl; 0 if there was no response. */
  status: number;
  headers: Record<string, string | string[] | undefined>;
  body: Json;
}

const step =
  (method: string, type?: string) =>
  (path: string, body?: unknown, more?: Step): Step => ({ request: `${method} ${path}`, body, type, ...more });

export const get = (path: string, more?: Step): Step => ({ request: `GET ${path}`, ...more });
export const post = step('POST');
export const put = step('PUT');
export const remove = step('DELETE');
export const merge = step('PATCH', 'merge');
export const strategic = step('PATCH', 'strategic');
export const jsonPatch = step('PATCH', 'json');
export const apply = step('PATCH', 'apply');

/**
 * Builds a case with one dry-run create per value, comparing only whether each is accepted. The first value is an
 * ordinary one.
 */
export const tries = <T>(name: string, path: string, make: (odd: T) => unknown, values: T[]): Case => ({
  name: `rules of ${name}:`,
  variations: true,
  steps: values.map((odd) =>
    post(`${path}${path.includes('?') ? '&' : '?'}dryRun=All`, make(odd), {
      name: JSON.stringify(odd),
      only: ['kind'],
    }),
  ),
});
