/** Converts the query of exec, attach, portforward and proxy to the options object that admission sees, and back. */
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import { booleanQueryParam } from './query.ts';

const POD_KINDS: Record<string, string> = {
  exec: 'PodExecOptions',
  attach: 'PodAttachOptions',
  portforward: 'PodPortForwardOptions',
};
const PROXY_KINDS: Record<string, string> = {
  pods: 'PodProxyOptions',
  services: 'ServiceProxyOptions',
  nodes: 'NodeProxyOptions',
};
const FLAGS = ['stdin', 'stdout', 'stderr', 'tty'];
const PORT_MAX = 65_535;

/** Builds the options object for admission. `rest` is the path after `proxy`. */
export function connectOptionsOf(
  { resource }: ApiKind,
  asked: { subresource: string; query: URLSearchParams; rest?: string },
): KubeObject {
  const { subresource, query, rest = '' } = asked;
  if (subresource === 'proxy') {
    return {
      kind: PROXY_KINDS[resource] ?? '',
      apiVersion: 'v1',
      ...(rest === '' ? {} : { path: rest }),
    } as KubeObject;
  }
  const head = { kind: POD_KINDS[subresource] ?? '', apiVersion: 'v1' };
  if (subresource === 'portforward') {
    const ports = query
      .getAll('ports')
      .flatMap((list) => list.split(','))
      .map(Number)
      .filter((port) => Number.isInteger(port) && port > 0 && port <= PORT_MAX);
    return (ports.length === 0 ? head : { ...head, ports }) as KubeObject;
  }
  const flags = Object.fromEntries(
    FLAGS.filter((name) => booleanQueryParam(query, name) === true).map((name) => [name, true]),
  );
  const container = query.get('container') ?? '';
  const command = subresource === 'exec' ? query.getAll('command') : [];
  return {
    ...head,
    ...flags,
    ...(container === '' ? {} : { container }),
    ...(command.length === 0 ? {} : { command }),
  } as KubeObject;
}

/**
 * Returns the query of exec, attach or portforward with admission's changes applied; other parameters are unchanged.
 */
export function applyAdmittedConnectOptions(
  query: URLSearchParams,
  asked: KubeObject,
  options: KubeObject,
): URLSearchParams {
  const changed = new URLSearchParams(query);
  const [before, after] = [asked, options] as unknown as Record<string, unknown>[];
  for (const name of [...FLAGS, 'container', 'command', 'ports']) {
    const value = after?.[name];
    if (deepEqual(before?.[name], value)) continue;
    changed.delete(name);
    for (const one of Array.isArray(value) ? (value as unknown[]) : value === undefined ? [] : [value]) {
      changed.append(name, String(one));
    }
  }
  return changed;
}
