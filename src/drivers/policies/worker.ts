/** The worker thread of one policy: loads the policy into the engine, then answers queries one at a time. */
import { parentPort, workerData } from 'node:worker_threads';
import { importUserModule } from '../user-modules.ts';

interface Engine {
  answer(question: unknown): unknown;
}

const { engine, policy } = workerData as { engine: string; policy: string };

async function load(): Promise<Engine> {
  const { createEngine } = (await import(engine)) as { createEngine: (exported: unknown) => Engine };
  return createEngine((await importUserModule(policy))['default']);
}

const loaded = load();
// If loading fails, every query is answered with that error.
loaded.catch(() => undefined);
parentPort?.on('message', (question: unknown) => {
  loaded
    .then((made) => ({ ok: true, answer: made.answer(question) }))
    .catch((error: unknown) => ({ ok: false, message: error instanceof Error ? error.message : String(error) }))
    .then((reply) => parentPort?.postMessage(reply))
    .catch(() => process.exit(1));
});
