/** operator.ts as a module for the simulator: its requests go to the simulator's client instead of a socket. */
import type { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Client } from '#src/client/client.ts';
import type { ControllerContext } from '#src/lab/controllers/simulated/programs.ts';
import type { Resource } from './client.ts';
import { operate } from './operator.ts';

const PATH = /^\/(?:api|apis\/([^/]+))\/(\w+)\/namespaces\/([^/]+)\/(\w+)(?:\/([^/?]+))?(?:\/(\w+))?(?:\?\w+=(.*))?$/;

export default function start({ client, clock, random, log, env }: ControllerContext): Promise<void> {
  return operate({
    ask: (verb, path, body) => unless(404, send(client, verb, path, body)) as Promise<Resource | undefined>,
    follow: (path) => follow(client, path) as AsyncGenerator<{ type: string; object: Resource }>,
    env,
    sleep: (ms) => new Promise((resolve) => void clock.after(ms, resolve)),
    uuid: () => random.uuid(),
    complain: (text) => log.warn(text),
  });
}

/** `value` is that of the only query parameter. */
function partsOf(path: string) {
  const [, group = '', version = '', namespace = '', resource = '', name = '', subresource, value = ''] =
    PATH.exec(path)!;
  return {
    resource: { group, version, resource },
    name,
    value,
    place: { namespace, ...(subresource && { subresource }) },
  };
}

function send(client: Client, verb: string, path: string, body: KubeObject = {}): Promise<unknown> {
  const { resource, name, value, place } = partsOf(path);
  if (verb === 'POST') return client.create(resource, body, place);
  if (verb === 'DELETE') return client.delete(resource, name, place);
  if (verb === 'PATCH') return client.patch(resource, name, { type: 'merge', body }, place);
  if (verb === 'APPLY') return client.patch(resource, name, { type: 'apply', body }, { ...place, fieldManager: value });
  return name === '' ? client.list(resource, { ...place, labelSelector: value }) : client.get(resource, name, place);
}

async function* follow(client: Client, path: string): AsyncGenerator<{ type: string }> {
  const { resource, place } = partsOf(path);
  for (;;) {
    const { items, metadata } = await client.list(resource, place);
    yield* items.map((object) => ({ type: 'ADDED', object }));
    const watch = await client.watch(resource, { ...place, resourceVersion: metadata.resourceVersion ?? '' });
    for (let event; (event = await unless(410, watch.next())) !== undefined;) yield event;
  }
}

/** Undefined when the API answers with this status. */
const unless = <T>(status: number, answer: Promise<T>): Promise<T | undefined> =>
  answer.catch((error: unknown) => {
    if ((error as ApiError).status === status) return undefined;
    throw error;
  });
