/** Creates and removes a benchmark's Pods through the API, and tracks their progress with a watch. */
import { Agent, request } from 'node:https';
import type { Pod } from '#src/api/objects/pod.ts';
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { RUNTIME_DRIVER_LABELS } from '#src/drivers/engines/security.ts';
import { credentialsOf } from './credentials.ts';
import { untilGone } from './engine-events.ts';

const PODS = '/api/v1/namespaces/default/pods';

export interface Pods {
  /** Creates the Pods and waits until all of them run. */
  start(names: string[], options?: { hostNetwork?: boolean }): Promise<void>;
  /** Deletes the Pods and waits until they are gone from both the API and the engine. */
  remove(names: string[]): Promise<void>;
}

export function createPods(options: {
  kubeconfig: string;
  port: number;
  engine: DockerEngine;
  /** The node's data directory, which identifies its containers in the engine. */
  directory: string;
  image: string;
  command: string[];
}): Pods {
  const { engine, image, command } = options;
  const api = connect(options.kubeconfig, options.port);
  return {
    async start(names, { hostNetwork = false } = {}) {
      const running = await api.until(names, (_type, pod) => pod.status?.phase === 'Running');
      const spec = { containers: [{ name: 'c', image, command }], hostNetwork };
      await Promise.all(names.map((name) => api.send('POST', PODS, { metadata: { name }, spec })));
      await running.done;
    },
    async remove(names) {
      const removed = await untilGone(engine, `${RUNTIME_DRIVER_LABELS.directory}=${options.directory}`);
      const deleted = await api.until(names, (type) => type === 'DELETED');
      await Promise.all(names.map((name) => api.send('DELETE', `${PODS}/${name}?gracePeriodSeconds=0`)));
      await Promise.all([deleted.done, removed.done]);
    },
  };
}

interface Api {
  send(method: string, path: string, body?: object): Promise<void>;
  /** Starts a watch. `done` resolves when `isSo` has been true for each of these Pods. */
  until(names: string[], isSo: (type: string, pod: Pod) => boolean): Promise<{ done: Promise<void> }>;
}

function connect(kubeconfig: string, port: number): Api {
  const agent = new Agent({ keepAlive: true, ...credentialsOf(kubeconfig) });
  const options = { host: '127.0.0.1', port, agent, headers: { 'content-type': 'application/json' } };
  return {
    send: (method, path, body) =>
      new Promise((resolve, reject) => {
        const sent = request({ ...options, method, path }, (response) => {
          response.resume();
          response.once('end', () =>
            (response.statusCode ?? 500) < 300
              ? resolve()
              : reject(new Error(`${method} ${path}: ${response.statusCode}`)),
          );
        });
        sent.once('error', reject);
        sent.end(body === undefined ? undefined : JSON.stringify(body));
      }),
    until: (names, isSo) =>
      new Promise((resolve, reject) => {
        const { promise: done, resolve: end } = Promise.withResolvers<void>();
        const waiting = new Set(names);
        const sent = request({ ...options, path: `${PODS}?watch=true&resourceVersion=0` }, (response) => {
          resolve({ done });
          response.on('error', () => undefined); // An error is expected when the watch is aborted below.
          let rest = '';
          response.setEncoding('utf8').on('data', (chunk: string) => {
            const lines = (rest + chunk).split('\n');
            rest = lines.pop() ?? '';
            for (const line of lines) {
              const { type, object } = JSON.parse(line) as { type: string; object: Pod };
              if (isSo(type, object)) waiting.delete(object.metadata.name ?? '');
            }
            if (waiting.size > 0) return;
            sent.destroy();
            end();
          });
        });
        sent.on('error', reject);
        sent.end();
      }),
  };
}
