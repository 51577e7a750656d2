/** Waits for a container engine's events, because polling would add load to what is being measured. */
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { parseJsonLines } from '#src/drivers/docker/streams.ts';

/**
 * Subscribes to the engine's events. The returned `done` resolves when `count` containers with this label have started.
 */
export function untilStarted(engine: DockerEngine, label: string, count: number): Promise<{ done: Promise<void> }> {
  const seen = new Set<string>();
  return listen(engine, { event: 'start', label }, (id) => seen.add(id).size >= count);
}

/**
 * Subscribes to the engine's events. The returned `done` resolves when all containers that currently have this label
 * (at least one) are removed.
 */
export async function untilGone(engine: DockerEngine, label: string): Promise<{ done: Promise<void> }> {
  const listed = await engine.calls.listContainers({ all: true, filters: { label: [label] } });
  const left = new Set(listed.map(({ Id }) => Id));
  return await listen(engine, { event: 'destroy', label }, (id) => left.delete(id) && left.size === 0);
}

async function listen(
  { streams }: DockerEngine,
  { event, label }: { event: string; label: string },
  isLast: (id: string) => boolean,
): Promise<{ done: Promise<void> }> {
  const filters = JSON.stringify({ type: ['container'], event: [event], label: [label] });
  const stream = (await streams.getEvents({ filters })) as unknown as AsyncIterable<Buffer>;
  const read = async (): Promise<void> => {
    // Leaving the loop closes the stream.
    for await (const line of parseJsonLines(stream)) if (isLast((line as { id?: string }).id ?? '')) return;
    throw new Error('the engine has closed its stream of events');
  };
  const done = read();
  done.catch(() => undefined); // The caller that awaits `done` gets the error.
  return { done };
}
