/** Finds and classifies the differences between two normalised responses. */
import type { Answer, Json } from './case.ts';

/**
 * The classes of difference, from worst to mildest. A response counts once, in the worst class among its differences.
 */
export const CLASSES = {
  refuses: 'Kontiki refuses what Kubernetes accepts',
  accepts: 'Kontiki accepts what Kubernetes refuses',
  value: 'another value is stored or answered, or another code that programs act on',
  cause: 'both refuse, with another status, field or reason',
  wording: 'only sentences, warnings or headers differ',
};
export type Class = keyof typeof CLASSES;

export interface Difference {
  path: string;
  real: unknown;
  ours: unknown;
  class: Class;
}

type Add = (path: string, real: unknown, ours: unknown) => void;

/** Whether a request was rejected. A missing response and a non-zero exit code of kubectl also count as rejections. */
const refused = ({ status, body }: Answer): boolean => (body?.output ? status !== 0 : status >= 400 || status === 0);

export function differences(real: Answer, ours: Answer, ignore: readonly string[] = []): Difference[] {
  const found: Difference[] = [];
  const add: Add = (path, was, is) => {
    if (!ignore.some((part) => path.includes(part)))
      found.push({ path, real: was, ours: is, class: classOf(path, real, ours) });
  };
  // When only one response is an error, comparing the rest of the bodies adds nothing.
  if (refused(real) !== refused(ours)) {
    const causes: Json[] = (refused(real) ? real : ours).body?.details?.causes ?? [undefined];
    for (const cause of causes) add('status', outcomeOf(real, cause), outcomeOf(ours, cause));
    return found;
  }
  for (const part of ['status', 'headers', 'body'] as const) walk(part, real[part], ours[part], add);
  if (refused(real) && real.status === ours.status) compareCauses(real, ours, add);
  // The message of a rejection repeats its causes, so do not report both.
  return found.some(({ path }) => path.endsWith('.causes'))
    ? found.filter(({ path }) => path !== 'body.message')
    : found;
}

function outcomeOf(answer: Answer, cause: Json): string | number {
  if (!refused(answer)) return answer.status;
  return `${answer.status} ${cause === undefined ? (answer.body?.message ?? answer.body?.errors ?? answer.body) : sentence(cause)}`;
}

function classOf(path: string, real: Answer, ours: Answer): Class {
  if (refused(real) !== refused(ours)) return refused(real) ? 'accepts' : 'refuses';
  if (!refused(real))
    return /^headers\.(?!content-type)|\.errors|\.(message|description)$/.test(path) ? 'wording' : 'value';
  if (path.startsWith('causes') || (path === 'body.reason' && real.status === ours.status)) return 'cause';
  if (path !== 'status') return 'wording';
  // Clients act on codes such as 404, 409 and 410. For 400, 422 and a 500 from the real server, they only print the
  // message.
  return [0, 400, 422, 500].includes(real.status) && [400, 422].includes(ours.status) ? 'cause' : 'value';
}

function walk(path: string, was: Json, is: Json, add: Add): void {
  if (was === is) return;
  if (/\.(causes|warning|output|errors)$/.test(path)) return compareSentences(path, was, is, add);
  const both =
    [was, is].every((part) => part !== null && typeof part === 'object') && Array.isArray(was) === Array.isArray(is);
  if (!both) return add(path, was, is);
  for (const key of new Set([...Object.keys(was), ...Object.keys(is)]))
    walk(Array.isArray(was) ? `${path}[${key}]` : `${path}.${key}`, was[key], is[key], add);
}

/** Reports the fields and reasons that appear in only one server's error causes. */
function compareCauses(real: Answer, ours: Answer, add: Add): void {
  const causesOf = ({ body }: Answer): Set<string> =>
    new Set(
      (body?.details?.causes ?? []).map(
        ({ field = '', reason = '' }) => `${field} ${reason.replace('FieldValue', '')}`,
      ),
    );
  const was = causesOf(real);
  const is = causesOf(ours);
  const listed = (some: Set<string>): string | undefined => [...some].sort().join(', ') || undefined;
  const gone = listed(was.difference(is));
  const more = listed(is.difference(was));
  if (gone !== more) add('causes', gone, more);
}

const sentence = (item: Json): string =>
  typeof item === 'string' ? item : `${item.field ?? ''}: ${item.message} (${item.reason ?? ''})`;

function compareSentences(path: string, was: Json, is: Json, add: Add): void {
  const texts = (list: Json): string[] => [list ?? []].flat().map(sentence);
  const left = texts(was);
  const right = texts(is);
  const gone = left.filter((text) => !right.includes(text));
  const more = right.filter((text) => !left.includes(text));
  for (let index = 0; index < Math.max(gone.length, more.length); index++) add(path, gone[index], more[index]);
  if (gone.length + more.length > 0) return;
  if (left.length !== right.length) add(path, `${left.length} items`, `${right.length} items`);
  else if (left.join('\n') !== right.join('\n')) add(`${path} (order)`, left.join(' | '), right.join(' | '));
}

/** The maximum number of characters printed for a value. */
const SHOWN_MAX = 300;

export function short(value: unknown): string {
  const text = value === undefined ? '(nothing)' : typeof value === 'string' ? value : JSON.stringify(value);
  return text.length <= SHOWN_MAX ? text : `${text.slice(0, SHOWN_MAX)}…`;
}

/**
 * Formats a difference so that differences with the same cause read the same: list indexes are dropped, and Pod
 * templates are shown as Pods.
 */
export function describe({ path, real, ours }: Difference): string {
  const text = `${path}\n    real: ${short(real)}\n    ours: ${short(ours)}`
    .replace(/\[\d+\]/g, '[]')
    .replace(/(spec\.jobTemplate\.)?spec\.template\.(?=spec|metadata)/g, '')
    .replace(/(.)\1{60,}/g, '$1$1$1…');
  // When only one server rejects the request, it does not matter which wrong value was used.
  const isOneSided = [real, ours].some((side) => side === undefined || typeof side === 'number');
  return isOneSided ? text.replace(/(Invalid|Unsupported) value: ("[^"]*"|\{.*?\}|[^\s:]+)/g, '$1 value: …') : text;
}
