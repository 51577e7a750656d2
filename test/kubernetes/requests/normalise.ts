/**
 * Replaces the values that always differ between two clusters: identifiers, versions, times, addresses and generated
 * names.
 */
import type { Answer, Json } from './case.ts';

const REVISION = 'deployment.kubernetes.io/revision';
const HEADERS = ['content-type', 'warning', 'retry-after', 'location', 'allow', 'www-authenticate', 'cache-control'];

/** Normalises a response. `only` lists the paths of a successful response to compare. */
export function plain(answer: Answer, namespace: string, only?: readonly string[]): Answer {
  if (/RequestWatchProgress/.test(answer.body?.[0]?.object?.message))
    return { status: 0, headers: {}, body: 'no answer: etcd is too old' };
  const headers = Object.fromEntries(
    HEADERS.filter((name) => answer.headers[name]).map((name) => [name, answer.headers[name]]),
  );
  const body =
    only && answer.status < 400
      ? Object.fromEntries(only.map((path) => [path, at(answer.body, path.split('.'))]))
      : answer.body;
  return normalise({ status: answer.status, headers, body }, namespace);
}

/** The value at a path; `*` stands for each item of a list. */
function at(value: Json, [key, ...rest]: string[]): Json {
  if (key === undefined) return value;
  return key === '*' ? [value ?? []].flat().map((item) => at(item, rest)) : at(value?.[key], rest);
}

function normalise(value: Json, namespace: string, key = ''): Json {
  if (Array.isArray(value))
    return (key === 'managedFields' ? managersOf(value) : value).map((item) => normalise(item, namespace, key));
  if (typeof value === 'number') return /nodePort$/i.test(key) && value >= 30_000 ? '<port>' : value;
  if (typeof value === 'string') return normaliseText(value, namespace, key);
  if (value === null || typeof value !== 'object') return value;
  const copy = Object.fromEntries(
    Object.entries(value).map(([name, part]) => [name, normalise(part, namespace, name)]),
  );
  if (value.generateName && value.name?.startsWith(value.generateName.slice(0, 58)))
    copy.name = `${value.name.slice(0, -5)}<suffix>`;
  // The Deployment controller writes this annotation at an unpredictable time.
  if (copy.annotations?.[REVISION]) delete copy.annotations[REVISION];
  if (value.annotations?.[REVISION] && Object.keys(copy.annotations).length === 0) delete copy.annotations;
  if (typeof value.token === 'string' && value.expirationTimestamp) copy.token = '<token>';
  // Only since 1.38, which is newer than the real server, does a Status of success have a version.
  if (value.kind === 'Status' && value.status === 'Success') delete copy.metadata?.resourceVersion;
  if (value.singularName !== undefined) copy.verbs?.sort();
  if (value['ca.crt']) copy['ca.crt'] = '<certificate>';
  return copy;
}

/**
 * Returns the managedFields entries without those of controllers, which write at unpredictable times. They are sorted
 * by name, because their order depends on the second of each write.
 */
function managersOf(entries: Json[]): Json[] {
  const name = ({ manager, operation, subresource }: Json): string => `${manager} ${operation} ${subresource}`;
  return entries
    .filter(({ manager }) => !/^(kube-controller-manager|kontiki)/.test(manager))
    .sort((a, b) => name(a).localeCompare(name(b)));
}

function normaliseText(text: string, namespace: string, key: string): string {
  if (/resourceVersion$/i.test(key) && /^[1-9]\d*$/.test(text)) return '<version>';
  if (key === 'continue' && text !== '') return '<continue>';
  // Replace ages only in tables, because elsewhere 100m is a quantity.
  return (/(cells|output)$/.test(key) ? text.replace(/(^| )(\d+[smhd]){1,2}(?= |$)/g, '$1<age>') : text)
    .replaceAll(namespace, '<ns>')
    .replace(/\b127\.0\.0\.1:\d{4,5}\b/g, '<server>')
    .replace(/\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b/g, '<uid>')
    .replace(/\b20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)/g, (_, fraction) =>
      fraction ? '<micro time>' : '<time>',
    )
    .replace(/\b\w{3}, \d\d \w{3} 20\d\d \d\d:\d\d:\d\d [+-]?\w+/g, '<time>')
    .replace(/\b10\.\d+\.\d+\.\d+\b/g, '<address>')
    .replace(/:3\d{4}\/(?=TCP|UDP)/g, ':<port>/')
    .replace(/\bkube-api-access-\w{5}\b/g, 'kube-api-access-<suffix>')
    .replace(/(resource ?version:? )\d+( \(\d+\)|, current: \d+)?/gi, '$1<version>')
    .replace(/\b(X509SHA256|JTI)=\S+/g, '$1=<id>')
    .replace(/(request-id|requestID)[:=] ?\S+/gi, '<request>');
}
