/**
 * The client that writes while a rollout goes on. It has a thread of its own: otherwise its times would include the wait for
 * the fake nodes.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { isMainThread, parentPort, Worker, workerData, type MessagePort } from 'node:worker_threads';
import { patientSender, type Target } from './patient-sender.ts';

const PAUSE_MS = 50;

/** Enough to reach the leader and the followers. */
const CONNECTIONS = 12;

interface Setup extends Target {
  /** Of a ConfigMap that exists. */
  path: string;
}

interface Writes {
  waitsMs: number[];
  repeated: number;
}

/** Resolves when each connection has made a first write, which is not counted. The result ends the writer. */
export async function startOtherWriter(setup: Setup): Promise<() => Promise<Writes>> {
  const worker = new Worker(import.meta.filename, { workerData: setup });
  await once(worker, 'message');
  const ended = once(worker, 'message');
  ended.catch(() => undefined); // Thrown when the writer is ended.
  return async () => {
    worker.postMessage('end');
    const [writes] = (await ended) as [Writes];
    await worker.terminate();
    return writes;
  };
}

async function write({ path, ...target }: Setup, parent: MessagePort): Promise<void> {
  const writes: Writes = { waitsMs: [], repeated: 0 };
  const { send } = patientSender(target, { connections: CONNECTIONS, repeated: () => void (writes.repeated += 1) });
  const patch = () => send('PATCH', path, { data: { at: String(performance.now()) } });
  const ending = new AbortController();
  parent.once('message', () => ending.abort());
  for (let at = 0; at < CONNECTIONS; at += 1) await patch();
  parent.postMessage('ready');
  while (!ending.signal.aborted) {
    await sleep(PAUSE_MS);
    const askedMs = performance.now();
    await patch();
    writes.waitsMs.push(performance.now() - askedMs);
  }
  parent.postMessage(writes);
}

if (!isMainThread && parentPort !== null) await write(workerData as Setup, parentPort);
