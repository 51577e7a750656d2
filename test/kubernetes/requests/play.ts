/** Runs the steps of a case against one server. A case that writes gets its own namespace. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Answer, Json, Step } from './case.ts';
import { kubectl, send, type Request, type Server } from './server.ts';

/** How long a step waits for a controller. */
const PATIENCE_MS = 20_000;
const MEDIA_TYPES: Record<string, string> = {
  json: 'application/json-patch+json',
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  apply: 'application/apply-patch+yaml',
  yaml: 'application/yaml',
};

/** One server's responses to the steps of a case. */
export interface Played {
  namespace: string;
  answers: Answer[];
}

export const writes = ({ request }: Step): boolean =>
  request === undefined || (!request.startsWith('GET') && !request.includes('dryRun=All'));

export async function playCase(to: Server, steps: readonly Step[], namespace: string): Promise<Played> {
  const played: Played = { namespace, answers: [] };
  for (const step of steps) {
    if (step.wait) await pause(step.wait);
    played.answers.push(await playUntil(to, step, played));
  }
  await tidy(to, steps, played);
  return played;
}

export async function makeNamespace(to: Server, namespace: string): Promise<void> {
  const played = { namespace, answers: [] };
  await playUntil(to, { request: 'POST /api/v1/namespaces', body: { metadata: { name: namespace } } }, played);
  // Until the controllers have created the namespace's default objects, Pods are rejected and lists differ.
  for (const path of ['serviceaccounts/default', 'configmaps/kube-root-ca.crt'])
    await playUntil(to, { request: `GET /api/v1/namespaces/$ns/${path}`, until: '^200' }, played);
}

/**
 * Expands placeholders: `{{2.metadata.uid}}` is a value from the response to the second step, and `$ns` is the case's
 * namespace.
 */
function filled(content: unknown, { namespace, answers }: Played): string {
  const text = typeof content === 'string' ? content : JSON.stringify(content);
  return text.replaceAll('$ns', namespace).replace(/\{\{(\d+)\.([^}]+)\}\}/g, (_, step: string, path: string) => {
    const value = path.split('.').reduce((part: Json, key) => part?.[key], answers[Number(step) - 1]?.body);
    return typeof value === 'object' ? JSON.stringify(value) : String(value);
  });
}

export function requestOf(step: Step, played: Played): Request & { headers: Record<string, string> } {
  const [method = '', path = ''] = filled(step.request, played).split(' ');
  const text = step.body === undefined ? undefined : filled(step.body, played);
  const body = step.base64 ? Buffer.from(step.base64, 'base64') : text;
  const type =
    body === undefined ? {} : { 'content-type': MEDIA_TYPES[step.type ?? ''] ?? step.type ?? 'application/json' };
  const headers = Object.entries({ accept: 'application/json', 'user-agent': 'compare/1', ...type, ...step.headers });
  return {
    method,
    path,
    body,
    headers: Object.fromEntries(headers.map(([name, value]) => [name, filled(value, played)])),
  };
}

function play(to: Server, step: Step, played: Played): Promise<Answer> {
  if (step.kubectl === undefined) return send(to, requestOf(step, played));
  const input = step.input === undefined ? undefined : filled(step.input, played);
  return kubectl(to, { namespace: played.namespace, args: filled(step.kubectl, played), input });
}

/** Runs a step. A step with `until` is repeated until its response, formatted as `STATUS JSON`, matches. */
export async function playUntil(to: Server, step: Step, played: Played): Promise<Answer> {
  for (const end = Date.now() + PATIENCE_MS; ; await pause(100)) {
    const answer = await play(to, step, played);
    // The storage of a newly defined kind briefly responds with these errors.
    const isEarly = [429, 503].includes(answer.status) && /initializing|shutting down/.test(answer.body?.message);
    const isAwaited = !step.until || new RegExp(step.until).test(`${answer.status} ${JSON.stringify(answer.body)}`);
    if ((isAwaited && !isEarly) || Date.now() > end) return answer;
  }
}

/** Deletes the cluster-scoped objects that a case created, because they would disturb the next case. */
async function tidy(to: Server, steps: readonly Step[], played: Played): Promise<void> {
  for (const [index, { status, body }] of [...played.answers.entries()].reverse()) {
    const step = steps[index]!;
    const [method, path = ''] = step.request?.split(/[ ?]/) ?? [];
    if (status !== 201 || !writes(step) || /\/namespaces\/./.test(path) || !body?.metadata?.name) continue;
    const object = method === 'POST' ? `${path}/${body.metadata.name}` : path;
    await play(to, { request: `DELETE ${object}?gracePeriodSeconds=0` }, played);
    await playUntil(to, { request: `GET ${object}`, until: '^40[45]' }, played);
  }
}
