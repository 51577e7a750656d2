/**
 * A client that writes during a rollout. It runs in its own thread, so that its latencies do not include waiting for
 * the fake nodes.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { isMainThread, parentPort, Worker, workerData, type MessagePort } from 'node:worker_threads';
import { patientSender, type Target } from './patient-sender.ts';

const PAUSE_MS = 50;

/** The number of connections, which three servers share evenly. */
const CONNECTIONS = 12;

interface Setup extends Target {
  /** The path of an existing ConfigMap to write to. */
  path: string;
}

interface Writes {
  waitsMs: number[];
  repeated: number;
}

/**
 * Starts the writer, and resolves once each connection has made a first write, which is not counted. The returned
 * function stops the writer.
 */
export async function startOtherWriter(setup: Setup): Promise<() => Promise<Writes>> {
  const worker = new Worker(import.meta.filename, { workerData: setup });
  await once(worker, 'message');
  const ended = once(worker, 'message');
  ended.catch(() => undefined); // An error is thrown later, when the caller stops the writer.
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
