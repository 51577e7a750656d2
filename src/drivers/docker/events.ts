/** Follows the engine's event stream for starts and exits of this node's containers, and reconnects automatically. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RuntimeEvent } from '#src/base/ports/runtime.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { awaitDockerStream, type DockerEngine } from './engine.ts';
import { parseJsonLines } from './streams.ts';

const RECONNECT_MS = 1000;
/**
 * The event actions that are followed. `destroy` is needed because a container that is removed externally stays in the
 * lists for a moment after `die`. Podman calls these two `died` and `remove`.
 */
const ACTIONS = ['start', 'die', 'destroy', 'died', 'remove'];

interface EngineEvent {
  Action?: string;
  timeNano?: number;
  Actor?: { ID?: string; Attributes?: Record<string, string> };
}

export interface DockerEventSource {
  subscribe(handle: (event: RuntimeEvent) => void): () => void;
}

/**
 * Creates the source of the Docker engine's container events. `onChange` gets the container's id before the listeners
 * do.
 */
export function createDockerEventSource(options: {
  engine: DockerEngine;
  directory: string;
  log: Log;
  onChange: (id: string, action: string) => void;
}): DockerEventSource {
  const { engine, log } = options;
  const listeners = new Set<(event: RuntimeEvent) => void>();
  /** The time from which events are replayed after a reconnect, in fractional seconds on the engine's clock. */
  let since: string | undefined;
  /** The current connection. Each reconnect replaces it, and it is undefined while there are no listeners. */
  let session: { stream?: NodeJS.ReadableStream; timer?: NodeJS.Timeout } | undefined;

  function dispatch(raw: EngineEvent): void {
    if (raw.timeNano !== undefined) since = (raw.timeNano / 1e9).toFixed(3);
    const id = raw.Actor?.ID;
    const attributes = raw.Actor?.Attributes ?? {};
    if (id === undefined || !ACTIONS.includes(raw.Action ?? '')) return;
    options.onChange(id, raw.Action ?? '');
    const podUid = attributes[RUNTIME_DRIVER_LABELS.podUid] ?? '';
    const event = eventOf({ id, podUid, action: raw.Action ?? '', attributes });
    if (event) for (const listener of listeners) listener(event);
  }

  async function read(own: NonNullable<typeof session>): Promise<void> {
    const { directory } = options;
    const filters = { label: [`${RUNTIME_DRIVER_LABELS.directory}=${directory}`], type: ['container'], event: ACTIONS };
    const begun = engine.streams.getEvents({
      filters: JSON.stringify(filters),
      ...(since === undefined ? {} : { since: Number(since) }),
    });
    const stream = await awaitDockerStream(engine, 'events', begun);
    own.stream = stream;
    // The event stream alone must not keep the node process alive.
    (stream as { socket?: { unref(): void } }).socket?.unref();
    if (session !== own) return close(own);
    for await (const line of parseJsonLines(stream as unknown as AsyncIterable<Buffer>)) dispatch(line as EngineEvent);
  }

  function start(): void {
    const own: NonNullable<typeof session> = {};
    session = own;
    read(own)
      .catch((error: unknown) => {
        if (session === own) log.debug('the Docker event stream was interrupted', { error: errorMessageOf(error) });
      })
      .finally(() => {
        if (session !== own) return;
        // Events missed in the meantime are replayed through `since`, and the kubelet also lists containers.
        own.timer = setTimeout(start, RECONNECT_MS);
        own.timer.unref();
      });
  }

  function close(own: NonNullable<typeof session>): void {
    clearTimeout(own.timer);
    (own.stream as { destroy?: () => void } | undefined)?.destroy?.();
  }

  return {
    subscribe(handle) {
      listeners.add(handle);
      if (!session) start();
      return () => {
        listeners.delete(handle);
        if (listeners.size > 0 || !session) return;
        const last = session;
        session = undefined;
        close(last);
      };
    },
  };
}

function eventOf(found: {
  id: string;
  podUid: string;
  action: string;
  attributes: Record<string, string>;
}): RuntimeEvent | undefined {
  const { id, podUid, action, attributes } = found;
  if (attributes[RUNTIME_DRIVER_LABELS.kind] === 'sandbox')
    return action !== 'start' ? { type: 'sandboxExited', podUid, sandboxId: id } : undefined;
  return {
    type: action === 'start' ? 'containerStarted' : 'containerExited',
    podUid,
    sandboxId: attributes[RUNTIME_DRIVER_LABELS.sandbox] ?? '',
    containerId: id,
  };
}
